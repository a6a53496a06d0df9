package provider_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/s3api"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/provider"
)

// account is a provider with the object "bucket/a key", and its client.
type account struct {
	*provider.Server
	t      *testing.T
	client *client.Client
}

func newAccount(t *testing.T, profile provider.Profile, host string) *account {
	store := harness.MustOpen(t, harness.Options{FS: memfs.New(), Dir: "/data", Zones: 1, DrivesPerZone: 1})
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	keys := sigv4.Keys{AccessKey: "key", SecretKey: "secret"}
	accounts := func(string) (string, objects.Account, bool) { return keys.SecretKey, harness.Account, true }
	handler, err := s3api.New(s3api.Config{Accounts: accounts}, store.Objects)
	testkit.Must(t, err)
	a := &account{Server: provider.New(profile, keys), t: t}
	a.client = client.New(&url.URL{Host: host}, provider.HomeRegion, keys, client.HandlerTransport(a.Handler(handler)), time.Now)
	a.want("PUT", "", "", "")
	a.want("PUT", "a key", "", "")
	return a
}

// want checks a part of the response, or of its error.
func (a *account) want(method, key, query, part string) {
	a.t.Helper()
	_, body, err := a.client.Do(a.t.Context(), &client.Request{Method: method, Bucket: "bucket", Key: key, Query: query}, 1<<20)
	if err != nil {
		body = []byte(err.Error())
	}
	if !strings.Contains(string(body), part) || (part == "" && err != nil) {
		a.t.Errorf("%s %q?%s: got %s, want %q", method, key, query, body, part)
	}
}

func TestClientFollowsAMovedBucketOnlyAtKnownHosts(t *testing.T) {
	for host, want := range map[string]string{"s3.amazonaws.com": "<Key>", "gateway": "PermanentRedirect"} {
		a := newAccount(t, provider.AWS(), host)
		a.MoveBucket("bucket", "eu-central-1")
		a.want("GET", "", "list-type=2", want)
	}
}

func TestArchivedObjectIsListedAndCannotBeRead(t *testing.T) {
	a := newAccount(t, provider.AWS(), "host")
	a.SetArchived("bucket", "a key", true)
	a.want("GET", "", "versions=&encoding-type=url", "DEEP_ARCHIVE")
	a.want("GET", "a key", "", "InvalidObjectState")
	a.SetArchived("bucket", "a key", false)
	a.want("GET", "a key", "", "")
}

func TestAccountBlocksAPublicPolicy(t *testing.T) {
	a := newAccount(t, provider.AWS(), "host")
	a.want("DELETE", "", "publicAccessBlock=", "")
	policy := `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",` +
		`"Resource":"arn:aws:s3:::bucket/*"}}`
	_, _, err := a.client.Do(t.Context(), &client.Request{Method: http.MethodPut, Bucket: "bucket", Query: "policy=", Body: []byte(policy)}, 0)
	testkit.Must(t, err)
	a.client.Keys = sigv4.Keys{}
	a.want("GET", "a key", "", "")
	a.BlockPublicAccess()
	a.want("GET", "a key", "", "AccessDenied")
}

func TestGoogleListsGenerations(t *testing.T) {
	a := newAccount(t, provider.Google(), "host")
	a.want("GET", "", "versions=", "<ListBucketResult")
	a.want("GET", "", "versions=", "<Generation>")
}

func TestProfilesRejectWhatTheyDoNotKnow(t *testing.T) {
	for _, profile := range provider.All() {
		newAccount(t, profile, "host").want("GET", "", "list-type=2&novelty=1", "novelty")
	}
	a := newAccount(t, provider.Cloudflare(), "host")
	a.want("GET", "", "versioning=", "")
	a.want("PUT", "", "versioning=", "NotImplemented")
}

func TestBackblazeOnlyHidesDeletedObjects(t *testing.T) {
	a := newAccount(t, provider.Backblaze(), "host")
	a.want("DELETE", "a key", "", "")
	a.want("GET", "", "versions=", "<Version>")
}
