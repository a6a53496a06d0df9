package s3api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/tier"
)

// people provides the users of Alice's account: ann.
type people struct{ credentials.Identities }

func (people) ann() *policy.Identity {
	return &policy.Identity{Account: "alice-id", Number: "111122223333", ARN: "arn:aws:iam::111122223333:user/ann", UserID: "AIDAANN", Name: "ann", Type: "User"}
}

func (p people) Credential(_ context.Context, accessKey string) (iam.Credential, error) {
	if accessKey != "AKIAANN" {
		return iam.Credential{}, errs.New(errs.NotFound, "", "", "")
	}
	return iam.Credential{Secret: "ann's", Identity: p.ann()}, nil
}

func (people) Mark() (uint64, bool) { return 0, false }

func (people) ConfiguredKeyRevoked(context.Context, *policy.ConfiguredKey) (bool, error) {
	return false, nil
}

func (people) OriginState(context.Context, string) (iam.OriginState, error) {
	return iam.OriginValid, nil
}

func (people) IdentityKey(context.Context) (seal.Key, error) { return seal.Key{1}, nil }

func (p people) UserByID(context.Context, string, string) (*policy.Identity, error) {
	return p.ann(), nil
}

func (people) AccountIdentity(account string) *policy.Identity {
	return &policy.Identity{Account: account, ARN: "root of " + account, Root: true}
}

// newPeople returns a harness with users, whose query protocol returns the caller.
func newPeople(t *testing.T) (*harness, *credentials.Finder) {
	who := func(c *query.Call) (any, error) {
		if c.Who == nil {
			return struct{ Arn string }{"nobody"}, nil
		}
		return struct{ Arn, Key, IP string }{c.Who.ARN, c.AccessKey, c.SourceIP}, nil
	}
	finder := credentials.New(credentials.Config{Identities: people{}, Accounts: []credentials.Account{{ID: "alice-id", DisplayName: "Alice", AccessKey: "ALICE", SecretKey: "alice-secret"}}})
	h := newHarness(t, func(c *Config) {
		c.Credentials, c.Refusals = finder, new(Refusals)
		c.Query = query.New(query.Config{}, query.Service{Name: "sts", Version: "1", Namespace: "ns", Actions: []query.Action{{Name: "Who", Handle: who}, {Name: "Anybody", Access: routing.Public, Handle: who}}})
	})
	return h, finder
}

