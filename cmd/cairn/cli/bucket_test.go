package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
)

func (s *liveStore) send(t *testing.T, r client.Request) string {
	t.Helper()
	r.Bucket = "photos"
	body, err := callS3(t.Context(), s.root, &r)
	testkit.Must(t, err)
	return string(body)
}

func (s *liveStore) wantPublic(t *testing.T, key string, want bool) {
	t.Helper()
	_, err := callS3(t.Context(), s.anonymous, &client.Request{Method: "GET", Bucket: "photos", Key: key})
	if want && err != nil || !want && !client.HasCode(err, "AccessDenied") {
		t.Errorf("anonymous GET of %q: got %v, want access: %v", key, err, want)
	}
}

func TestBucketCommandsNeverTouchObjects(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create s3://photos/ --versioning", "created bucket photos")
	s.want(ExitFailed, "bucket create photos --object-lock", "already exists")
	s.want(ExitUsage, "bucket create Photos_", "lower-case")
	s.want(ExitOK, "bucket create vault --object-lock", "")
	s.want(ExitOK, "bucket show photos", "versioning   enabled\nobject lock  disabled\nencryption   AES256")
	s.want(ExitOK, "bucket show vault --json", `"object_lock": "enabled"`)
	s.want(ExitOK, "bucket list", "vault")
	store.send(t, client.Request{Method: "PUT", Key: "a", Body: []byte("data")})
	s.want(ExitUsage, "bucket create photos/a", "without a path")
	s.want(ExitUsage, "bucket delete photos/a --yes", "without a path")
	s.want(ExitFailed, "bucket delete photos --yes", "deletes no objects")
	if got := store.send(t, client.Request{Method: "GET", Key: "a"}); got != "data" {
		t.Errorf("the object contains %q, want it unchanged", got)
	}
	s.want(ExitOK, "bucket delete vault --yes", "deleted")
	s.want(ExitFailed, "bucket show vault", "does not exist")
}

func TestDeletingABucketWithOnlyHistoryNamesThePurge(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create photos", "")
	s.want(ExitOK, "bucket history photos --days 1", "")
	store.send(t, client.Request{Method: "PUT", Key: "a"})
	store.send(t, client.Request{Method: "DELETE", Key: "a"})
	s.want(ExitFailed, "bucket delete photos --yes", "For a purge, see 'cairn bucket purge --help'")
}

func TestPublicAndPrivateChangeOnlyAnonymousAccess(t *testing.T) {
	store, s := startLiveStore(t, func(c *config.Config) { c.ObjectOwnership = "ObjectWriter" }), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	setPolicy := func(statements string) {
		store.send(t, client.Request{Method: "PUT", Query: "policy", Body: []byte(`{"Statement": ` + statements + `}`)})
	}
	const deny = `{"Sid":"Keep","Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::photos/*"}`
	s.want(ExitOK, "bucket create photos", "")
	s.want(ExitOK, "bucket show photos --json", `"access": "acl"`)
	store.send(t, client.Request{Method: "PUT", Key: "a"})
	store.send(t, client.Request{Method: "PUT", Key: "web/a"})
	store.send(t, client.Request{Method: "PUT", Key: "acl", Header: http.Header{"X-Amz-Acl": {"public-read"}}})
	setPolicy(deny)

	s.want(ExitOK, "bucket public photos", "")
	store.wantPublic(t, "a", true)
	store.wantPublic(t, "", false)
	s.want(ExitOK, "bucket public photos --prefix web/", "")
	s.want(ExitUsage, "bucket public photos --prefix=", "empty")
	s.want(ExitUsage, "bucket public photos --prefix ?", "special")
	s.want(ExitOK, "bucket show photos --json", `"access": "public"`)
	store.wantPublic(t, "a", false)
	store.wantPublic(t, "web/a", true)
	store.wantPublic(t, "acl", true)

	s.want(ExitOK, "bucket private photos", "is private")
	s.want(ExitOK, "bucket show photos --json", `"access": "private"`)
	store.wantPublic(t, "web/a", false)
	store.wantPublic(t, "acl", false)
	if got := store.send(t, client.Request{Method: "GET", Query: "policy"}); !strings.Contains(got, deny) {
		t.Errorf("got the policy %s, want its other statement unchanged", got)
	}

	setPolicy(`[{"Effect":"Allow","Principal":{"AWS":["\u002a"]},"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*","Condition":{"IpAddress":{"aws:SourceIp":"127.0.0.1"}}}]`)
	s.want(ExitOK, "bucket public photos --prefix web/", "aws:SourceIp")
	s.want(ExitUsage, "bucket private photos", "aws:SourceIp")
	store.wantPublic(t, "a", true)
	s.want(ExitOK, "bucket private photos --yes", "is private")
	store.wantPublic(t, "a", false)

	store.send(t, client.Request{Method: "PUT", Query: "publicAccessBlock",
		Body: []byte("<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>")})
	s.want(ExitFailed, "bucket public photos", "public access block")
}

// share creates a link to the bucket photos, and returns a function that returns the status of a visit.
func share(t *testing.T, console string, keys sigv4.Keys) (visit func() int) {
	jar, err := cookiejar.New(nil)
	testkit.Must(t, err)
	send := func(method, path, body string, out any) int {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+console+"/"+path, strings.NewReader(body))
		testkit.Must(t, err)
		r.Header.Set("X-Cairn-Console", "1")
		resp, err := (&http.Client{Jar: jar}).Do(r)
		testkit.Must(t, err)
		defer resp.Body.Close()
		if out != nil {
			testkit.Must(t, json.NewDecoder(resp.Body).Decode(out))
		}
		return resp.StatusCode
	}
	var link struct{ Path string }
	send("POST", "api/session", fmt.Sprintf(`{"name":%q,"secret":%q}`, keys.AccessKey, keys.SecretKey), nil)
	until := time.Now().Add(time.Hour).Format(time.RFC3339)
	send("POST", "api/links", fmt.Sprintf(`{"bucket":"photos","folder":true,"until":%q}`, until), &link)
	return func() int { return send("GET", link.Path, "", nil) }
}

