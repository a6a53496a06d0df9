package s3api

import (
	"context"
	"fmt"
	"html"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// fakeSites implements RemoteSites. The sites belong to Alice.
type fakeSites struct {
	mu      sync.Mutex
	names   []string
	err     error // of CheckRules
	checked int
}

func (s *fakeSites) Names(context.Context) ([]string, error) { return s.names, nil }
func (s *fakeSites) Owner() string                           { return alice().ID }
func (s *fakeSites) Format() topology.Format                 { return topology.FormatNewest }
func (s *fakeSites) CheckRules(context.Context, string, *metapb.ReplicationConfig) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked++
	return s.err
}

const (
	toEast     = `<Destination><Bucket>arn:aws:s3:east::copy</Bucket></Destination>`
	noMarkers  = `<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>`
	oneTag     = `<Tag><Key>k</Key><Value>v</Value></Tag>`
	deletesOn  = `<DeleteReplication><Status>Enabled</Status></DeleteReplication>`
	deletesOff = `<DeleteReplication><Status>Disabled</Status></DeleteReplication>`

	// fullReplication has every element of the model except the Prefix of a rule, in the order of responses.
	fullReplication = `<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><ID>a</ID><Priority>2</Priority><Filter><And><Prefix>p/&amp;</Prefix>` + oneTag + `</And></Filter><Status>Enabled</Status>` +
		`<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects><ReplicaModifications><Status>Disabled</Status></ReplicaModifications></SourceSelectionCriteria>` +
		`<ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication><Destination><Bucket>arn:aws:s3:::copy</Bucket><Account>123456789012</Account><StorageClass>GLACIER</StorageClass>` +
		`<AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation><EncryptionConfiguration><ReplicaKmsKeyID>alias/k</ReplicaKmsKeyID></EncryptionConfiguration>` +
		`<ReplicationTime><Status>Enabled</Status><Time><Minutes>15</Minutes></Time></ReplicationTime><Metrics><Status>Enabled</Status><EventThreshold><Minutes>3</Minutes></EventThreshold></Metrics></Destination>` +
		noMarkers + `</Rule><Rule><ID>b</ID><Priority>0</Priority><Filter>` + oneTag + `</Filter><Status>Disabled</Status>` + toEast + noMarkers + `</Rule></ReplicationConfiguration>`
)

func replicationOf(rules ...string) string {
	return `<ReplicationConfiguration><Role>r</Role>` + strings.Join(rules, "") + `</ReplicationConfiguration>`
}

// numbered returns a rule with the ID and the priority n, and these elements after its status.
func numbered(n int, filter, rest string) string {
	return fmt.Sprintf(`<Rule><ID>%d</ID><Priority>%d</Priority><Filter>%s</Filter><Status>Enabled</Status>%s</Rule>`, n, n, filter, rest)
}

// toBucket returns a rule that is valid unless its ARN or the elements after it are not.
func toBucket(n int, arn, more string) string {
	return numbered(n, "", `<Destination><Bucket>`+arn+`</Bucket>`+more+`</Destination>`+noMarkers)
}

func firstVersion(id, prefix, rest string) string {
	return `<Rule><ID>` + id + `</ID><Prefix>` + prefix + `</Prefix><Status>Enabled</Status>` + toEast + rest + `</Rule>`
}

// newReplicating returns a harness with a versioned bucket, and its sites.
func newReplicating(t *testing.T) (*harness, *fakeSites) {
	h := newHarness(t)
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Bucket-Object-Lock-Enabled", "true"), 200, "")
	return h, h.handler.cfg.RemoteSites.(*fakeSites)
}

func (h *harness) putReplication(doc string) answer {
	return h.do("PUT", "/bucket?replication", []byte(doc))
}

func (h *harness) storedReplication() *metapb.ReplicationConfig {
	h.fake.mu.Lock()
	defer h.fake.mu.Unlock()
	return h.fake.buckets["bucket"].Replication
}

