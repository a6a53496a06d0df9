//go:build integration

package sites

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// profile makes a cairn store behave like another one. None of these stores was run: each habit is taken from the
// source next to it.
type profile struct {
	// refuses returns the error for a request, or 0.
	refuses func(*http.Request) (status int, code string)
	// completes reports whether an upload can be completed with these parts. It has uploaded parts in all.
	completes func(sizes []int64, uploaded int) bool
	// head changes the response to HEAD for an object.
	head func(*http.Request, http.Header)

	rejects string // what the probe must find, apart from onlyRejected
}

func profiles() map[string]profile {
	return map[string]profile{
		"Cloudflare R2": {
			// A PUT returns a version ID (github.com/rustfs/rustfs/issues/7999), which no request may use.
			refuses: func(r *http.Request) (int, string) {
				if r.URL.Query().Has("versionId") {
					return http.StatusNotImplemented, "NotImplemented"
				}
				return 0, ""
			},
			head: func(_ *http.Request, h http.Header) { h.Del("X-Amz-Version-Id") },
			// developers.cloudflare.com/r2/objects/multipart-objects
			completes: func(sizes []int64, _ int) bool {
				last := len(sizes) - 1
				return sizes[last] <= sizes[0] && len(slices.Compact(sizes[:last])) <= 1
			},
		},
		"Backblaze B2": {
			// backblaze.com/apidocs/s3-head-object
			head: func(_ *http.Request, h http.Header) {
				if h["Cache-Control"] == nil {
					h.Set("Cache-Control", "max-age=0, no-cache, no-store")
				}
			},
			rejects: "without-header:Cache-Control",
		},
		"Google Cloud Storage": {
			head: func(r *http.Request, h http.Header) {
				// github.com/googleapis/google-cloud-node/issues/1087 and github.com/GoogleCloudPlatform/gsutil/issues/21 show
				// these for public objects. That private ones get them too is an assumption.
				if h["Cache-Control"] == nil {
					h.Set("Cache-Control", "private, max-age=0")
				}
				h.Set("Expires", time.Now().UTC().Format(http.TimeFormat))
				// cloud.google.com/storage/docs/transcoding
				if h.Get("Content-Encoding") == "gzip" && !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
					h.Del("Content-Encoding")
					h.Del("Content-Length")
				}
			},
			rejects: "without-header:Cache-Control header:Expires without-header:Expires",
		},
		"Ceph": {
			// RadosMultipartUpload::complete in src/rgw/driver/rados/rgw_sal_rados.cc of github.com/ceph/ceph, commit 0059d5b9
			completes: func(sizes []int64, uploaded int) bool { return len(sizes) == uploaded },
			rejects:   "unlisted-parts",
		},
	}
}

// mock serves a store with a profile.
type mock struct {
	profile
	store *place
	fails atomic.Pointer[func(*http.Request) bool] // the requests that get a 500

	mu    sync.Mutex
	parts map[string]map[int]int64 // sizes by upload and number
	puts  map[string]int           // of data, by key
}

func newMock(store *place, p profile) *mock {
	m := &mock{profile: p, store: store, parts: map[string]map[int]int64{}, puts: map[string]int{}}
	store.intercept(m.intercept)
	return m
}

func (m *mock) intercept(w http.ResponseWriter, r *http.Request) bool {
	if _, passed := w.(*httptest.ResponseRecorder); passed {
		return false
	}
	if status, code := m.refusal(r); status != 0 {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code></Error>")
		return true
	}
	if r.Method != http.MethodHead || m.head == nil {
		return false
	}
	got := httptest.NewRecorder()
	m.store.ServeHTTP(got, r)
	for name, values := range got.Result().Header {
		w.Header()[http.CanonicalHeaderKey(name)] = values
	}
	if got.Code == http.StatusOK {
		m.head(r, w.Header())
	}
	w.WriteHeader(got.Code)
	return true
}

