package cli

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go/encoding/httpbinding"
)

// cairn's own verifier also accepts signatures of unescaped paths, so the reference is the signer of the AWS SDK.
func TestBackupToS3SignsLikeTheAWSSDK(t *testing.T) {
	for name, c := range map[string]struct{ prefix, token string }{
		"escaped path":  {"2026-12-26T03:00/a b+ü%41?#", ""},
		"session token": {"monday", "a+/token="},
	} {
		t.Run(name, func(t *testing.T) {
			keys := aws.Credentials{AccessKeyID: "access", SecretAccessKey: "secret", SessionToken: c.token}
			t.Setenv("AWS_ACCESS_KEY_ID", keys.AccessKeyID)
			t.Setenv("AWS_SECRET_ACCESS_KEY", keys.SecretAccessKey)
			t.Setenv("AWS_SESSION_TOKEN", keys.SessionToken)
			t.Setenv("AWS_REGION", "eu-west-1")
			now := time.Date(2026, 12, 26, 3, 0, 0, 0, time.UTC)
			signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }) // as for S3
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				path := "/backups/" + c.prefix + "/piece"
				if r.URL.Query().Get("prefix") == c.prefix+"/" {
					path = "/backups"
				}
				if path = httpbinding.EscapePath(path, false); r.URL.EscapedPath() != path {
					t.Errorf("%s has the path %s, want %s", r.Method, r.URL.EscapedPath(), path)
				}
				if got := r.Header.Get("X-Amz-Security-Token"); got != c.token {
					t.Errorf("%s has the session token %q, want %q", r.Method, got, c.token)
				}
				hash := r.Header.Get("X-Amz-Content-Sha256")
				sdk := httptest.NewRequest(r.Method, "http://"+r.Host+path+"?"+r.URL.RawQuery, nil)
				sdk.Header.Set("X-Amz-Content-Sha256", hash)
				if r.Method == http.MethodPut {
					sdk.Header.Set("Content-Md5", "ndTkYSaMgDT1yFZOFVxnpg==")
				}
				err := signer.SignHTTP(r.Context(), keys, sdk, hash, "s3", "eu-west-1", now)
				if got, want := r.Header.Get("Authorization"), sdk.Header.Get("Authorization"); err != nil || got != want {
					t.Errorf("%s %s is signed with %q, want %q (%v)", r.Method, r.URL, got, want, err)
				}
				fmt.Fprint(w, "<ListBucketResult/>")
			}))
			defer server.Close()
			to, err := (&elsewhereFlags{Endpoint: server.URL}).place("s3://backups/"+c.prefix, func() time.Time { return now })
			if err != nil {
				t.Fatal(err)
			}
			_, listErr := to.List(t.Context())
			_, getErr := to.Get(t.Context(), "piece", 10)
			if err := errors.Join(listErr, getErr, to.Put(t.Context(), "piece", []byte("x")), to.Remove(t.Context(), "piece")); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestBackupEndpointRejectsCredentialsAndQueries(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for _, rest := range []string{"ann:hidden@s3.example.com", "s3.example.com?hidden", "s3.example.com/#hidden"} {
		_, err := (&elsewhereFlags{Endpoint: "https://" + rest}).place("s3://backups", time.Now)
		if err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: want an error that does not repeat the URL, got %v", rest, err)
		}
	}
}