// A configuration is returned exactly as it was put, and stored with its meaning.
func TestReplicationConfigurationIsReturnedAsPut(t *testing.T) {
	h, _ := newReplicating(t)
	h.want(h.do("GET", "/bucket?replication", nil), 404, "ReplicationConfigurationNotFoundError")
	for _, doc := range []string{
		replicationOf(numbered(1, "", toEast+noMarkers+deletesOff), numbered(0, "<Prefix></Prefix>", toEast+noMarkers), numbered(7, "<And>"+oneTag+"</And>", toEast+noMarkers)),
		replicationOf(toBucket(2, "arn:aws-cn:s3:::copy", "<Metrics><Status>Enabled</Status></Metrics>")),
		replicationOf(firstVersion("x", "a/", ""), firstVersion("y", "b/", deletesOn)),
		fullReplication,
	} {
		h.want(h.putReplication(doc), 200, "")
		_, got, _ := strings.Cut(h.want(h.do("GET", "/bucket?replication", nil), 200, "").body, "<Role>")
		if _, want, _ := strings.Cut(doc, "<Role>"); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
		if r := h.storedReplication().Rules[0]; r.Filter.InRule != r.GetDeleteMarkers() {
			t.Errorf("of these rules, only those of the first version replicate delete markers: %v", r)
		}
	}
	yes, no := true, false
	want := &metapb.ReplicationRule{
		Id: "a", Priority: 2, Filter: &metapb.LifecycleFilter{Prefix: "p/&", HasPrefix: true, InAnd: true, Tags: []*metapb.KV{{Name: "k", Value: "v"}}},
		Site: "east", Bucket: "copy", Arn: "arn:aws:s3:::copy", Account: "123456789012", StorageClass: "GLACIER", OwnerOverride: true, KmsKey: "alias/k",
		DeleteMarkers: &no, Existing: &yes, KmsObjects: &yes, ReplicaChanges: &no, Metrics: &yes, TimeControl: &yes, MetricsMinutes: 3, TimeMinutes: 15,
	}
	if got := h.storedReplication().Rules; !proto.Equal(got[0], want) || !got[1].Disabled {
		t.Errorf("stored %v", got)
	}
	for range 2 {
		h.want(h.do("DELETE", "/bucket?replication", nil), 204, "")
		h.want(h.do("GET", "/bucket?replication", nil), 404, "ReplicationConfigurationNotFoundError")
	}
}