func (m *mock) refusal(r *http.Request) (status int, code string) {
	if fails := m.fails.Load(); fails != nil && (*fails)(r) {
		return http.StatusInternalServerError, "InternalError"
	}
	if m.refuses != nil {
		if status, code = m.refuses(r); status != 0 {
			return status, code
		}
	}
	var body []byte
	if r.Method == http.MethodPost {
		body, _ = io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := r.URL.Query().Get("uploadId")
	if m.parts[id] == nil {
		m.parts[id] = map[int]int64{}
	}
	switch number, _ := strconv.Atoi(r.URL.Query().Get("partNumber")); {
	case r.Method == http.MethodPut:
		if m.parts[id][number] = r.ContentLength; r.URL.RawQuery == "" || r.ContentLength > 1<<20 {
			m.puts[strings.TrimPrefix(r.URL.Path, "/"+bucket+"/")]++
		}
	case r.Method == http.MethodPost && id != "" && m.completes != nil:
		var sizes []int64
		for _, listed := range regexp.MustCompile(`<PartNumber>(\d+)`).FindAllSubmatch(body, -1) {
			number, _ = strconv.Atoi(string(listed[1]))
			sizes = append(sizes, m.parts[id][number])
		}
		if !m.completes(sizes, len(m.parts[id])) {
			return http.StatusBadRequest, "InvalidPart"
		}
	}
	return 0, ""
}

func (m *mock) sent() map[string]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.puts)
}

// failing makes the requests fail whose query contains a text, until the result is called.
func (m *mock) failing(method, query string) (stop func()) {
	m.fails.Store(new(func(r *http.Request) bool {
		fails := r.Method == method && strings.Contains(r.URL.RawQuery, query)
		if fails {
			time.Sleep(5 * time.Second) // other parts arrive meanwhile
		}
		return fails
	}))
	return func() { m.fails.Store(nil) }
}

// profileWorld runs a test with a registered store that has a profile.
func profileWorld(t *testing.T, p profile, test func(*mirror, *mock)) {
	plainWorld(t, func(w *world, m *mirror) {
		store := newMock(w.west, p)
		rejects, err := s3dest.Probe(m.Context(), m.link, bucket)
		m.must(err)
		if got := strings.Join(slices.DeleteFunc(slices.Clone(rejects), func(f string) bool { return f == onlyRejected }), " "); got != p.rejects {
			t.Errorf("rejects %q, want %q", got, p.rejects)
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
	for name, p := range profiles() {
		t.Run(name, func(t *testing.T) {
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
				m.send(&site.Request{Method: http.MethodPut, Key: "cached", Header: same, Body: []byte("data")})
				m.wantDifferences("content cached")
			})
		})
	}
}

// TestUploadsResumeWithoutUnlistedParts: the label survives a failure of any step, so that the upload is resumed, or
// removed with its version.
func TestUploadsResumeWithoutUnlistedParts(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, profiles()["Ceph"], func(m *mirror, store *mock) {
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
	profileWorld(t, profiles()["Cloudflare R2"], func(m *mirror, store *mock) {
		var completions atomic.Int32
		store.fails.Store(new(func(r *http.Request) bool {
			return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") && completions.Add(1) == 2
		}))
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
	plainWorld(t, func(w *world, m *mirror) {
		newMock(w.west, profile{refuses: func(r *http.Request) (int, string) {
			if r.URL.Query().Has("object-lock") || r.Header.Get("X-Amz-Server-Side-Encryption") == "AES256" {
				return http.StatusForbidden, "AccessDenied"
			}
			return 0, ""
		}})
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
		w := newWorld(t, 1, 1)
		rules := everything(w.west)
		rules.Rules[0].StorageClass = "REDUCED_REDUNDANCY"
		w.east.replicate(rules)
		w.east.put("key", []byte("data"))
		w.east.drain()
		w.equal()
	})
}
