//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

// TestOffsiteTrial runs the program of docs/guides/offsite-trial.md.
func TestOffsiteTrial(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	bin, err := build()
	testkit.Must(t, err)
	program := filepath.Join(t.TempDir(), "trial")
	compile := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-w", "-o", program, "./test/release/trial")
	compile.Dir = testkit.RepoPath()
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	try := func(c *cloud, code int, wants ...string) {
		c.t.Helper()
		cmd := exec.CommandContext(t.Context(), program, append(c.account(), "--cairn", bin, "--no-tls", "--bucket", backupBucket)...)
		cmd.Env = append(cmd.Environ(), "CAIRN_CONTEXT=production") // which it must not use
		out, _ := cmd.CombinedOutput()
		lacks := slices.ContainsFunc(wants, func(want string) bool { return !strings.Contains(string(out), want) })
		if c.t.Logf("%s", out); cmd.ProcessState.ExitCode() != code || lacks {
			c.t.Fatalf("the trial has exited with %d, want %d and %q", cmd.ProcessState.ExitCode(), code, wants)
		}
	}
	for exposure, profile := range map[string]provider.Profile{
		"it may delete old versions": provider.Backblaze(), "the bucket has no versioning": provider.Cloudflare(),
	} {
		t.Run(profile.Name, func(t *testing.T) {
			try(startCloud(t, profile), 0, exposure, "All 3 objects", "The pruning has deleted", "The new bucket acme-backup is deleted")
		})
	}
	t.Run("limited key", func(t *testing.T) {
		c := startCloud(t, provider.Profile{})
		owner, bucket := c.store.client(), new(backupBucket)
		_, err := owner.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: bucket})
		testkit.Must(t, err)
		versioning := &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}
		_, err = owner.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: bucket, VersioningConfiguration: versioning})
		testkit.Must(t, err)
		var key admin.UserKey
		out := c.store.mustAdmin("user", "create", "backup", "--bucket", backupBucket, "--read-write", "--json")
		testkit.Must(t, json.Unmarshal([]byte(out), &key))
		policy := `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetLifecycleConfiguration",
			"Resource": "arn:aws:s3:::` + backupBucket + `", "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.1/32"}}}}`
		_, err = owner.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: bucket, Policy: &policy})
		testkit.Must(t, err)
		c.url, c.store.access = c.store.url(), key.AccessKey // the store's own policies decide
		testkit.Must(t, os.WriteFile(filepath.Join(c.dir, "secret"), []byte(key.SecretKey), 0o600))
		try(c, 0, "The key cannot destroy", "Deletes only hide files", "old versions stay")
	})
	t.Run("existing bucket", func(t *testing.T) {
		c := startCloud(t, provider.AWS())
		owner, bucket := c.store.client(), new(backupBucket)
		_, err := owner.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: bucket})
		testkit.Must(t, err)
		_, err = owner.PutObject(t.Context(), &s3.PutObjectInput{Bucket: bucket, Key: new("data/theirs"), Body: strings.NewReader("data")})
		testkit.Must(t, err)
		c.SetFault(func(r *http.Request) *provider.Refusal {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/rounds/") {
				return &provider.Refusal{Status: http.StatusForbidden, Code: "AccessDenied", Message: "Storage cap exceeded."}
			}
			return nil
		})
		try(c, 1, "Storage cap exceeded", "The trial has failed: rounds")
		c.SetFault(nil)
		try(c, 0, "The trial has passed")
		if keys, _ := listKeys(t, owner, &s3.ListObjectsV2Input{Bucket: bucket}); !slices.Equal(keys, []string{"data/theirs"}) {
			t.Errorf("the bucket has %q, want only its earlier object", keys)
		}
	})
}