// asks sends a form, signed for a service and a region unless key is "".
func (h *harness) asks(form, key, secret, token, service, region string, change ...func(*http.Request)) (int, string) {
	h.t.Helper()
	req, err := http.NewRequest("POST", h.srv.URL+"/", strings.NewReader(form))
	if err != nil {
		h.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	sum := sha256.Sum256([]byte(form))
	if key != "" {
		if err := v4.NewSigner().SignHTTP(h.t.Context(), aws.Credentials{AccessKeyID: key, SecretAccessKey: secret, SessionToken: token}, req, hex.EncodeToString(sum[:]), service, region, time.Now()); err != nil {
			h.t.Fatal(err)
		}
	}
	for _, c := range change {
		c(req)
	}
	resp, err := h.srv.Client().Do(req)
	if err != nil {
		h.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	id := resp.Header.Get("X-Amzn-Requestid")
	if err != nil || resp.Header.Get("Content-Type") != "text/xml" || len(id) != 16 || !bytes.Contains(b, []byte("<RequestId>"+id+"</RequestId>")) {
		h.t.Errorf("%s: %v %v %s", form, err, resp.Header, b)
	}
	return resp.StatusCode, string(b)
}

func TestQueryProtocol(t *testing.T) {
	tier.CI(t)
	h, finder := newPeople(t)
	session, err := finder.Issue(t.Context(), &credentials.Session{Account: "alice-id", From: "AIDAANN", Until: time.Now().Add(time.Hour).Unix()})
	if err != nil {
		t.Fatal(err)
	}
	other := func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader("Action=Who&Version=1&a=2")) }
	for _, c := range []struct {
		what, form, key, secret, token, service, region string
		change                                          func(*http.Request)
		status                                          int
		want                                            string
	}{
		{"the account", "Action=Who&Version=1", "ALICE", "alice-secret", "", "sts", "us-east-1", nil, 200, "<Arn>root of alice-id</Arn><Key>ALICE</Key><IP>127.0.0.1</IP>"},
		{"a user", "Action=Who&Version=1", "AKIAANN", "ann's", "", "sts", "us-east-1", nil, 200, "user/ann</Arn>"},
		{"a session", "Action=Who&Version=1", session.AccessKey, session.SecretKey, session.Token, "sts", "us-east-1", nil, 200, "user/ann</Arn>"},
		{"nobody", "Action=Anybody&Version=1", "", "", "", "", "", nil, 200, "<Arn>nobody</Arn>"},
		{"nobody, who must be somebody", "Action=Who&Version=1", "", "", "", "", "", nil, 403, "<Code>MissingAuthenticationToken</Code>"},
		{"for S3", "Action=Who&Version=1", "ALICE", "alice-secret", "", "s3", "us-east-1", nil, 400, "<Code>IncompleteSignature</Code>"},
		{"in another region", "Action=Who&Version=1", "ALICE", "alice-secret", "", "sts", "mars", nil, 400, "<Code>IncompleteSignature</Code>"},
		{"an unknown key", "Action=Who&Version=1", "NOBODY", "x", "", "sts", "us-east-1", nil, 403, "<Code>InvalidClientTokenId</Code>"},
		{"a wrong secret", "Action=Who&Version=1", "ALICE", "x", "", "sts", "us-east-1", nil, 403, "<Code>SignatureDoesNotMatch</Code>"},
		{"another form", "Action=Who&Version=1&a=1", "ALICE", "alice-secret", "", "sts", "us-east-1", other, 403, "<Code>SignatureDoesNotMatch</Code>"},
		{"a session without its token", "Action=Who&Version=1", session.AccessKey, session.SecretKey, "", "sts", "us-east-1", nil, 403, "<Code>InvalidClientTokenId</Code>"},
		{"too much", "Action=Who&Version=1&a=" + strings.Repeat("a", query.BytesMax), "", "", "", "", "", nil, 413, "<Code>RequestEntityTooLarge</Code>"},
		{"no action", "", "", "", "", "", "", nil, 400, "<Code>MissingAction</Code>"},
	} {
		if c.change == nil {
			c.change = func(*http.Request) {}
		}
		if status, answer := h.asks(c.form, c.key, c.secret, c.token, c.service, c.region, c.change); status != c.status || !strings.Contains(answer, c.want) {
			t.Errorf("%s: %d %s", c.what, status, answer)
		}
	}
	if got := h.metrics.last(); !strings.HasPrefix(got, "Query 400 ") {
		t.Errorf("metrics: %s", got)
	}
}

