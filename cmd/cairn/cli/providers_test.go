package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"
	"time"

	"cairn/s3api/client"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func (s *liveStore) put(t *testing.T, r client.Request, body string) {
	t.Helper()
	r.Method, r.Body = http.MethodPut, []byte(body)
	_, err := callS3(t.Context(), s.root, &r)
	testkit.Must(t, err)
}

// lockBucket gives a new bucket a default retention.
func (s *liveStore) lockBucket(t *testing.T, bucket string) {
	t.Helper()
	s.put(t, client.Request{Bucket: bucket, Header: http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}}, "")
	s.put(t, client.Request{Bucket: bucket, Query: "object-lock="}, "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
		"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
}

// All commands have temporary credentials, and begin with the wrong region.
func TestEveryProviderTakesReplicasAndBackups(t *testing.T) {
	tier.Integration(t)
	here := startLiveStore(t)
	there := startLiveStore(t, func(cfg *config.Config) { cfg.Region = provider.HomeRegion })
	keys := there.root.Keys
	keys.Token = "a+/token="
	t.Setenv("AWS_ACCESS_KEY_ID", keys.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", keys.SecretKey)
	t.Setenv("AWS_SESSION_TOKEN", keys.Token)
	t.Setenv("AWS_REGION", "eu-west-1")
	for i, profile := range provider.All() {
		t.Run(profile.Name, func(t *testing.T) {
			t.Parallel()
			front := httptest.NewServer(provider.New(profile, keys).Handler(httputil.NewSingleHostReverseProxy(there.root.Endpoint)))
			defer front.Close()
			s, name, vault := newSession(t), fmt.Sprint("cloud", i), fmt.Sprint("vault", i)
			local := " --data-dir " + here.dir

			there.put(t, client.Request{Bucket: name}, "")
			here.put(t, client.Request{Bucket: name}, "")
			here.put(t, client.Request{Bucket: name, Query: "versioning="},
				"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
			credentials := there.keyFlags(t) + " --session-token-file " + secretFile(t, keys.Token)
			place := " --kind s3 --no-tls --region eu-west-1 --endpoint " + front.URL + " --bucket " + name
			s.want(0, "site add "+name+place+credentials+local, "registered site")
			s.want(0, "replication add "+name+" "+name+local, "")
			for _, data := range []string{"first", "second"} {
				here.put(t, client.Request{Bucket: name, Key: "key"}, data)
				wait.NoError(t, time.Minute, func() error {
					got, err := callS3(t.Context(), there.root, &client.Request{Method: http.MethodGet, Bucket: name, Key: "key"})
					if err == nil && string(got) != data {
						err = fmt.Errorf("the copy is %q, want %q", got, data)
					}
					return err
				})
			}

			if profile.LockNeedsChecksum {
				there.lockBucket(t, vault)
			} else {
				there.put(t, client.Request{Bucket: vault}, "")
			}
			for range 2 { // the second one replaces the first
				s.want(0, "backup metadata --output s3://"+vault+"/monday --endpoint "+front.URL+local, "backed up")
			}
			from, err := (&elsewhereFlags{Endpoint: front.URL}).place("s3://"+vault+"/monday", time.Now)
			testkit.Must(t, err)
			written, err := backup.Open(t.Context(), from)
			testkit.Must(t, err)
			testkit.Must(t, written.Verify(t.Context(), func(backup.Progress) {}))
		})
	}
}

func TestPlainHTTPNeedsConsent(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for flags, allowed := range map[elsewhereFlags]bool{
		{Endpoint: "http://nas.invalid"}: false, {Endpoint: "http://nas.invalid", NoTLS: true}: true,
		{Endpoint: "https://nas.invalid"}: true, {Endpoint: "http://localhost:1"}: true,
	} {
		_, err := flags.place("s3://backups", time.Now) // it does not connect yet
		if (err == nil) != allowed || (err != nil && !strings.Contains(err.Error(), "--no-tls")) {
			t.Errorf("%+v: got %v, want it to be allowed: %t", flags, err, allowed)
		}
	}
	newSession(t).want(ExitUsage, "keys service add vault vault HTTP://vault.invalid --data-dir "+t.TempDir(), "--no-tls")
}