// An invalid configuration changes nothing, and causes no request to another site.
func TestInvalidReplicationChangesNothing(t *testing.T) {
	h, sites := newReplicating(t)
	h.want(h.putReplication(fullReplication), 200, "")
	before := h.storedReplication()
	many := func(n int, bucket func(int) string) (rules string) {
		for i := range n {
			rules += toBucket(i, "arn:aws:s3:east::"+bucket(i), "")
		}
		return rules
	}
	own := func(i int) string { return fmt.Sprint("copy-", i) }
	const arn, on = "arn:aws:s3:east::copy", "<Status>Enabled</Status>"
	for _, c := range []struct{ rules, code, says string }{
		{"", "MalformedXML", ""},
		{numbered(1, "", noMarkers), "MalformedXML", ""},
		{numbered(1, "", "<Prefix/>"+toEast+noMarkers), "MalformedXML", ""},
		{numbered(1, "<Prefix/>"+oneTag, toEast+noMarkers), "MalformedXML", ""},
		{numbered(1, "<ObjectSizeLessThan>5</ObjectSizeLessThan>", toEast+noMarkers), "MalformedXML", ""},
		{toBucket(1, arn, "<StorageClass>TAPE</StorageClass>"), "MalformedXML", ""},
		{toBucket(1, arn, "<ReplicationTime>"+on+"</ReplicationTime>"), "MalformedXML", ""},
		{numbered(1, "", toEast), "InvalidRequest", "DeleteMarkerReplication must be specified"},
		{"<Rule><Filter/>" + on + toEast + noMarkers + "</Rule>", "InvalidRequest", "Priority must be specified"},
		{numbered(-1, "", toEast+noMarkers), "InvalidRequest", "negative"},
		{numbered(1, oneTag, toEast+"<DeleteMarkerReplication>"+on+"</DeleteMarkerReplication>"), "InvalidRequest", "Delete marker replication is not supported"},
		{numbered(1, oneTag, toEast+noMarkers+deletesOn), "InvalidRequest", "DeleteReplication is not supported"},
		{numbered(1, "<And>"+oneTag+oneTag+"</And>", toEast+noMarkers), "InvalidRequest", "Duplicate Tag Keys"},
		{numbered(1, "<Prefix>"+strings.Repeat("p", 1025)+"</Prefix>", toEast+noMarkers), "InvalidRequest", "size of a prefix"},
		{toBucket(1, arn, "") + toBucket(1, arn, ""), "InvalidArgument", "Rule Id must be unique"},
		{toBucket(1, arn, "") + strings.Replace(toBucket(1, arn, ""), "<ID>1</ID>", "", 1), "InvalidRequest", "duplicate priority 1"},
		{firstVersion(strings.Repeat("i", 256), "", ""), "InvalidArgument", "ID length"},
		{firstVersion("x", "a/", noMarkers), "InvalidRequest", "Add a Filter"},
		{firstVersion("x", "a/", "<Priority>1</Priority>"), "InvalidRequest", "Add a Filter"},
		{firstVersion("x", "a/", "") + firstVersion("y", "a/b", ""), "InvalidRequest", "overlapping prefixes"},
		{firstVersion("x", "a/", "") + toBucket(1, arn, ""), "InvalidRequest", "all rules or no rules"},
		{toBucket(1, "copy", ""), "InvalidArgument", "Invalid ARN"},
		{toBucket(1, "arn:aws:sqs:east::copy", ""), "InvalidArgument", "Invalid ARN"},
		{toBucket(1, "arn:aws:s3:e/t::copy", ""), "InvalidArgument", "Invalid ARN"},
		{toBucket(1, arn+"/key", ""), "InvalidArgument", "Invalid ARN"},
		{toBucket(1, arn, "<AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation>"), "InvalidRequest", "Account must be specified"},
		{toBucket(1, arn, "<EncryptionConfiguration><ReplicaKmsKeyID>k</ReplicaKmsKeyID></EncryptionConfiguration>"), "InvalidRequest", "SseKmsEncryptedObjects must be specified"},
		{numbered(1, "", toEast+noMarkers+"<SourceSelectionCriteria><SseKmsEncryptedObjects>"+on+"</SseKmsEncryptedObjects></SourceSelectionCriteria>"), "InvalidArgument", "ReplicaKmsKeyID must be specified"},
		{toBucket(1, arn, "<ReplicationTime>"+on+"<Time><Minutes>15</Minutes></Time></ReplicationTime>"), "InvalidRequest", "Metrics must be enabled"},
		{toBucket(1, arn, "<Metrics>"+on+"<EventThreshold><Minutes>0</Minutes></EventThreshold></Metrics>"), "InvalidArgument", "Minutes must be between"},
		{many(replication.DestinationsMax+1, own), "InvalidRequest", "number of destination buckets"},
		{many(s3xml.ReplicationRulesMax+1, func(int) string { return "copy" }), "InvalidRequest", "number of replication rules"},
	} {
		if a := h.putReplication(replicationOf(c.rules)); a.StatusCode != 400 || a.code() != c.code || !strings.Contains(html.UnescapeString(a.body), c.says) {
			t.Errorf("%.300s: %d %s, want %s: %s", c.rules, a.StatusCode, a.body, c.code, c.says)
		}
	}
	if h.storedReplication() != before || sites.checked != 1 {
		t.Errorf("%d checks; stored %v", sites.checked, h.storedReplication())
	}
	h.want(h.putReplication(replicationOf(many(replication.DestinationsMax, own))), 200, "")
}

func TestReplicationNeedsVersioningAndADestination(t *testing.T) {
	h, sites := newReplicating(t)
	h.bucket("plain")
	if a := h.want(h.do("PUT", "/plain?replication", []byte(fullReplication)), 400, "InvalidRequest"); !strings.Contains(a.body, "Versioning must be") || sites.checked != 0 {
		t.Errorf("%d checks: %s", sites.checked, a.body)
	}
	sites.err = errs.New(errs.InvalidArgument, "replication", "bucket", "destination east/copy: no such bucket")
	if a := h.want(h.putReplication(fullReplication), 400, "InvalidRequest"); !strings.Contains(a.body, "east/copy: no such bucket") || h.storedReplication() != nil {
		t.Errorf("stored %v: %s", h.storedReplication(), a.body)
	}
}