// TestKeysOfUsers checks that the keys of users and sessions work wherever those of the account do.
func TestKeysOfUsers(t *testing.T) {
	h, finder := newPeople(t)
	h.bucket("bucket")
	session, err := finder.Issue(t.Context(), &credentials.Session{Account: "alice-id", From: "AIDAANN", Until: time.Now().Add(time.Hour).Unix()})
	if err != nil {
		t.Fatal(err)
	}
	over, err := finder.Issue(t.Context(), &credentials.Session{Account: "alice-id", From: "AIDAANN", Until: time.Now().Add(-time.Minute).Unix()})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what, key, secret, token, code string
		status                         int
	}{
		{"a user", "AKIAANN", "ann's", "", "", 200},
		{"a session", session.AccessKey, session.SecretKey, session.Token, "", 200},
		{"an altered token", session.AccessKey, session.SecretKey, session.Token + "A", "InvalidToken", 400},
		{"a session that is over", over.AccessKey, over.SecretKey, over.Token, "ExpiredToken", 400},
		{"an account with a token", "ALICE", "alice-secret", session.Token, "InvalidToken", 400},
	} {
		who := aws.Credentials{AccessKeyID: c.key, SecretAccessKey: c.secret, SessionToken: c.token}
		signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
		req, err := http.NewRequest("GET", h.srv.URL+"/bucket", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		if err := signer.SignHTTP(t.Context(), who, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now()); err != nil {
			t.Fatal(err)
		}
		a := h.want(h.send(req), c.status, c.code)
		if r, there := h.handler.cfg.Refusals.Find(a.Header.Get("X-Amz-Request-Id")); there != (c.code != "") || there && (r.Operation != "ListObjects" || r.Why == "") {
			t.Errorf("%s: remembered %+v", c.what, r)
		}
		req, err = http.NewRequest("GET", h.srv.URL+"/bucket?X-Amz-Expires=60", nil)
		if err != nil {
			t.Fatal(err)
		}
		link, _, err := signer.PresignHTTP(t.Context(), who, req, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if req, err = http.NewRequest("GET", link, nil); err != nil {
			t.Fatal(err)
		}
		h.want(h.send(req), c.status, c.code)
	}
}

// TestManyFailures checks that clients that guess secret keys are throttled, but not the key's owner and other clients
// at the same address.
func TestManyFailures(t *testing.T) {
	h, _ := newPeople(t)
	h.secret = "wrong"
	refused, slowed := 0, 0
	for range 300 {
		switch a := h.do("GET", "/", nil); a.code() {
		case "SignatureDoesNotMatch":
			refused++
		case "SlowDown":
			slowed++
		}
	}
	if refused < 100 || slowed < 10 || refused+slowed != 300 {
		t.Errorf("%d refused, %d put off", refused, slowed)
	}
	h.key, h.secret = "BOB", "bob-secret"
	h.want(h.do("GET", "/", nil), 200, "")
}

func TestCallsOfOtherServicesWaitForAPageUnlessTheyReadFewRows(t *testing.T) {
	const budget = 1 << 20
	var h *harness
	var held atomic.Bool
	note := func(*query.Call) (any, error) {
		free := h.handler.pageMemory.TryAcquire(budget)
		if held.Store(!free); free {
			h.handler.pageMemory.Release(budget)
		}
		return nil, nil
	}
	h = newHarness(t, func(c *Config) {
		c.PageBytesMax = budget
		c.Credentials = credentials.New(credentials.Config{Identities: people{}, Accounts: []credentials.Account{{ID: "alice-id",
			AccessKey: "ALICE", SecretKey: "alice-secret"}}})
		c.Query = query.New(query.Config{},
			query.Service{Name: "iam", Version: "iam", Actions: []query.Action{{Name: "Unforeseen", Handle: note}, {Name: "CreateUser",
				Handle: note}}},
			query.Service{Name: "sts", Version: "sts", Actions: []query.Action{{Name: "AssumeRole", Handle: note}}})
	})
	for action, want := range map[string]bool{"iam:Unforeseen": true, "iam:CreateUser": false, "sts:AssumeRole": false} {
		service, name, _ := strings.Cut(action, ":")
		status, _ := h.asks("Action="+name+"&Version="+service, "ALICE", "alice-secret", "", service, "us-east-1")
		if status != 200 || held.Load() != want {
			t.Errorf("%s: got status %d, with a page: %t; want 200, %t", action, status, held.Load(), want)
		}
	}
	for action, want := range map[string]bool{"kms:GenerateDataKey": true, "kms:Decrypt": true, "kms:ListKeys": false,
		"minio:ListPolicies": false} {
		if readsFewRows(action) != want {
			t.Errorf("%s: want readsFewRows to be %t", action, want)
		}
	}
}