func TestPrivateClosesEveryWayThatShowCounts(t *testing.T) {
	console := ports.Reserve(t)
	store, s := startLiveStore(t, func(c *config.Config) { c.ConsoleListen = console }), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create photos", "")
	store.send(t, client.Request{Method: "PUT", Query: "website",
		Body: []byte("<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>")})
	s.want(ExitOK, "bucket show photos --json", `"access": "website"`)
	visit := share(t, console, store.root.Keys)
	s.want(ExitOK, "bucket show photos", "shared: it has 1 share link; its website")
	s.want(ExitUsage, "bucket private photos", "ends 1 share link")
	before := visit()
	s.want(ExitOK, "bucket private photos --yes", "is private")
	s.want(ExitOK, "bucket show photos", "private: all requests need credentials")
	if after := visit(); before != http.StatusOK || after != http.StatusNotFound {
		t.Errorf("a visitor gets %d and then %d, want 200 and 404", before, after)
	}
}

func TestBucketIsNotCalledPrivateWhileItsLinksAreUnknown(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create photos", "")
	store.send(t, client.Request{Method: "PUT", Key: "a"})
	s.want(ExitOK, "bucket public photos", "")
	s.want(ExitOK, "context add s3 --access-key "+store.root.Keys.AccessKey+" --secret-key-file "+secretFile(t, store.root.Keys.SecretKey)+
		" --endpoint "+store.root.Endpoint.String(), "")
	const onlyS3 = " --context s3"
	s.want(ExitFailed, "bucket private photos"+onlyS3, "share links may still open")
	store.wantPublic(t, "a", false)
	s.want(ExitOK, "bucket show photos --json"+onlyS3, `"access": "unknown"`)
	store.send(t, client.Request{Method: "PUT", Query: "publicAccessBlock",
		Body: []byte("<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>")})
	s.want(ExitOK, "bucket private photos"+onlyS3, "is private")
	s.want(ExitOK, "bucket show photos --json"+onlyS3, `"access": "private"`)
}

func TestBucketCommandsConsiderTheAccountsBlock(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create photos", "")
	store.send(t, client.Request{Method: "PUT", Key: "a"})
	s.want(ExitOK, "bucket public photos --prefix /a/", "begin with a slash")
	s.want(ExitUsage, "bucket public photos --prefix logs", "end it with a slash")
	s.want(ExitOK, "bucket public photos", "")
	_, account, err := (&s3Bucket{store.root, "photos"}).accountBlock(t.Context(), Deps{Stderr: io.Discard})
	testkit.Must(t, err)
	_, err = (&s3Bucket{store.root, "v20180820"}).do(t.Context(), client.Request{Method: "PUT", Key: "configuration/publicAccessBlock", Header: http.Header{"X-Amz-Account-Id": {account}},
		Body: []byte("<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>")})
	testkit.Must(t, err)
	store.wantPublic(t, "a", false)
	s.want(ExitOK, "bucket show photos --json", `"access": "restricted"`)
	s.want(ExitFailed, "bucket public photos", "--account-id "+account)

	var note strings.Builder
	if _, _, err := (&s3Bucket{store.anonymous, "photos"}).accountBlock(t.Context(), Deps{Stderr: &note}); err != nil || note.Len() == 0 {
		t.Errorf("without the permission: got %v and %q, want only a note", err, &note)
	}
}

// publicBuckets is an S3 server whose buckets have a public policy. It calls changed for each change.
func publicBuckets(t *testing.T, changed func()) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusNotFound)
		case r.Method != http.MethodGet:
			changed()
		case r.URL.Query().Has("website"):
			http.Error(w, "<Error><Code>NoSuchWebsiteConfiguration</Code></Error>", http.StatusNotFound)
		case r.URL.Query().Has("policy"):
			io.WriteString(w, `{"Statement": {"Effect": "Allow", "Principal": "*"}}`)
		case r.URL.Query().Has("continuation-token"):
			io.WriteString(w, "<ListAllMyBucketsResult><Buckets><Bucket><Name>last</Name></Bucket></Buckets></ListAllMyBucketsResult>")
		default:
			io.WriteString(w, "<ListAllMyBucketsResult><ContinuationToken>next</ContinuationToken></ListAllMyBucketsResult>")
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestBucketListReadsAllPages(t *testing.T) {
	dir, addr := running(t, &backend{})
	newSession(t).want(ExitOK, "bucket list -d "+dir+" --admin "+addr+" --endpoint "+publicBuckets(t, nil), "last")
}

func TestBrowserAtTheS3AddressLearnsWhereTheConsoleIs(t *testing.T) {
	console := ports.Reserve(t)
	for listen, want := range map[string]string{console: "http://" + console + "/", config.ConsoleOff: "--console-listen"} {
		store := startLiveStore(t, func(c *config.Config) { c.ConsoleListen = listen })
		_, err := callS3(t.Context(), store.anonymous, &client.Request{Method: "GET", Header: http.Header{"Accept": {"text/html"}}})
		if !client.HasCode(err, "AccessDenied") || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want AccessDenied with %s", err, want)
		}
	}
}
