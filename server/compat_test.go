package server_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/config"
)

func compat(c *config.Config) { c.Compat, c.ConsoleListen = config.CompatMinIO, "127.0.0.1:0" }

// visit returns the response to a browser's request, without its body.
func (r *running) visit(url string) *http.Response {
	r.Helper()
	req, err := http.NewRequestWithContext(r.Context(), "GET", url, nil)
	if err != nil {
		r.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	req.Header.Set("Origin", "https://app.example.com")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		r.Fatal(err)
	}
	resp.Body.Close()
	return resp
}

func TestCompatAddressesServeHealthAndConsole(t *testing.T) {
	r := run(t, compat)
	if resp := r.visit(r.s3 + "/minio/health/live"); resp.StatusCode != 200 {
		t.Errorf("the liveness check returned %s, want 200", resp.Status)
	}
	resp := r.visit(r.s3)
	if resp.StatusCode != 200 || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") || resp.Header.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("the console: %s %v", resp.Status, resp.Header)
	}
}

// An ACL that MinIO ignores publishes nothing and needs no permission, even if ACLs are enabled later.
func TestCompatACLsPublishNothing(t *testing.T) {
	r, ctx := run(t, compat), t.Context()
	root, bucket := r.as("ROOTKEY", "root-secret-key"), aws.String("uploads")
	public := func(key string) *s3.PutObjectInput {
		return &s3.PutObjectInput{Bucket: bucket, Key: &key, ACL: types.ObjectCannedACLPublicRead}
	}
	r.must(root.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket, ACL: types.BucketCannedACLPublicReadWrite}))
	r.must(root.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: bucket, Policy: aws.String(`{"Statement":[{"Effect":"Allow","Principal":{"AWS":"` +
		config.AccountID("ann") + `"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::uploads/*"}]}`)}))
	r.must(root.PutObject(ctx, public("ignored")))
	r.must(r.as("ANNKEY", "ann-secret-key").PutObject(ctx, public("of-ann")))
	publish := &s3.PutObjectAclInput{Bucket: bucket, Key: aws.String("ignored"), ACL: types.ObjectCannedACLPublicRead}
	if _, err := root.PutObjectAcl(ctx, publish); code(err) != "NotImplemented" {
		t.Error("PutObjectAcl:", err)
	}
	r.must(root.DeletePublicAccessBlock(ctx, &s3.DeletePublicAccessBlockInput{Bucket: bucket}))
	r.must(root.PutBucketOwnershipControls(ctx, &s3.PutBucketOwnershipControlsInput{Bucket: bucket,
		OwnershipControls: &types.OwnershipControls{Rules: []types.OwnershipControlsRule{{ObjectOwnership: types.ObjectOwnershipObjectWriter}}}}))
	r.must(root.PutObject(ctx, public("meant")))
	for key, want := range map[string]int{"": 403, "ignored": 403, "of-ann": 403, "meant": 200} {
		if resp := r.visit(r.s3 + "/uploads/" + key); resp.StatusCode != want {
			t.Errorf("anonymous GET of %q: %s", key, resp.Status)
		}
	}
}
