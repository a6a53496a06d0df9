//go:build integration

package integration

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

// wantRejects returns what the probe must find at a provider, apart from onlyRejected.
func wantRejects(p provider.Profile) string {
	return map[string]string{
		provider.Cloudflare().Name: "sha256-checksums tags",
		provider.Backblaze().Name:  "tags conditional-put conditional-multipart conditional-delete without-header:Cache-Control",
		provider.Google().Name: "conditional-put conditional-multipart conditional-delete " +
			"without-header:Cache-Control header:Expires without-header:Expires",
		provider.Ceph().Name: "unlisted-parts",
	}[p.Name]
}

// mock serves a store as a provider, and counts the data that arrives.
type mock struct {
	*provider.Server
	store *place

	mu   sync.Mutex
	puts map[string]int // by key
}

func newMock(store *place, p provider.Profile) *mock {
	keys := sigv4.Keys{AccessKey: "replicator", SecretKey: store.secret}
	m := &mock{Server: provider.New(p, keys), store: store, puts: map[string]int{}}
	store.intercept(m.intercept)
	return m
}

func (m *mock) intercept(w http.ResponseWriter, r *http.Request) bool {
	if _, passed := w.(*httptest.ResponseRecorder); !passed {
		m.Serve(w, r, m.store)
		return true
	}
	if r.Method == http.MethodPut && (r.URL.RawQuery == "" || r.ContentLength > 1<<20) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.puts[strings.TrimPrefix(r.URL.Path, "/"+bucket+"/")]++
	}
	return false
}

// refuse gives a response to the requests that match.
func (m *mock) refuse(with provider.Refusal, matches func(*http.Request) bool) {
	m.SetFault(func(r *http.Request) *provider.Refusal {
		if matches(r) {
			return &with
		}
		return nil
	})
}

func internalError() provider.Refusal {
	return provider.Refusal{Status: http.StatusInternalServerError, Code: "InternalError"}
}

func (m *mock) sent() map[string]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.puts)
}

// failing makes the requests fail whose query contains a text, until the result is called.
func (m *mock) failing(method, query string) (stop func()) {
	m.refuse(internalError(), func(r *http.Request) bool {
		fails := r.Method == method && strings.Contains(r.URL.RawQuery, query)
		if fails {
			time.Sleep(5 * time.Second) // other parts arrive meanwhile
		}
		return fails
	})
	return func() { m.SetFault(nil) }
}

// profileWorld runs a test with a registered store that has a profile.
func profileWorld(t *testing.T, p provider.Profile, test func(*mirror, *mock)) {
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		store := newMock(w.west, p)
		rejects, err := s3dest.Probe(m.Context(), m.link, bucket)
		m.must(err)
		found := slices.DeleteFunc(slices.Clone(rejects), func(f string) bool { return f == onlyRejected })
		if got := strings.Join(found, " "); got != wantRejects(p) {
			t.Errorf("rejects %q, want %q", got, wantRejects(p))
		}
		if m.count("", "list-type=2", "<Key>")+m.uploads() != 0 {
			t.Error("the probe has left something")
		}
		m.register(rejects...)
		m.replicate(m.rules())
		test(m, store)
	})
}

// Each store can be registered and gets every kind of object. A comparison finds them equal, a resync
// sends nothing, and real differences still show.
func TestEveryStoreProfileGetsEqualCopies(t *testing.T) {
	tier.Integration(t)
	for _, p := range provider.All() {
		t.Run(p.Name, func(t *testing.T) {
			profileWorld(t, p, func(m *mirror, store *mock) {
				headers := func(name, value string) *metapb.Attributes {
					return &metapb.Attributes{Headers: []*metapb.KV{{Name: name, Value: value}}}
				}
				m.put("bare", []byte("data"))
				m.put("empty", nil)
				m.put("cached", []byte("data"), with(headers("Cache-Control", "max-age=60")))
				m.put("expires", []byte("data"), with(headers("Expires", "Wed, 02 Jan 2030 00:00:00 GMT")))
				m.put("gzip", []byte("data"), with(headers("Content-Encoding", "gzip")))
				uneven := [][]byte{testkit.Content(1, 5<<20), testkit.Content(2, 5<<20+1)}
				m.putParts("uneven", nil, uneven...)
				m.putParts("even", nil, testkit.Content(3, 5<<20), []byte("end"))
				m.putParts("one part", nil, []byte("only"))
				m.settle()
				m.wantCopy("uneven", slices.Concat(uneven...))
				o, _ := m.get("even", "")
				if got := m.wantCopy("even", append(testkit.Content(3, 5<<20), "end"...)).Get("ETag"); strings.Trim(got, `"`) != strings.Trim(o.ETag, `"`) {
					t.Errorf("ETag %s, want %s", got, o.ETag)
				}
				m.wantDifferences()
				before := store.sent()
				m.resync()
				if m.settle(); !maps.Equal(before, store.sent()) || before["gzip"] != 1 || before["bare"] != 1 || m.uploads() != 0 {
					t.Errorf("sent %v, and %v after a resync; %d uploads are left", before, store.sent(), m.uploads())
				}
				same := m.wantCopy("cached", []byte("data"))
				same.Set("Cache-Control", "max-age=61")
				maps.DeleteFunc(same, func(name string, _ []string) bool {
					return !slices.Contains([]string{"Cache-Control", "Content-Type", "X-Amz-Meta-Cairn-Version"}, name)
				})
				m.send(&site.Request{Method: http.MethodPut, Key: "cached", Header: same, Body: []byte("data"), Idempotent: true})
				m.wantDifferences("content cached")
			})
		})
	}
}

