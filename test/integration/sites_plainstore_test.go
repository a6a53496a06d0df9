//go:build integration

package integration

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

// mirror is a site that replicates to a plain S3 store, and a client of that store.
type mirror struct {
	*place
	store    site.Site
	link     *site.Link
	patience time.Duration
}

// newMirror returns a client of a store. It registers nothing.
func newMirror(from *place, store site.Site) *mirror {
	store.Kind, store.Plaintext, store.Region = site.S3, true, "us-east-1"
	link, err := from.core().Sites.TemporaryLink(store)
	from.must(err)
	from.Cleanup(link.Close)
	return &mirror{place: from, store: store, link: link, patience: 5 * time.Minute}
}

// probe returns what the store rejects, and checks that the test leaves nothing in the bucket.
func (m *mirror) probe(bucket string) []string {
	m.Helper()
	rejects, err := s3dest.Probe(m.Context(), m.link, bucket)
	m.must(err)
	for _, query := range []string{"versions=", "uploads="} {
		if _, body := m.send(&site.Request{Method: http.MethodGet, Bucket: bucket, Query: query}); strings.Contains(body, "<Key>") {
			m.Fatalf("the probe has left something: %s", body)
		}
	}
	return rejects
}

func (m *mirror) register(rejects ...string) {
	m.Helper()
	m.store.Rejects = rejects
	m.must(m.core().Sites.Put(m.Context(), m.store, true))
}

func (m *mirror) has(feature string) bool { return !slices.Contains(m.store.Rejects, feature) }

func (m *mirror) rules() *metapb.ReplicationConfig { return everything(&place{name: m.store.Name}) }

func (m *mirror) try(r *site.Request) (http.Header, []byte, error) {
	r.Bucket = cmp.Or(r.Bucket, bucket)
	return m.link.Do(m.Context(), r, 100<<20)
}

func (m *mirror) send(r *site.Request) (http.Header, string) {
	m.Helper()
	header, body, err := m.try(r)
	if err != nil {
		m.Fatalf("%s %s?%s: got %v, want success", r.Method, r.Key, r.Query, err)
	}
	return header, string(body)
}

// wantCopy checks the data of a key at the store, and returns its headers.
func (m *mirror) wantCopy(key string, data []byte) http.Header {
	m.Helper()
	header, body := m.send(&site.Request{Method: http.MethodGet, Key: key})
	if !bytes.Equal([]byte(body), data) {
		m.Fatalf("%q has %d bytes %.20q, want %d bytes %.20q", key, len(body), body, len(data), data)
	}
	return header
}

func (m *mirror) wantNone(key string) {
	m.Helper()
	_, _, err := m.try(&site.Request{Method: http.MethodHead, Key: key})
	if e := (*site.Error)(nil); !errors.As(err, &e) || e.Status != http.StatusNotFound {
		m.Fatalf("%q should not exist: %v", key, err)
	}
}

// count returns how often a text occurs in a listing or another document of the store.
func (m *mirror) count(key, query, text string) int {
	m.Helper()
	_, body := m.send(&site.Request{Method: http.MethodGet, Key: key, Query: query})
	return strings.Count(body, text)
}

func (m *mirror) uploads() int { return m.count("", "uploads=", "<Upload>") }

// wantDifferences checks the report of a comparison: "KIND KEY" for each difference.
func (m *mirror) wantDifferences(want ...string) {
	m.Helper()
	report := m.verify(&place{name: m.store.Name})
	var got []string
	for _, d := range report.Differences {
		got = append(got, d.Kind+" "+d.Key)
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) || report.Equal != (len(want) == 0) {
		m.Fatalf("differences %q, want %q: %+v", got, want, report)
	}
}

// until waits for the status to meet a condition. It gives up sooner than a place does, because its time may be real.
func (m *mirror) until(what string, met func(status.Replication) bool) status.Replication {
	m.Helper()
	return m.within(m.patience, what, met)
}

func (m *mirror) drain() {
	m.Helper()
	m.until("drained", func(s status.Replication) bool { return s.Drained() && s.Error == "" })
}

// settle waits until every change has arrived or failed, and checks which keys have failed.
func (m *mirror) settle(failed ...string) status.Replication {
	m.Helper()
	s := m.until("settled", func(s status.Replication) bool { return s.Pending == 0 && !s.Walking && s.Error == "" })
	var got []string
	for _, f := range s.Failures {
		got = append(got, f.Key)
	}
	slices.Sort(got)
	if slices.Sort(failed); !slices.Equal(slices.Compact(got), failed) {
		m.Fatalf("failures %+v, want %q", s.Failures, failed)
	}
	return s
}

func (m *mirror) resync() {
	m.Helper()
	m.must(m.core().Replication.Resync(m.Context(), bucket, m.store.Name+"/"+bucket, false))
}