// TestReplicationWithoutSiteInARNNeedsAnUnambiguousSite checks what AWS's own form of an ARN means.
func TestReplicationWithoutSiteInARNNeedsAnUnambiguousSite(t *testing.T) {
	h, sites := newReplicating(t)
	first, second := replicationOf(toBucket(1, "arn:aws:s3:::copy", "")), replicationOf(toBucket(1, "arn:aws:s3:::other", ""))
	sites.names = nil
	if a := h.want(h.putReplication(first), 400, "InvalidRequest"); !strings.Contains(a.body, "cairn site add") {
		t.Errorf("got %s, want a message that recommends cairn site add", a.body)
	}
	for _, sites.names = range [][]string{{"west"}, {"east", "west"}} {
		h.want(h.putReplication(first), 200, "")
		if site := h.storedReplication().Rules[0].Site; site != "west" {
			t.Errorf("with the sites %v, the rule's site is %q", sites.names, site)
		}
	}
	if a := h.want(h.putReplication(second), 400, "InvalidRequest"); !strings.Contains(a.body, "arn:aws:s3:SITE::other") {
		t.Errorf("got %s, want a message that shows the ARN with a site", a.body)
	}
}

// TestVersionDeletesAreKept checks that a client that does not know DeleteReplication does not change it.
func TestVersionDeletesAreKept(t *testing.T) {
	h, _ := newReplicating(t)
	put := func(rule string, want bool) {
		t.Helper()
		h.want(h.putReplication(replicationOf(rule)), 200, "")
		if got := h.storedReplication().Rules[0].GetVersionDeletes(); got != want {
			t.Errorf("%s: deletes of versions: %v", rule, got)
		}
	}
	put(numbered(1, "", toEast+noMarkers+deletesOn), true)
	put(numbered(1, "<Prefix>p</Prefix>", toEast+noMarkers), true)
	h.want(h.putReplication(replicationOf(numbered(1, oneTag, toEast+noMarkers))), 400, "InvalidRequest")
	put(numbered(1, "", toEast+noMarkers+deletesOff), false)
	put(numbered(1, "", toEast+noMarkers+deletesOn), true)
	put(numbered(2, "", toEast+noMarkers), false)
}

// TestSitesBelongToOneAccount checks that other accounts cannot send data to a site, or cause requests to it.
func TestSitesBelongToOneAccount(t *testing.T) {
	h, sites := newReplicating(t)
	h.key, h.secret = "BOB", "bob-secret"
	h.want(h.putReplication(fullReplication), 403, "AccessDenied")
	h.want(h.do("PUT", "/bobs", nil, "X-Amz-Bucket-Object-Lock-Enabled", "true"), 200, "")
	if a := h.want(h.do("PUT", "/bobs?replication", []byte(fullReplication)), 403, "AccessDenied"); !strings.Contains(a.body, "cairn:UseSite") || sites.checked != 0 {
		t.Errorf("%d checks: %s", sites.checked, a.body)
	}
}

func TestReplicationStatusHeaderIsReturned(t *testing.T) {
	h := newHarness(t)
	for status, want := range map[metapb.ReplicationStatus]string{0: "", 1: "COMPLETED", 2: "PENDING", 3: "FAILED", 4: "REPLICA"} {
		q := &request{h: h.handler, r: httptest.NewRequest("HEAD", "/bucket/k", nil)}
		if _, err := q.objectHeaders(&objects.Object{Replication: status}, &objects.GetInput{}); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, header := range q.headers {
			if header.name == "x-amz-replication-status" {
				got = header.value
			}
		}
		if got != want {
			t.Errorf("status %d: %q, want %q", status, got, want)
		}
	}
}

// FuzzReplicationConfig checks that a document is rejected as the client's fault, or means the same after a round trip.
func FuzzReplicationConfig(f *testing.F) {
	f.Add(fullReplication)
	f.Add(replicationOf(firstVersion("", "a/", deletesOn), `<Rule><Prefix>b</Prefix><Status>Disabled</Status>`+toEast+`</Rule>`))
	f.Add(replicationOf(`<Rule><Status>Enabled</Status>` + toEast + `<SourceSelectionCriteria/></Rule>`))
	f.Fuzz(func(t *testing.T, doc string) {
		cfg, err := replicationConfig([]byte(doc))
		if err != nil {
			if s3err.From(err).Code.Status() != 400 {
				t.Fatal(err)
			}
			return
		}
		var w s3xml.Writer
		w.Start("ReplicationConfiguration", true)
		writeReplication(&w, cfg)
		w.Close("ReplicationConfiguration")
		if again, err := replicationConfig(w.B); err != nil || !proto.Equal(again, cfg) {
			t.Fatalf("%v\nbecame %s\n%v: %v", cfg, w.B, again, err)
		}
	})
}