// TestUploadsResumeWithoutUnlistedParts: the label survives a failure of any step, so that the upload is resumed, or
// removed with its version.
func TestUploadsResumeWithoutUnlistedParts(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.Ceph(), func(m *mirror, store *mock) {
		parts := [][]byte{testkit.Content(1, 5<<20), testkit.Content(2, 5<<20), []byte("end")}
		for key, step := range map[string][2]string{"part": {"PUT", "partNumber=2&"}, "completion": {"POST", "uploadId="}} {
			stop := store.failing(step[0], step[1])
			m.putParts(key, nil, parts...)
			deleted := m.putParts("deleted", nil, parts...)
			m.settle(key, "deleted")
			m.delete("deleted", deleted)
			stop()
			m.drain()
			if m.wantCopy(key, slices.Concat(parts...)); store.sent()[key] != 2 || m.uploads() != 0 {
				t.Errorf("%s: 2 large parts were sent %d times, and %d uploads are left", key, store.sent()[key], m.uploads())
			}
		}
	})
}

// TestUploadWithEvenPartsResumes: after the store has refused a version's own parts, they are not sent again.
func TestUploadWithEvenPartsResumes(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.Cloudflare(), func(m *mirror, store *mock) {
		var completions atomic.Int32
		store.refuse(internalError(), func(r *http.Request) bool {
			return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") && completions.Add(1) == 2
		})
		m.putParts("uneven", nil, testkit.Content(1, 5<<20), testkit.Content(2, 5<<20+1))
		m.drain()
		if m.wantDifferences(); store.sent()["uneven"] != 3 || m.uploads() != 0 {
			t.Errorf("two parts and then one were sent with %d requests, and %d uploads are left", store.sent()["uneven"], m.uploads())
		}
	})
}

// A store that denies a feature can be registered without it, but only on request.
func TestDeniedFeatureIsLeftOutOnlyOnRequest(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		denied := provider.Refusal{Status: http.StatusForbidden, Code: "AccessDenied"}
		newMock(w.west, provider.Profile{}).refuse(denied, func(r *http.Request) bool {
			return r.URL.Query().Has("object-lock") || r.Header.Get("X-Amz-Server-Side-Encryption") == "AES256"
		})
		for _, feature := range []string{"object-lock", "encryption"} {
			if _, err := s3dest.Probe(m.Context(), m.link, bucket); err == nil || !strings.Contains(err.Error(), "--without "+feature) {
				t.Fatalf("want an error that recommends --without %s, got %v", feature, err)
			}
			m.store.Rejects = append(m.store.Rejects, feature)
			m = newMirror(w.east, m.store)
		}
		if rejects := m.probe(bucket); !slices.Equal(rejects, []string{"object-lock", "encryption", onlyRejected}) {
			t.Errorf("rejects %q", rejects)
		}
	})
}

// A cairn store keeps such replicas as STANDARD, as it does such uploads.
func TestRuleWithReducedRedundancyStoresStandard(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newSitesWorld(t, 1, 1)
		rules := everything(w.west)
		rules.Rules[0].StorageClass = "REDUCED_REDUNDANCY"
		w.east.replicate(rules)
		w.east.put("key", []byte("data"))
		w.east.drain()
		w.equal()
	})
}
