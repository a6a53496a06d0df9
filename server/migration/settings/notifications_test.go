package settings_test

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/server/events"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const created = "s3:ObjectCreated:*"

// minioRule returns a notification rule as MinIO returns it.
func minioRule(target, prefix, suffix string, types ...string) string {
	return fmt.Sprintf("<QueueConfiguration><Id></Id><Filter><S3Key><FilterRule><Name>prefix</Name><Value>%s</Value></FilterRule>"+
		"<FilterRule><Name>suffix</Name><Value>%s</Value></FilterRule></S3Key></Filter><Event>%s</Event>"+
		"<Queue>arn:minio:sqs::%s:webhook</Queue></QueueConfiguration>", prefix, suffix, strings.Join(types, "</Event><Event>"), target)
}

func notifications(rules ...string) string {
	return "<NotificationConfiguration>" + strings.Join(rules, "") + "</NotificationConfiguration>"
}

// message contains the values of an event by path, such as .Records.s3.object.key.
type message map[string]string

func (m message) add(path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for name, member := range v {
			m.add(path+"."+name, member)
		}
	case []any:
		m.add(path, v[0])
	default:
		m[path] = fmt.Sprint(v)
	}
}

// webhook keeps the messages that it receives.
type webhook struct {
	url string
	mu  sync.Mutex
	got []message
}

func (b *bench) webhook() *webhook {
	h := &webhook{}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var doc any
		if json.NewDecoder(r.Body).Decode(&doc) != nil {
			return // a check of the connection
		}
		m := message{}
		m.add("", doc)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.got = append(h.got, m)
	}))
	b.Cleanup(server.Close)
	h.url = server.URL
	return h
}

// of returns the messages about a bucket, ordered by key. The bucket "" has the test events.
func (h *webhook) of(bucket string) []message {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(h.got), func(m message) bool { return m[".Records.s3.bucket.name"] != bucket })
	slices.SortStableFunc(all, func(a, b message) int { return strings.Compare(a[".Key"], b[".Key"]) })
	return all
}

// deliverToWebhook makes the target "hook" a webhook with MinIO's format.
func (b *bench) deliverToWebhook() *webhook {
	h := b.webhook()
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "webhook", MinioFormat: true, Settings: []*metapb.KV{{Name: "url", Value: h.url}}})
	b.must(b.core.Events.Start())
	b.Cleanup(b.core.Events.Stop)
	return h
}

func (b *bench) addTarget(t *metapb.SysTarget) {
	b.Helper()
	b.must(b.core.Events.AddTarget(b.Context(), t, nil, true))
}

func (b *bench) countEvents(bucket string) (n int) {
	b.must(b.core.Events.Tail(b.Context(), events.TailQuery{Bucket: bucket, From: "begin"}, func(*status.EventLine) error { n++; return nil }))
	return n
}

// delivered waits for all events of a bucket of cairn.
func (b *bench) delivered(h *webhook, bucket string) []message {
	n := b.countEvents(bucket)
	wait.Until(b, time.Minute, "all events at the webhook", func() bool { return len(h.of(bucket)) >= n })
	return h.of(bucket)
}

func values(messages []message, path string) (all []string) {
	for _, m := range messages {
		all = append(all, m[path])
	}
	return all
}

// compatible returns a link to cairn with --compat minio, on which root has the key of the old store.
func (b *bench) compatible() *site.Link {
	finder := credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: b.cfg.Account, AccessKey: oldRoot, SecretKey: oldSecret}}})
	h, err := s3api.New(s3api.Config{Accounts: finder.Account, Destinations: b.core.Events, Expiry: b.core.Expiry, MinIO: &s3api.MinIO{Ready: b.core.Ready}}, b.core.Objects)
	b.must(err)
	server := httptest.NewServer(h)
	b.Cleanup(server.Close)
	return b.link(server.URL, oldRoot)
}