func with(a *metapb.Attributes) func(*objects.PutInput) {
	return func(in *objects.PutInput) { in.Attributes = a }
}

// exercise runs everything that any store must pass. The store is registered, and its bucket is empty.
func (m *mirror) exercise() {
	m.put("existing", []byte("older than the rule"))
	m.replicate(m.rules())
	m.exerciseObjects()
	m.exerciseDeletes()
	m.exerciseUnsupported()
	m.exerciseDifferences()
	if n := m.uploads(); n != 0 {
		m.Errorf("%d uploads are left", n)
	}
}

func (m *mirror) exerciseObjects() {
	odd := []string{"empty", "a b+c%2F&=?#ü<", "directory/", "deep/er/key"}
	for _, key := range odd {
		m.put(key, nil)
	}
	for i := range 5 {
		m.put("often", testkit.Content(uint64(i), 1000))
	}
	m.put("large", testkit.Content(1, 3<<20))
	m.putParts("parts", nil, testkit.Content(2, 5<<20), testkit.Content(3, 9))
	m.putParts("one part+", nil, testkit.Content(4, 9))
	m.put("full", []byte("x"), with(&metapb.Attributes{User: []*metapb.KV{{Name: "a", Value: strings.Repeat("v", 2000)}}}))
	id := m.put("headers", []byte("data"), with(&metapb.Attributes{
		ContentType: "text/x-test", StorageClass: "STANDARD_IA", Tags: []*metapb.KV{{Name: "a b", Value: "c+d=e/f"}},
		Headers: []*metapb.KV{{Name: "Cache-Control", Value: "max-age=1,  public"}, {Name: "Content-Encoding", Value: "br"}, {Name: "Expires", Value: "Tue, 01 Jan 2030 00:00:00 GMT"}},
		User:    []*metapb.KV{{Name: "colour", Value: "grün"}, {Name: "shape", Value: "round"}},
	}))
	m.settle()
	for _, key := range odd {
		m.wantCopy(key, nil)
	}
	m.wantCopy("existing", []byte("older than the rule"))
	m.wantCopy("often", testkit.Content(4, 1000))
	m.wantCopy("large", testkit.Content(1, 3<<20))
	m.wantCopy("one part+", testkit.Content(4, 9))
	m.wantCopy("full", []byte("x"))
	o, _ := m.get("parts", "")
	if got := m.wantCopy("parts", append(testkit.Content(2, 5<<20), testkit.Content(3, 9)...)).Get("ETag"); strings.Trim(got, `"`) != strings.Trim(o.ETag, `"`) {
		m.Errorf("ETag %s, want %s", got, o.ETag)
	}
	h := m.wantCopy("headers", []byte("data"))
	if got := fmt.Sprint(h["Content-Type"], h["Content-Encoding"], h["X-Amz-Meta-Shape"]); got != "[text/x-test] [br] [round]" ||
		!strings.HasPrefix(h.Get("X-Amz-Meta-Cairn-Version"), id) || (h.Get("X-Amz-Storage-Class") == "STANDARD_IA") != m.has("storage-class:STANDARD_IA") {
		m.Errorf("headers %v", h)
	}
	if m.count("headers", "tagging=", "<Key>a b</Key><Value>c+d=e/f</Value>") != 1 {
		m.Error("the tags have not arrived")
	}
	m.tag("headers", "", "changed")
	m.settle()
	if m.count("headers", "tagging=", "<Value>changed<") != 1 || m.count("", "versions=&prefix=headers", "<Version>") != 1 {
		m.Error("a change of tags must change the tags of the existing copy")
	}
	m.wantDifferences()
}

func (m *mirror) exerciseDeletes() {
	m.put("marked", []byte("1"))
	only := m.put("only", []byte("1"))
	m.put("undone", []byte("1"))
	second := m.put("undone", []byte("2"))
	m.settle()
	m.delete("marked", "")
	m.delete("only", only)
	m.delete("undone", second)
	m.settle()
	m.wantNone("marked")
	m.wantNone("only")
	m.wantCopy("undone", []byte("1"))
	m.wantDifferences()
	m.put("marked", []byte("2"))
	m.settle()
	m.wantCopy("marked", []byte("2"))
}

