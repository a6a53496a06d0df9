//go:build integration

package integration

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cluster/meta/metarpc"
	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	s3client "cairn/s3api/client"
	"cairn/server/config"
	"cairn/server/recovery/offsite/repository"
	offsiterestore "cairn/server/recovery/offsite/restore"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/wait"
)

func wantNoAccess(t *testing.T, endpoint string, keys config.Credentials) {
	t.Helper()
	if _, err := sdktest.NewClient(endpoint, keys.AccessKey, keys.SecretKey).ListBuckets(t.Context(), nil); err == nil {
		t.Errorf("the key %s has access", keys.AccessKey)
	}
}

// restoreAndStart returns a running store from the backup, and the output of the restore.
func (p *offsiteProvider) restoreAndStart(more ...string) (s *offsiteStore, out string) {
	p.t.Helper()
	cfg := offsiteConfig(p.t.TempDir())
	out = cairn(p.t, p.restore(append(more, "--data-dir", cfg.DataDir)...)...)
	return startOffsiteStore(p.t, cfg), out
}

func (s *offsiteStore) register(name, endpoint string, keys config.Credentials) {
	s.t.Helper()
	s.cairn("site", "add", name, "--replace", "--yes", "--endpoint", endpoint, "--no-tls", "--access-key", keys.AccessKey,
		"--secret-key-file", file(s.t, keys.SecretKey))
}

func (s *offsiteStore) has(key string) bool {
	_, err := s.s3.HeadObject(s.t.Context(), &s3.HeadObjectInput{Bucket: new("photos"), Key: &key})
	return err == nil
}

func (s *offsiteStore) awaitObject(key string) {
	s.t.Helper()
	wait.Until(s.t, restorePatience, "the arrival of "+key, func() bool { return s.has(key) })
}

func (s *offsiteStore) homes() (homes status.Homes) {
	s.t.Helper()
	testkit.Must(s.t, json.Unmarshal([]byte(s.cairn("replication", "home", "--json")), &homes))
	return homes
}

// startPair returns a primary with the object "monday", and its secondary.
func startPair(t *testing.T) (west, east *offsiteStore) {
	west, east = startOffsiteStore(t, offsiteConfig(t.TempDir())), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	west.cairn("bucket", "create", "photos")
	west.register("east", east.url, east.root)
	east.register("west", west.url, west.root)
	west.cairn("replication", "mirror", "east", "--yes")
	west.put("monday", 70_000, nil)
	east.awaitObject("monday")
	return west, east
}

func TestRehearsalBesideAPairHasNoEffectOnIt(t *testing.T) {
	t.Parallel()
	cloud := newProvider(t)
	west, east := startPair(t)
	cloud.backUp(west)
	west.put("tuesday", 100, nil)
	east.awaitObject("tuesday")

	spare, out := cloud.restoreAndStart()
	wantText(t, out, "secret key of site east")
	spare.put("before", 100, nil)
	spare.cairn("confirm", "--yes")
	spare.put("after", 100, nil)
	spare.deleteObject("monday")
	spare.cairn("user", "add", "ann", "--bucket", "photos", "--read-only")
	if homes := spare.homes(); homes.Mirror != nil || len(homes.Homes) > 0 || homes.Closed != "" {
		t.Errorf("the restored store has the role and homes %+v, want none", homes)
	}
	spare.awaitStatus("secret key of site east")
	refused(t, "secret key of site east", "site", "test", "east", "--data-dir", spare.dir)
	time.Sleep(3 * time.Second) // a store with a role contacts its peer at its start, and a second after each change

	west.put("wednesday", 100, nil)
	east.awaitObject("wednesday")
	if m := west.homes().Mirror; m == nil || !m.Primary {
		t.Errorf("the original has the role %+v, want that of the primary", m)
	}
	for _, s := range []*offsiteStore{west, east} {
		if s.has("before") || s.has("after") || !s.has("monday") {
			t.Error("changes of the rehearsal have reached the pair")
		}
	}
}