func sendWithMD5(l *site.Link, request, body string, header ...string) (text string, status int) {
	sum := md5.Sum([]byte(body))
	return send(l, request, body, append(header, "Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))...)
}

// succeeds makes a request that must succeed, and returns the response.
func (b *bench) succeeds(l *site.Link, request, body string, header ...string) string {
	b.Helper()
	text, status := sendWithMD5(l, request, body, header...)
	if status != 200 {
		b.Fatalf("%s %s: got %s, want success", request, body, text)
	}
	return text
}

// importRules imports a bucket of a MinIO with these rules, and returns the item for them.
func (b *bench) importRules(bucket string, rules ...string) ([]settings.Item, error) {
	items, err := b.Bucket(b.Context(), b.old("MinIO", map[string]string{"/" + bucket + "?notification": notifications(rules...)}).Link, bucket, true)
	return slices.DeleteFunc(items, func(it settings.Item) bool { return it.Kind != "notifications" }), err
}

func TestImportedAndSentFiltersKeepMinIOsMeaning(t *testing.T) {
	tier.CI(t)
	b := newBench(t)
	hook, own, plain := b.deliverToWebhook(), b.compatible(), b.link(b.endpoint, ownRoot)
	for i, c := range []struct{ prefix, suffix, selected, other string }{
		{"", ".jpg", "a.jpg", "a.txt"},
		{"", "*.jpg", "a.jpg", "a.txt"},
		{"users/*/in/", "", "users/ann/in/a", "users/ann/out/a"},
		{"c++/", "", "c++/a", "c  /a"},
		{"a%3D", "%", "a%3D5%", "a=5%"},
	} {
		rule, imported, sent := minioRule("hook", c.prefix, c.suffix, created), fmt.Sprint("imported", i), fmt.Sprint("sent", i)
		for range 2 {
			b.lists("notifications " + imported + ": imported")(b.importRules(imported, rule))
		}
		// A client can send the imported rules back, even without --compat minio.
		b.succeeds(plain, "PUT "+imported+"?notification=", b.succeeds(plain, "GET "+imported+"?notification=", ""))
		b.succeeds(own, "PUT "+sent, "")
		b.succeeds(own, "PUT "+sent+"?notification=", notifications(rule))
		for _, bucket := range []string{imported, sent} {
			b.succeeds(own, "PUT "+bucket+"/"+c.selected, "x")
			b.succeeds(own, "PUT "+bucket+"/"+c.other, "x")
			if got := values(b.delivered(hook, bucket), ".Key"); !slices.Equal(got, []string{bucket + "/" + c.selected}) {
				t.Errorf("prefix %q and suffix %q select %q, want only %s", c.prefix, c.suffix, got, c.selected)
			}
		}
	}
	b.gets(ownRoot, "GET sent1?notification=", 200, "<Name>suffix</Name><Value>*.jpg</Value>")
	if got := hook.of(""); len(got) > 0 {
		t.Errorf("got %v, want no test events in MinIO's format", got)
	}
}

// changeObject uploads an object to a bucket with object lock, and changes it in several ways.
func (b *bench) changeObject(l *site.Link, bucket string) {
	object := bucket + "/new/a b.jpg"
	b.succeeds(l, "PUT "+object, "x", "Content-Type", "image/jpeg", "X-Amz-Meta-Album", "7", "Cache-Control", "no-store")
	b.succeeds(l, "PUT "+bucket+"/other", "", "X-Amz-Copy-Source", bucket+"/new/a%20b.jpg")
	b.succeeds(l, "PUT "+object+"?tagging=", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
	b.succeeds(l, "DELETE "+object+"?tagging=", "")
	b.succeeds(l, "PUT "+object+"?legal-hold=", "<LegalHold><Status>ON</Status></LegalHold>")
	b.succeeds(l, "PUT "+object+"?retention=", "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>")
	b.succeeds(l, "DELETE "+object, "")
}

func TestImportedRuleSendsMinIOsEventsAndFields(t *testing.T) {
	b := newBench(t)
	hook, own := b.deliverToWebhook(), b.compatible()
	b.succeeds(own, "PUT photos", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	b.lists("notifications photos: changed: no events of the type s3:ObjectAccessed:*")(
		b.importRules("photos", minioRule("hook", "", "", created, "s3:ObjectRemoved:*", "s3:ObjectAccessed:*"), minioRule("hook", "new/", "", created)))
	b.changeObject(own, "photos")
	got := b.delivered(hook, "photos")
	want := strings.Fields(`s3:ObjectCreated:Put s3:ObjectCreated:PutTagging s3:ObjectCreated:DeleteTagging s3:ObjectCreated:PutLegalHold
		s3:ObjectCreated:PutRetention s3:ObjectRemoved:DeleteMarkerCreated s3:ObjectCreated:Copy`)
	if names := values(got, ".EventName"); !slices.Equal(names, want) {
		t.Fatalf("got the events %v, want %v", names, want)
	}
	for path, want := range map[string]string{
		".Key": "photos/new/a b.jpg", ".Records.eventName": "s3:ObjectCreated:Put", ".Records.eventSource": "minio:s3",
		".Records.userIdentity.principalId": oldRoot, ".Records.s3.object.key": "new%2Fa+b.jpg", ".Records.s3.object.size": "1",
		".Records.s3.object.contentType": "image/jpeg", ".Records.s3.object.userMetadata.X-Amz-Meta-Album": "7",
	} {
		if got[0][path] != want {
			t.Errorf("%s is %q, want %q", path, got[0][path], want)
		}
	}
}

func TestImportReportsRulesThatWorkDifferently(t *testing.T) {
	b := newBench(t)
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log", MinioFormat: true})
	b.addTarget(&metapb.SysTarget{Name: "plain", Kind: "log"})
	b.addTarget(&metapb.SysTarget{Name: "cloud", Kind: "log", CloudEvents: true})
	rule := minioRule("hook", "", "", created)
	for i, c := range []struct{ rules, want string }{
		{minioRule("plain", "", "", created), "changed: does not send MinIO's message format"},
		{minioRule("cloud", "", "", created), "changed: does not send MinIO's message format"},
		{strings.Replace(rule, "minio:sqs::hook:webhook", "aws-cn:sqs:cn-north-1:1:hook", 1), "changed: does not send S3's message format"},
		{strings.Replace(rule, "webhook", "redis", 1), "changed: format that MinIO uses for redis"},
		{rule + minioRule("plain", "", "*.jpg", created), "changed: plain:webhook is left out: Configurations overlap"},
		{minioRule("hook", "", "", "s3:ObjectRemoved:*"), "changed: NoOP"},
		{minioRule("hook", "", "", "s3:Scanner:BigPrefix"), "skipped: s3:Scanner:BigPrefix"},
	} {
		bucket := fmt.Sprint("bucket", i)
		b.lists("notifications " + bucket + ": " + c.want)(b.importRules(bucket, c.rules))
	}
	both := &metapb.SysTarget{Name: "both", Kind: "log", MinioFormat: true, CloudEvents: true}
	if err := b.core.Events.AddTarget(t.Context(), both, nil, false); !errs.Is(err, errs.InvalidArgument) {
		t.Errorf("a target with two formats: got %v, want InvalidArgument", err)
	}
}

func TestRulesOfFormat4KeepTheirMeaningUntilTheyAreReplaced(t *testing.T) {
	tier.CI(t)
	b := newBench(t)
	own := b.compatible()
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log"})
	plain := notifications(minioRule("hook", "a", "", created))
	b.succeeds(own, "PUT photos", "")
	// Before format 5, a rule with MinIO's ARN was stored like one with S3's.
	b.succeeds(own, "PUT photos?notification=", strings.Replace(plain, "arn:minio:sqs::hook:webhook", "arn:aws:sqs::minio-webhook:hook", 1))
	shown := b.succeeds(own, "GET photos?notification=", "")
	for _, want := range []int{1, 2} { // only MinIO's meaning includes tags
		b.succeeds(own, "PUT photos?notification=", shown)
		n := b.countEvents("photos")
		b.succeeds(own, "PUT photos/a.jpg", "x")
		b.succeeds(own, "DELETE photos/a.jpg?tagging=", "")
		if got := b.countEvents("photos") - n; got != want {
			t.Errorf("got %d events, want %d", got, want)
		}
		b.succeeds(own, "PUT photos?notification=", notifications())
	}
}

func TestEarlierFiltersSurviveARoundTripAndChangeWithMinIOsARN(t *testing.T) {
	b := newBench(t)
	own := b.compatible()
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log"})
	b.succeeds(own, "PUT photos", "")
	for _, c := range []struct {
		prefix, suffix, key string
		inS3, atMinIO       int // events
	}{{"", "*.jpg", "a.jpg", 0, 1}, {"year%3D1/", "", "year=1/a", 1, 0}, {"a+", "", "a b", 1, 0}, {"ab", "bc", "abc", 1, 0}} {
		put := func(doc string, want int) {
			b.succeeds(own, "PUT photos?notification=", doc)
			n := b.countEvents("photos")
			b.succeeds(own, "PUT photos/"+c.key, "x")
			if got := b.countEvents("photos") - n; got != want {
				t.Errorf("%s: %s has caused %d events, want %d", doc, c.key, got, want)
			}
		}
		const stored, minio = "arn:aws:sqs::minio-webhook:hook", "arn:minio:sqs::hook:webhook" // as 0.4.0 has stored it
		put(strings.Replace(notifications(minioRule("hook", c.prefix, c.suffix, created)), minio, stored, 1), c.inS3)
		shown := b.succeeds(own, "GET photos?notification=", "")
		put(shown, c.inS3)
		if c.atMinIO < c.inS3 { // it must be deleted first
			put(notifications(), 0)
		}
		put(strings.Replace(shown, stored, minio, 1), c.atMinIO)
		put(b.succeeds(own, "GET photos?notification=", ""), c.atMinIO)
	}
}

func TestRepeatingEarlierRulesLosesNoEvents(t *testing.T) {
	tier.CI(t)
	b := newBench(t)
	own := b.compatible()
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log"})
	b.addTarget(&metapb.SysTarget{Name: "two", Kind: "log"})
	b.succeeds(own, "PUT photos", "")
	const put, get, stored = "PUT photos?notification=", "GET photos?notification=", "arn:aws:sqs::minio-webhook:hook"
	asStored := strings.NewReplacer("arn:minio:sqs::hook:webhook", stored, "arn:minio:sqs::two:webhook", "arn:aws:sqs::1:two").Replace
	for _, filter := range [][2]string{{"y+b", ""}, {"", "%3D"}, {"ab", "bc"}, {"y%3D1/", ""}} {
		doc := notifications(minioRule("hook", filter[0], filter[1], created))
		b.succeeds(own, put, asStored(doc))
		before := b.succeeds(own, get, "")
		if text, status := send(own, put, doc); status != 400 || !strings.Contains(text, stored) || b.succeeds(own, get, "") != before {
			t.Errorf("%q: got %d %s, want 400 with S3's ARN, and no change", filter, status, text)
		}
	}
	edited := strings.Replace(minioRule("hook", "y%3D1/", ".jpg", created), "sqs::", "sqs:us-east-1:", 1)
	if text, status := send(own, put, notifications(edited)); status != 400 {
		t.Errorf("got %d %s for the encoded prefix with a suffix and a region, want 400", status, text)
	}
	b.succeeds(own, put, notifications(minioRule("hook", "y=1/", "", created)))

	b.succeeds(own, put,
		asStored(notifications(minioRule("hook", "a", "", "s3:ObjectRemoved:*"), minioRule("two", "", "", "s3:LifecycleExpiration:*"))))
	shown := b.succeeds(own, get, "")
	b.succeeds(own, put, shown)
	if got := b.succeeds(own, get, ""); got != shown || !strings.Contains(got, "arn:minio:") {
		t.Errorf("got %s after a round trip, want %s with MinIO's ARN", got, shown)
	}
}

func TestImportOfAnEarlierReleaseReportsDifferencesAndOnlyRealChanges(t *testing.T) {
	tier.CI(t)
	b := newBench(t)
	own := b.compatible()
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log"})
	star, reads := minioRule("hook", "", "*.jpg", created), minioRule("hook", "", "", created, "s3:ObjectAccessed:*")
	arn := "arn:aws:sqs:us-east-1:" + policy.AccountNumber(b.cfg.Account) + ":hook"
	b.succeeds(own, "PUT reads", "")
	b.succeeds(own, "PUT star", "")
	b.succeeds(own, "PUT star?notification=", notifications(strings.Replace(star, "arn:minio:sqs::hook:webhook", arn, 1)))
	sum := sha256.Sum256([]byte("<QueueConfiguration><Event>" + created + "</><Filter><S3Key><FilterRule><Name>prefix</></>" +
		"<FilterRule><Name>suffix</><Value>*.jpg</></></></><Queue>" + arn + "</></>"))
	// As 0.4.0 records them.
	imported := settings.Item{Kind: "notifications", Name: "star", Outcome: settings.Imported, State: fmt.Sprintf("%x", sum[:12])}
	skipped := settings.Item{Kind: "notifications", Name: "reads", Outcome: settings.Skipped}
	for _, c := range []struct {
		was         settings.Item
		rules, want string
		advisory    bool
	}{
		{imported, star, "S3's meaning", true},
		{imported, star + reads, "S3's meaning", true},
		{skipped, reads, "left out", false},
		{imported, minioRule("hook", "", "*.png", created), "changed in the old store", false},
	} {
		old := b.old("MinIO", map[string]string{"/" + c.was.Name + "?notification": notifications(c.rules)})
		got, err := b.BucketChanges(t.Context(), old.Link, c.was.Name, []settings.Item{c.was})
		if err != nil || len(got) != 1 || got[0].Advisory != c.advisory || !strings.Contains(got[0].Why, c.want) {
			t.Errorf("%s: got %+v (%v), want one note with %q, advisory: %t", c.rules, got, err, c.want, c.advisory)
		}
	}
}