// exerciseUnsupported writes versions that some stores cannot have. They arrive as they are, or fail alone.
func (m *mirror) exerciseUnsupported() {
	m.put("twin/a", []byte("plain"))
	ids := map[string]string{
		"twin//a": m.put("twin//a", []byte("odd")),
		"secret":  m.put("secret", []byte("odd"), func(in *objects.PutInput) { in.Encryption = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3} }),
	}
	m.put("later", []byte("later"))
	var failed, missing []string
	for key, feature := range map[string]string{"twin//a": "path-like-keys", "secret": "encryption"} {
		if !m.has(feature) {
			failed, missing = append(failed, key), append(missing, "missing "+key)
		}
	}
	m.settle(failed...)
	m.wantCopy("later", []byte("later"))
	if !m.has("encryption") {
		m.wantNone("secret")
	} else if h := m.wantCopy("secret", []byte("odd")); h.Get("X-Amz-Server-Side-Encryption") != "AES256" {
		m.Errorf("not encrypted: %v", h)
	}
	m.wantDifferences(missing...)
	for key, id := range ids {
		m.delete(key, id)
	}
	m.drain()
	m.wantCopy("twin/a", []byte("plain"))
}

func (m *mirror) exerciseDifferences() {
	for _, key := range []string{"d/gone", "d/data", "d/type", "d/tags", "d/back", "d/moved", "d/same"} {
		m.put(key, []byte("right"), with(&metapb.Attributes{ContentType: "a/b", Tags: []*metapb.KV{{Name: "a", Value: "b"}}}))
	}
	m.delete("d/back", "")
	m.settle()
	overwrite := func(key, markOf, contentType, data string) {
		header := http.Header{"Content-Type": {contentType}, "X-Amz-Tagging": {"a=b"}}
		if markOf != "" {
			header["X-Amz-Meta-Cairn-Version"] = m.wantCopy(markOf, []byte("right"))["X-Amz-Meta-Cairn-Version"]
		}
		m.send(&site.Request{Method: http.MethodPut, Key: key, Header: header, Body: []byte(data)})
	}
	m.send(&site.Request{Method: http.MethodDelete, Key: "d/gone"})
	m.send(&site.Request{Method: http.MethodDelete, Key: "d/tags", Query: "tagging="})
	overwrite("d/data", "d/data", "a/b", "wrong")
	overwrite("d/type", "d/type", "c/d", "right")
	overwrite("d/moved", "d/same", "a/b", "other")
	overwrite("d/back", "", "a/b", "right")
	overwrite("d/ex tra+", "", "a/b", "theirs")
	m.wantDifferences("missing d/gone", "content d/data", "content d/type", "content d/moved", "properties d/tags", "not-deleted d/back", "extra d/ex tra+")
	m.resync()
	if _, body, _ := m.try(&site.Request{Method: http.MethodGet, Query: "versioning="}); !strings.Contains(string(body), "<Status>Enabled<") {
		m.settle("d/data", "d/moved") // nothing would keep the store's own data
		m.wantCopy("d/data", []byte("wrong"))
		m.must(m.core().Replication.AllowLoss(m.Context(), bucket, m.store.Name+"/"+bucket))
		m.resync()
		m.drain()
	}
	m.settle()
	m.wantDifferences("extra d/ex tra+")
	m.wantCopy("d/data", []byte("right"))
	m.wantCopy("d/ex tra+", []byte("theirs"))
	if n := m.count("", "versions=&prefix=d%2Fsame", "<Version>"); n != 1 {
		m.Errorf("%d versions of a key that was equal", n)
	}
	m.send(&site.Request{Method: http.MethodDelete, Key: "d/ex tra+"})
}

// exerciseLocks needs object lock in the store's bucket.
func (m *mirror) exerciseLocks() {
	s, ctx, ref := m.core().Objects, m.Context(), objects.VersionRef{Bucket: bucket, Key: "locked"}
	m.must(s.PutBucketLock(ctx, harness.Account, bucket, objects.LockConfig{}))
	until := time.Now().Add(time.Hour).Truncate(time.Second)
	want := func(mode string, until time.Time, hold bool) {
		m.Helper()
		m.settle()
		h, _ := m.send(&site.Request{Method: http.MethodHead, Key: "locked"})
		got, _ := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if h.Get("X-Amz-Object-Lock-Mode") != mode || !got.Equal(until) || (h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON") != hold {
			m.Fatalf("want %s until %s, hold %v: %v", mode, until, hold, h)
		}
	}
	m.put("locked", []byte("kept"), with(&metapb.Attributes{LockMode: "GOVERNANCE", LockUntilMs: until.UnixMilli() - 1, LegalHold: true}))
	want("GOVERNANCE", until, true)
	_, err := s.PutLegalHold(ctx, harness.Account, ref, false)
	m.must(err)
	for _, r := range []objects.Retention{{Mode: "GOVERNANCE", Until: until.Add(time.Hour)}, {Mode: "GOVERNANCE", Until: until}, {Mode: "COMPLIANCE", Until: until}} {
		_, err = s.PutRetention(ctx, harness.Account, ref, r, true)
		m.must(err)
		want(r.Mode, r.Until, false)
	}
	m.wantDifferences()
}