func TestRestoredStoreCanBePairedAgain(t *testing.T) {
	t.Parallel()
	t.Run("as the secondary of the store that has taken over", func(t *testing.T) {
		t.Parallel()
		cloud := newProvider(t)
		west, east := startPair(t)
		cloud.backUp(west)
		west.Stop()
		east.cairn("replication", "failover", "--force", "--yes")
		east.put("tuesday", 100, nil)
		restored, _ := cloud.restoreAndStart()
		restored.cairn("confirm", "--yes")
		restored.register("east", east.url, east.root)
		east.register("west", restored.url, restored.root)
		east.cairn("replication", "mirror", "west", "--yes")
		restored.awaitObject("tuesday")
		east.cairn("replication", "failover", "--to", "west", "--yes")
		restored.put("wednesday", 100, nil)
		east.awaitObject("wednesday")
	})
	t.Run("from the backup of the secondary, as the primary of an empty store", func(t *testing.T) {
		t.Parallel()
		cloud := newProvider(t)
		west, east := startPair(t)
		cloud.backUp(east)
		west.Stop()
		east.Stop()
		restored, _ := cloud.restoreAndStart()
		restored.put("tuesday", 100, nil)
		restored.cairn("user", "add", "ann", "--bucket", "photos", "--read-only")
		restored.cairn("confirm", "--yes")
		empty := startOffsiteStore(t, offsiteConfig(t.TempDir()))
		restored.register("west", empty.url, empty.root)
		empty.register("east", restored.url, restored.root)
		restored.cairn("replication", "mirror", "west", "--yes")
		empty.awaitObject("monday")
		empty.awaitObject("tuesday")
	})
}

func TestRestoredStoreSendsNothingBeforeItsConfirmation(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	other := startOffsiteStore(t, offsiteConfig(t.TempDir()))
	behind, err := url.Parse(other.url)
	testkit.Must(t, err)
	var requests atomic.Int64
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		httputil.NewSingleHostReverseProxy(behind).ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	for _, s := range []*offsiteStore{original, other} {
		_, err := s.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("photos"), ObjectLockEnabledForBucket: new(true)})
		testkit.Must(t, err)
	}
	original.register("other", front.URL, other.root)
	original.cairn("replication", "add", "photos", "other")
	messages := original.addTarget()
	rule := types.QueueConfiguration{QueueArn: new("arn:aws:sqs:us-east-1:000000000000:hooks"), Events: []types.Event{"s3:ObjectCreated:*"}}
	_, err = original.s3.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{
		Bucket: new("photos"), NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{rule}},
	})
	testkit.Must(t, err)
	original.cairn("alarms", "tell", "hooks")
	original.cairn("audit", "start", "--target", "hooks")
	cloud.backUp(original)
	original.Stop()

	restored, _ := cloud.restoreAndStart()
	restored.register("other", front.URL, other.root)
	requests.Store(0)
	messages.Store(0)
	restored.put("later", 100, nil)
	restored.Stop() // the isolation outlasts a restart
	restored = startOffsiteStore(t, offsiteConfig(restored.dir))
	restored.put("restarted", 100, nil)
	restored.awaitStatus("all messages to sites and targets")
	time.Sleep(3 * time.Second)
	if requests.Load() > 0 || messages.Load() > 0 {
		t.Errorf("the store has sent %d requests and %d messages before its confirmation, want none", requests.Load(), messages.Load())
	}
	restored.cairn("confirm", "--yes")
	other.awaitObject("later")
	wait.Until(t, restorePatience, "the held messages", func() bool { return messages.Load() > 0 })
}

func TestRevocationInARestoredStoreStopsTheSiteThatTheKeyHasUsed(t *testing.T) {
	t.Parallel()
	cloud, original, _ := startWithBackup(t)
	original.Stop()
	restored, _ := cloud.restoreAndStart()
	wantText(t, restored.cairn("user", "revoke", original.root.AccessKey, "--yes"), "site cloud, with its backup")
	restored.awaitStatus("Site cloud is stopped")
}

func TestTargetOfAlarmsIsToldBeforeItLosesThem(t *testing.T) {
	t.Parallel()
	_, s, _ := startWithBackup(t)
	messages := s.addTarget()
	for _, silence := range [][]string{{"alarms", "tell", "--yes"}, {"events", "target", "remove", "hooks", "--yes"}} {
		s.cairn("alarms", "tell", "hooks")
		before := messages.Load()
		if s.cairn(silence...); messages.Load() == before {
			t.Errorf("the target has got no message for %q", silence)
		}
	}
}

// editSystemRows replaces the pieces of a round's system group with ones in which edit has changed the values.
func editSystemRows(t *testing.T, archive *offsiterestore.Archive, m *repository.Manifest, edit func(key, value []byte) []byte) {
	system := m.Groups[len(m.Groups)-1].Pieces
	for i := range system {
		old, err := archive.Rows(t.Context(), system[i])
		testkit.Must(t, err)
		var edited []byte
		testkit.Must(t, offsiterestore.EachRow(old, func(key, value []byte) error {
			edited = metarpc.AppendRow(edited, key, edit(key, value))
			return nil
		}))
		system[i].ID = m.Name.Writer.NewFileID()
		testkit.Must(t, archive.PutPiece(t.Context(), system[i], edited))
	}
}

