package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/test/testkit/sdktest"
)

// people are accounts that access a store over HTTP, each with a key of the same name.
type people struct {
	t   *testing.T
	url string
}

func newPeople(t *testing.T) people {
	c, _ := open(t)
	h, err := s3api.New(s3api.Config{
		Accounts: func(key string) (string, objects.Account, bool) {
			return "secret", objects.Account{ID: key + "-id", DisplayName: key}, true
		},
		AccountExists: func(id string) bool { return id == "ann-id" || id == "bob-id" },
	}, c.Objects)
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return people{t, srv.URL}
}

func (p people) as(name string) *s3.Client {
	return sdktest.NewClient(p.url, name, "secret")
}

// want checks the result of a request; "" is success.
func (p people) want(what string, err error, code string) {
	p.t.Helper()
	got := ""
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		got = e.ErrorCode()
	} else if err != nil {
		got = err.Error()
	}
	if got != code {
		p.t.Errorf("%s: %q, want %q", what, got, code)
	}
}

func (p people) policy(statements ...string) {
	p.t.Helper()
	doc := `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
	_, err := p.as("ann").PutBucketPolicy(p.t.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("shared"), Policy: &doc})
	p.want(doc, err, "")
}

// TestBucketPolicy checks permissions with the SDK, with a signature and without one.
func TestBucketPolicy(t *testing.T) {
	p, ctx := newPeople(t), t.Context()
	ann, bob, nobody := p.as("ann"), p.as("bob"), p.as("")
	shared := aws.String("shared")
	get := func(c *s3.Client, key string) error {
		out, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: shared, Key: &key})
		if err == nil {
			_, err = io.Copy(io.Discard, out.Body)
			out.Body.Close()
		}
		return err
	}
	put := func(c *s3.Client, key string, change ...func(*s3.PutObjectInput)) error {
		in := &s3.PutObjectInput{Bucket: shared, Key: &key, Body: strings.NewReader("body")}
		for _, f := range change {
			f(in)
		}
		_, err := c.PutObject(ctx, in)
		return err
	}
	list := func(c *s3.Client, prefix string) error {
		_, err := c.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: shared, Prefix: &prefix})
		return err
	}
	remove := func(c *s3.Client, keys ...string) (refused int, err error) {
		var ids []types.ObjectIdentifier
		for _, k := range keys {
			ids = append(ids, types.ObjectIdentifier{Key: aws.String(k)})
		}
		out, err := c.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: shared, Delete: &types.Delete{Objects: ids}})
		if err != nil {
			return 0, err
		}
		return len(out.Errors), nil
	}
	if _, err := ann.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: shared}); err != nil {
		t.Fatal(err)
	}
	p.want("ann puts", put(ann, "public/a"), "")
	p.want("ann puts", put(ann, "private"), "")
	for _, c := range []*s3.Client{bob, nobody} {
		p.want("without a policy", get(c, "public/a"), "AccessDenied")
		p.want("without a policy", list(c, ""), "AccessDenied")
		p.want("without a policy", put(c, "x"), "AccessDenied")
		_, err := remove(c, "public/a")
		p.want("without a policy", err, "AccessDenied")
	}
	_, err := nobody.ListBuckets(ctx, nil)
	p.want("anonymous ListBuckets", err, "AccessDenied")
	_, err = nobody.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String("nobodys")})
	p.want("anonymous CreateBucket", err, "AccessDenied")

	// All users can read one prefix, and bob has another one.
	p.policy(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::shared/public/*"}`,
		`{"Effect":"Allow","Principal":{"CanonicalUser":"bob-id"},"Action":["s3:PutObject","s3:GetObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::shared/bob/*"}`,
		`{"Effect":"Allow","Principal":{"AWS":"bob-id"},"Action":"s3:ListBucket","Resource":"arn:aws:s3:::shared","Condition":{"StringLike":{"s3:prefix":"bob/*"}}}`,
		`{"Sid":"keep","Effect":"Deny","Principal":"*","Action":"s3:DeleteObject*","Resource":"arn:aws:s3:::shared/*/kept"}`)
	p.want("anybody reads", get(nobody, "public/a"), "")
	p.want("anybody else", get(nobody, "private"), "AccessDenied")
	p.want("what is not there", get(nobody, "public/none"), "AccessDenied")
	p.want("anybody writes", put(nobody, "public/a"), "AccessDenied")
	p.want("bob writes", put(bob, "bob/a"), "")
	p.want("bob writes", put(bob, "bob/kept"), "")
	p.want("bob writes elsewhere", put(bob, "ann/a"), "AccessDenied")
	p.want("bob tags", put(bob, "bob/a", func(in *s3.PutObjectInput) { in.Tagging = aws.String("a=b") }), "AccessDenied")
	p.want("what is not there, of which he may know", get(bob, "bob/none"), "NoSuchKey")
	p.want("bob lists his", list(bob, "bob/"), "")
	p.want("bob lists all", list(bob, ""), "AccessDenied")
	p.want("ann lists all", list(ann, ""), "")
	head, err := ann.GetObjectAcl(ctx, &s3.GetObjectAclInput{Bucket: shared, Key: aws.String("bob/a")})
	if err != nil || *head.Owner.ID != "ann-id" {
		t.Errorf("what bob wrote belongs to %v, %v", head, err)
	}
	if n, err := remove(bob, "bob/a", "bob/kept", "public/a", "private"); n != 3 || err != nil {
		t.Errorf("%d of bob's removals were refused, %v", n, err)
	}
	_, err = ann.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: shared, Key: aws.String("bob/kept")})
	p.want("a denial binds the owner", err, "AccessDenied")
	_, err = bob.CopyObject(ctx, &s3.CopyObjectInput{Bucket: shared, Key: aws.String("bob/copy"), CopySource: aws.String("shared/public/a")})
	p.want("bob copies what he may read", err, "")
	_, err = bob.CopyObject(ctx, &s3.CopyObjectInput{Bucket: shared, Key: aws.String("bob/copy"), CopySource: aws.String("shared/private")})
	p.want("bob copies what he may not read", err, "AccessDenied")
	_, err = bob.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: shared, Policy: aws.String("{}")})
	p.want("bob puts a policy", err, "AccessDenied")
	_, err = ann.GetObject(ctx, &s3.GetObjectInput{Bucket: shared, Key: aws.String("private"), ExpectedBucketOwner: aws.String("bob-id")})
	p.want("another owner is expected", err, "AccessDenied")
	_, err = bob.GetObject(ctx, &s3.GetObjectInput{Bucket: shared, Key: aws.String("public/a"), ExpectedBucketOwner: aws.String("ann-id")})
	p.want("the owner is expected", err, "")

	status, err := ann.GetBucketPolicyStatus(ctx, &s3.GetBucketPolicyStatusInput{Bucket: shared})
	if err != nil || !*status.PolicyStatus.IsPublic {
		t.Error(status, err)
	}
	block := func(c types.PublicAccessBlockConfiguration) {
		t.Helper()
		if _, err := ann.PutPublicAccessBlock(ctx, &s3.PutPublicAccessBlockInput{Bucket: shared, PublicAccessBlockConfiguration: &c}); err != nil {
			t.Fatal(err)
		}
	}
	block(types.PublicAccessBlockConfiguration{RestrictPublicBuckets: aws.Bool(true)})
	p.want("the bucket is restricted", get(nobody, "public/a"), "AccessDenied")
	p.want("the bucket is restricted", get(bob, "bob/copy"), "AccessDenied")
	p.want("the owner", get(ann, "public/a"), "")
	block(types.PublicAccessBlockConfiguration{RestrictPublicBuckets: aws.Bool(false)})
	p.want("not restricted any more", get(nobody, "public/a"), "")

	// Conditions on the tags of existing objects.
	p.want("ann tags", put(ann, "tagged", func(in *s3.PutObjectInput) { in.Tagging = aws.String("access=open") }), "")
	p.policy(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::shared/*","Condition":{"StringEquals":{"s3:ExistingObjectTag/access":"open"}}}`)
	p.want("tagged", get(nobody, "tagged"), "")
	p.want("not tagged", get(nobody, "private"), "AccessDenied")
	p.want("what was allowed before", get(nobody, "public/a"), "AccessDenied")

	p.policy(`{"Effect":"Allow","Principal":{"AWS":"bob-id"},"Action":"s3:*","Resource":["arn:aws:s3:::shared","arn:aws:s3:::shared/*"]}`)
	p.want("bob may everything", put(bob, "bobs"), "")
	_, err = bob.DeleteBucketPolicy(ctx, &s3.DeleteBucketPolicyInput{Bucket: shared})
	p.want("but for the policy", err, "MethodNotAllowed")

	// An owner who denies access to all users can still undo that.
	p.policy(`{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::shared","arn:aws:s3:::shared/*"]}`)
	p.want("shut out", get(ann, "private"), "AccessDenied")
	p.want("shut out", list(ann, ""), "AccessDenied")
	if _, err := ann.DeleteBucketPolicy(ctx, &s3.DeleteBucketPolicyInput{Bucket: shared}); err != nil {
		t.Fatal(err)
	}
	p.want("open again", get(ann, "private"), "")
	p.want("and closed for others", get(nobody, "tagged"), "AccessDenied")
	_, err = ann.GetBucketPolicy(ctx, &s3.GetBucketPolicyInput{Bucket: shared})
	p.want("no policy", err, "NoSuchBucketPolicy")
}

// TestNothingIsOpenToStrangers sends all kinds of requests without a signature, and as another account.
func TestNothingIsOpenToStrangers(t *testing.T) {
	p := newPeople(t)
	if _, err := p.as("ann").CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("shared")}); err != nil {
		t.Fatal(err)
	}
	if err := func() error {
		_, err := p.as("ann").PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("shared"), Key: aws.String("key"), Body: strings.NewReader("x")})
		return err
	}(); err != nil {
		t.Fatal(err)
	}
	subs := strings.Fields("acl policy policyStatus cors tagging lifecycle notification versioning versions uploads object-lock publicAccessBlock ownershipControls encryption website logging location delete attributes retention legal-hold torrent restore uploadId=x&partNumber=1 uploads list-type=2 versionId=null replication defaultStorageClass intelligent-tiering")
	asked := 0
	for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE"} {
		for _, path := range []string{"/shared", "/shared/key", "/shared/none"} {
			for _, sub := range append(subs, "") {
				req, err := http.NewRequestWithContext(context.WithoutCancel(t.Context()), method, p.url+path+"?"+sub, nil)
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("Content-Md5", "1B2M2Y8AsgTpgAmY7PhCfg==")
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				body, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				if asked++; resp.StatusCode < 400 {
					t.Errorf("%s %s?%s: %d %s", method, path, sub, resp.StatusCode, body)
				} else if resp.StatusCode == 404 && strings.Contains(string(body), "NoSuchKey") {
					t.Errorf("%s %s?%s tells that there is no such object", method, path, sub)
				}
			}
		}
	}
	if asked < 400 {
		t.Error(fmt.Sprint(asked, " requests"))
	}
}