func TestRoundsHaveNoRootOrSiteSecretsAndEarlierOnesAreNotUsed(t *testing.T) {
	t.Parallel()
	cloud := newProvider(t)
	west, _ := startPair(t)
	cloud.backUp(west)
	archive, m := cloud.lastRound()
	if bytes.Contains(m.Secrets, []byte(west.root.SecretKey)) {
		t.Error("the round has the root credentials")
	}

	var secrets map[string]json.RawMessage
	testkit.Must(t, json.Unmarshal(m.Secrets, &secrets))
	secrets["root"] = json.RawMessage(`{"access_key":"` + west.root.AccessKey + `","secret_key":"` + west.root.SecretKey + `"}`)
	var err error
	m.Secrets, err = json.Marshal(secrets)
	testkit.Must(t, err)
	sites := 0
	editSystemRows(t, archive, m, func(key, value []byte) []byte {
		if !strings.Contains(string(key), "sites/") {
			return value
		}
		var row metapb.SysIdentity
		testkit.Must(t, row.UnmarshalVT(value))
		if sites++; !bytes.Contains(row.Value, []byte(`"sealed":null`)) {
			t.Errorf("the round has the secret of a site: %s", row.Value)
		}
		row.Value = bytes.Replace(row.Value, []byte(`"sealed":null`), []byte(`"sealed":"c2VjcmV0"`), 1)
		value, err := row.MarshalVT()
		testkit.Must(t, err)
		return value
	})
	if sites != 2 {
		t.Errorf("the round has %d sites, want 2", sites)
	}
	putNextRound(t, archive, m)

	restored, out := cloud.restoreAndStart()
	wantText(t, out, "new root credentials. To show them, run: cairn credentials --data-dir")
	wantNoAccess(t, restored.url, west.root)
	restored.cairn("confirm", "--yes")
	wantNoAccess(t, restored.url, west.root)
	restored.awaitStatus("secret key of site east", "secret key of site cloud")
}

func TestSessionOfTheOriginalsRootEndsWithTheRestore(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	send := func(s *offsiteStore, keys sigv4.Keys, r *s3client.Request) ([]byte, error) {
		endpoint, err := url.Parse(s.url)
		testkit.Must(t, err)
		_, body, err := s3client.New(endpoint, "us-east-1", keys, http.DefaultTransport.RoundTrip, time.Now).Do(t.Context(), r, 1<<20)
		return body, err
	}
	body, err := send(original, sigv4.Keys{AccessKey: original.root.AccessKey, SecretKey: original.root.SecretKey}, &s3client.Request{
		Method: http.MethodPost, Service: "sts", Body: []byte("Action=GetSessionToken&Version=2011-06-15"),
		Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}},
	})
	testkit.Must(t, err)
	var session struct {
		AccessKey string `xml:"GetSessionTokenResult>Credentials>AccessKeyId"`
		SecretKey string `xml:"GetSessionTokenResult>Credentials>SecretAccessKey"`
		Token     string `xml:"GetSessionTokenResult>Credentials>SessionToken"`
	}
	testkit.Must(t, xml.Unmarshal(body, &session))
	list := func(s *offsiteStore) error {
		keys := sigv4.Keys{AccessKey: session.AccessKey, SecretKey: session.SecretKey, Token: session.Token}
		_, err := send(s, keys, &s3client.Request{Method: http.MethodGet})
		return err
	}
	testkit.Must(t, list(original))
	cloud.backUp(original)
	restored, _ := cloud.restoreAndStart()
	restored.cairn("confirm", "--yes")
	if list(restored) == nil {
		t.Error("a session of the original's root credentials has access")
	}
}

func TestImportOfARestoredStoreContinuesWithItsKeyAndTheConfirmation(t *testing.T) {
	t.Parallel()
	cloud, old := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	original := startOffsiteStore(t, offsiteConfig(t.TempDir()))
	old.cairn("bucket", "create", "photos")
	old.put("monday", 100, nil)
	start := []string{
		"import", "start", "--no-users", "--endpoint", old.url, "--no-tls", "--access-key", old.root.AccessKey,
		"--secret-key-file", file(t, old.root.SecretKey),
	}
	original.cairn(start...)
	original.awaitObject("monday")
	cloud.backUp(original)
	original.Stop()
	old.put("tuesday", 100, nil)

	restored, out := cloud.restoreAndStart()
	wantText(t, out, "start the import again")
	restored.cairn("confirm", "--yes")
	restored.cairn(start...)
	restored.awaitObject("tuesday")
	restored.awaitStatus("cloud/acme-backup", "without the secret key")
}
