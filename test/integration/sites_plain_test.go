//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/replication/replicate"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// plainWorld runs a test in which east knows west only as a plain S3 store.
func plainWorld(t *testing.T, test func(w *sitesWorld, m *mirror)) {
	bubble.Test(t, func(t *testing.T) {
		w := newSitesWorld(t, 1, 1)
		m := newMirror(w.east, site.Site{Name: "west", Endpoint: "http://west:9000", AccessKey: "replicator", SecretKey: w.west.secret})
		m.register()
		test(w, m)
	})
}

// otherNode sends entries as another node does, which shares no locks with the range's leader.
type otherNode struct {
	replicate.Destination
	src *replicate.Source
}

func (o *otherNode) Test(_ context.Context, src *replicate.Source, _ []*metapb.ReplicationRule) (*sitepb.BucketState, error) {
	o.src = src
	return &sitepb.BucketState{}, nil
}

// newOtherNode must be called before the bucket has rules.
func newOtherNode(m *mirror) *otherNode {
	c, o := m.core(), &otherNode{}
	open := func(link *site.Link, bucket string) replicate.Destination {
		o.Destination = s3dest.Open(link, bucket)
		return o
	}
	m.must(replicate.New(replicate.Config{Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Open: open}).CheckRules(m.Context(), bucket, m.rules()))
	return o
}

func (o *otherNode) send(ctx context.Context, key, version string) error {
	id, _ := storage.ParseVersionID(version)
	c := &replicate.Change{QueueEntry: &metapb.QueueEntry{Key: []byte(key), VersionSeq: uint64(id.Seq)}}
	if _, err := o.Send(ctx, o.src, []*replicate.Change{c}); err != nil {
		return err
	}
	return c.Err
}

// onlyRejected is the one feature that cairn lacks: it stores that class as STANDARD.
const onlyRejected = "storage-class:REDUCED_REDUNDANCY"

func TestPlainStoreGetsEveryKindOfObject(t *testing.T) {
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		if rejects := m.probe(bucket); !slices.Equal(rejects, []string{onlyRejected}) {
			t.Errorf("cairn rejects %q", rejects)
		}
		m.exercise()
		m.must(w.west.core().Objects.PutBucketLock(m.Context(), harness.Account, bucket, objects.LockConfig{}))
		m.exerciseLocks()
	})
}

// A feature that the store has rejected is not used.
func TestPlainStoreIsSentNoRejectedFeature(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t) // cairn sends no encrypted objects to a store that rejects encryption
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		var used atomic.Value
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			for name := range r.Header {
				if strings.HasPrefix(name, "If-") || strings.HasPrefix(name, "X-Amz-Checksum-") || name == "X-Amz-Storage-Class" ||
					name == "X-Amz-Server-Side-Encryption" || strings.Contains(r.URL.Path, "//") {
					used.Store(r.Method + " " + r.URL.Path + " " + name)
					rw.WriteHeader(http.StatusNotImplemented)
					return true
				}
			}
			return false
		})
		rejects := m.probe(bucket)
		if got := strings.Join(rejects, " "); len(rejects) != 13 || !strings.HasPrefix(got, "sha256-checksums path-like-keys conditional-put conditional-multipart conditional-delete encryption storage-class:") {
			t.Fatalf("rejects %s", got)
		}
		m.register(rejects...)
		used.Store("")
		if m.exercise(); used.Load() != "" {
			t.Errorf("a rejected feature was used: %s", used.Load())
		}
	})
}

func TestPlainProbeFindsUnsupportedFeatures(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		m.must(w.west.core().Objects.PutBucketLock(m.Context(), harness.Account, bucket, objects.LockConfig{Mode: "COMPLIANCE", Years: 1}))
		if rejects := m.probe(bucket); !slices.Equal(rejects, []string{onlyRejected}) {
			t.Errorf("with a default retention, cairn rejects %q", rejects)
		}
		if _, err := s3dest.Probe(m.Context(), m.link, "no-such-bucket"); err == nil || !strings.Contains(err.Error(), "NoSuchBucket") {
			t.Errorf("a missing bucket: %v", err)
		}
		// Neither of these says anything about the feature.
		for _, code := range []int{http.StatusForbidden, http.StatusServiceUnavailable} {
			w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
				if r.Header.Get("X-Amz-Tagging") != "" {
					rw.WriteHeader(code)
				}
				return r.Header.Get("X-Amz-Tagging") != ""
			})
			if rejects, err := s3dest.Probe(m.Context(), m.link, bucket); err == nil || !strings.Contains(err.Error(), "tags") || len(w.west.versions()) > 0 {
				t.Errorf("status %d: %q, %v, %d versions left", code, rejects, err, len(w.west.versions()))
			}
		}
		// A store that accepts a header and does nothing.
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodHead && strings.Contains(r.URL.Path, "encryption") {
				rw.Header().Set("Content-Length", "22")
				return true
			}
			return false
		})
		if rejects := m.probe(bucket); !slices.Equal(rejects, []string{"encryption", onlyRejected}) {
			t.Errorf("rejects %q", rejects)
		}
	})
}

// An encrypted version is stored without encryption only if the operator has allowed it and
// the store cannot encrypt.
func TestPlainWithoutEncryptionNeedsConsent(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		const header = "X-Amz-Server-Side-Encryption"
		encrypted := func(in *objects.PutInput) { in.Encryption = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3} }
		var asked atomic.Int32
		w.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get(header) != "" {
				asked.Add(1)
			}
			return false
		})
		m.register("encryption")
		m.replicate(m.rules())
		m.put("secret", []byte("small"), encrypted)
		m.settle("secret")
		m.wantNone("secret")

		m.store.AllowUnencrypted = true
		m.register("encryption")
		m.drain()
		m.wantCopy("secret", []byte("small"))
		m.wantDifferences()
		if asked.Load() > 0 {
			t.Error("the store was asked to encrypt")
		}

		m.register()
		m.put("later", []byte("later"), encrypted)
		m.drain()
		if m.wantCopy("later", []byte("later")).Get(header) != "AES256" {
			t.Error("the store can encrypt, and the copy is not encrypted")
		}
	})
}

// Changes wait, whether the store is silent or a proxy responds for it. Then only the latest state of
// each key is sent, including changes that found the queue full.
func TestPlainOutageEndsWithTheLatestState(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		rules := m.rules()
		rules.QueueMax = 8
		m.replicate(rules)
		for i, code := range []int{0, http.StatusServiceUnavailable, http.StatusNotFound, http.StatusForbidden} {
			prefix := fmt.Sprint(i, "/")
			m.put(prefix+"deleted", []byte("x"))
			m.put(prefix+"tagged", []byte("x"))
			m.settle()
			if code == 0 {
				w.setLink(netsim.Rule{BlackHole: true})
			}
			w.west.intercept(func(rw http.ResponseWriter, _ *http.Request) bool {
				rw.WriteHeader(max(code, http.StatusBadRequest))
				return true
			})
			m.delete(prefix+"deleted", "")
			m.until("interrupted", func(s status.Replication) bool { return s.Error != "" })
			for n := range 12 {
				m.put(fmt.Sprint(prefix, n%3), testkit.Content(uint64(n), 100))
			}
			m.tag(prefix+"tagged", "", "late")
			if time.Sleep(20 * time.Second); m.status().Failed != 0 || m.status().Pending != 8 {
				t.Fatalf("status %d: %+v", code, m.status())
			}
			w.setLink()
			w.west.intercept(nil)
			m.settle()
			m.wantNone(prefix + "deleted")
			m.wantCopy(prefix+"2", testkit.Content(11, 100))
			if n := m.count("", "versions=&prefix="+fmt.Sprint(i), "<Version>"); n != 5 || m.count(prefix+"tagged", "tagging=", "late") != 1 {
				t.Fatalf("%d versions, want 5, or the tag is missing", n)
			}
		}
		m.wantDifferences()
	})
}

// TestPlainRepeatedEntriesWriteNothing sends all entries again in random order, from another node. That must write
// nothing.
func TestPlainRepeatedEntriesWriteNothing(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		other, rnd := newOtherNode(m), rand.New(rand.NewPCG(1, 2))
		m.replicate(m.rules())
		var entries [][2]string
		for i := range 60 {
			key := fmt.Sprint("key", rnd.IntN(5))
			switch n := rnd.IntN(6); {
			case n == 0:
				m.delete(key, "")
			case n < 3 && len(entries) > 0:
				e := entries[len(entries)-1-rnd.IntN(min(3, len(entries)))]
				m.delete(e[0], e[1])
			default:
				entries = append(entries, [2]string{key, m.put(key, testkit.Content(uint64(i), 10))})
			}
			if len(entries) > 0 { // at the same time as the leader
				e := entries[rnd.IntN(len(entries))]
				m.must(other.send(m.Context(), e[0], e[1]))
			}
		}
		m.settle()
		before := w.west.view()
		for _, i := range rnd.Perm(len(entries)) {
			m.must(other.send(m.Context(), entries[i][0], entries[i][1]))
		}
		if !slices.Equal(before, w.west.view()) {
			t.Error("repeated entries have changed the destination")
		}
		for i := range 5 {
			key := fmt.Sprint("key", i)
			if _, err := m.head(key, ""); err != nil {
				m.wantNone(key)
			} else {
				_, data := m.get(key, "")
				m.wantCopy(key, data)
			}
		}
		m.wantDifferences()
	})
}

// TestPlainLateWriteDoesNotWin holds back a former leader's write until the leader has sent a newer state.
func TestPlainLateWriteDoesNotWin(t *testing.T) {
	tier.Integration(t)
	for _, c := range []struct {
		name                      string
		rejects                   []string
		lateDelete, deleted, dead bool
	}{
		{name: "its node is dead", dead: true},
		{name: "a delete, and its node is dead", lateDelete: true, dead: true},
		{name: "the key was deleted", deleted: true},
		{name: "no conditions", rejects: []string{"conditional-put"}},
		{name: "a delete without conditions", lateDelete: true, rejects: []string{"conditional-delete"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			plainWorld(t, func(w *sitesWorld, m *mirror) {
				m.register(c.rejects...)
				other := newOtherNode(m)
				m.replicate(m.rules())
				old := m.put("key", []byte("old"))
				if c.lateDelete {
					m.delete("key", "")
				}
				m.settle()
				if w.west.delete("key", ""); c.lateDelete { // so that the other node has something to write
					w.west.put("key", []byte("old"))
				}
				arrived, release, served := make(chan struct{}), make(chan struct{}), make(chan struct{})
				w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
					if r.Method != http.MethodPut && r.Method != http.MethodDelete {
						return false
					}
					defer close(served)
					w.west.intercept(nil)
					body, _ := io.ReadAll(r.Body)
					r = r.WithContext(context.WithoutCancel(r.Context()))
					r.Body = io.NopCloser(bytes.NewReader(body))
					close(arrived)
					<-release
					got := httptest.NewRecorder()
					w.west.ServeHTTP(got, r)
					rw.WriteHeader(got.Code)
					return true
				})
				ctx, kill := context.WithCancel(m.Context())
				defer kill()
				var sending sync.WaitGroup
				sending.Go(func() { _ = other.send(ctx, "key", old) })
				<-arrived
				if m.put("key", []byte("new")); c.deleted {
					m.delete("key", "")
				}
				if m.settle(); c.dead {
					kill()
				}
				close(release)
				<-served
				if sending.Wait(); c.deleted {
					m.wantNone("key")
				} else {
					m.wantCopy("key", []byte("new"))
				}
			})
		})
	}
}

// TestPlainUploadsSurviveInterruptions interrupts uploads.
func TestPlainUploadsSurviveInterruptions(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		m.replicate(m.rules())
		var firsts atomic.Int32
		var broken atomic.Bool
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			number := r.URL.Query().Get("partNumber")
			if number == "1" {
				firsts.Add(1)
			}
			if number != "2" || !broken.Load() {
				return false
			}
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(5 * time.Second) // the first part arrives meanwhile
			rw.WriteHeader(http.StatusInternalServerError)
			return true
		})
		m.interruptUploads(broken.Store)
		if n := firsts.Load(); n != 4 {
			t.Errorf("the first parts of 4 uploads were sent %d times", n)
		}
	})
}

// interruptUploads checks that an upload resumes, and that none is left if its version is replaced or deleted. While
// the link is broken, second parts fail.
func (m *mirror) interruptUploads(broken func(bool)) {
	broken(true)
	first := testkit.Content(1, 5<<20)
	m.putParts("resumed a+b", nil, first, []byte("end"))
	m.putParts("replaced", nil, first, []byte("end"))
	deleted := m.putParts("deleted", nil, first, []byte("end"))
	m.settle("resumed a+b", "replaced", "deleted")
	if n := m.uploads(); n != 3 {
		m.Fatalf("%d uploads, want 3", n)
	}
	_, body := m.send(&site.Request{Method: http.MethodPost, Key: "deleted", Query: "uploads="})
	_, foreign, _ := strings.Cut(body, "<UploadId>")
	foreign, _, _ = strings.Cut(foreign, "<")
	m.send(&site.Request{Method: http.MethodPut, Key: "deleted", Query: "partNumber=1&uploadId=" + foreign, Body: []byte("another client's")})
	m.put("replaced", []byte("small"))
	m.delete("deleted", deleted)
	broken(false)
	m.drain()
	m.wantCopy("resumed a+b", append(first, "end"...))
	m.wantCopy("replaced", []byte("small"))
	if m.wantNone("deleted"); m.uploads() != 1 || m.count("", "uploads=", foreign) == 0 {
		m.Fatal("exactly the upload of the other client must be left")
	}
	m.send(&site.Request{Method: http.MethodDelete, Key: "deleted", Query: "uploadId=" + foreign})
}

// TestPlainLargeVersionBlocksNothing: entries of small versions whose key has a large one do not stop their lane.
func TestPlainLargeVersionBlocksNothing(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		m.replicate(m.rules())
		old := m.put("key", []byte("small"))
		m.settle()
		release := make(chan struct{})
		var writes atomic.Int32
		w.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/key") {
				writes.Add(1)
				<-release
			}
			return false
		})
		m.put("key", testkit.Content(1, 2<<20))
		for i := range 6 { // more batches than the lane sends at a time
			time.Sleep(time.Second)
			m.tag("key", old, fmt.Sprint(i))
		}
		time.Sleep(time.Second)
		m.put("other", []byte("x"))
		time.Sleep(3 * time.Second)
		wait.Met(10*time.Second, func() bool { return m.status().Pending == 7 }) // the held request must not time out
		s := m.status()
		_, err := w.west.head("other", "")
		if close(release); err != nil || s.Pending != 7 || s.Failed != 0 {
			t.Errorf("got %v and %+v, want 7 pending changes and no failure", err, s)
		}
		m.settle()
		if m.wantCopy("key", testkit.Content(1, 2<<20)); writes.Load() != 1 {
			t.Errorf("%d writes", writes.Load())
		}
	})
}

// TestPlainDeletesNeedARule: without rules for deletions, and without proof, nothing is deleted.
func TestPlainDeletesNeedARule(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		other, rules := newOtherNode(m), m.rules()
		rules.Rules[0].DeleteMarkers, rules.Rules[0].VersionDeletes = nil, nil
		m.replicate(rules)
		first, second := m.put("undone", []byte("1")), m.put("undone", []byte("2"))
		theirs, erased := m.put("theirs", []byte("1")), m.put("erased", []byte("1"))
		m.settle()
		w.setLink(netsim.Rule{Partition: true})
		m.put("marked", []byte("1"))
		m.delete("marked", "")
		m.delete("undone", second)
		m.delete("erased", erased)
		w.setLink()
		m.settle()
		m.must(other.send(m.Context(), "undone", first))
		m.wantCopy("marked", []byte("1"))
		m.wantCopy("undone", []byte("1"))
		m.wantCopy("erased", []byte("1"))
		m.wantDifferences("not-deleted erased")

		m.must(m.core().Replication.SetDeletes(m.Context(), harness.Account, bucket, true))
		m.settle()
		w.west.put("theirs", []byte("written there"))
		m.delete("theirs", theirs)
		m.settle()
		m.wantCopy("theirs", []byte("written there"))
		m.resync()
		m.settle()
		m.wantCopy("erased", []byte("1"))
		m.must(m.core().Replication.Resync(m.Context(), bucket, m.store.Name+"/"+bucket, true))
		m.settle()
		m.wantNone("erased")
		m.wantDifferences("extra theirs")
	})
}

// The versions of one key fill more than a page, and each difference is reported once.
func TestPlainComparisonWorksAcrossPages(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		var writers sync.WaitGroup
		for range 50 {
			writers.Go(func() {
				for range 21 {
					if _, err := m.tryPut(m.Context(), "b", []byte("x")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		writers.Wait()
		m.put("d", []byte("x"))
		m.replicate(m.rules())
		m.settle()
		if m.wantDifferences(); len(w.west.versions()) != 2 {
			t.Errorf("%d versions", len(w.west.versions()))
		}
		for _, key := range []string{"a", "b", "c", "e"} {
			w.west.put(key, []byte("y"))
		}
		m.wantDifferences("extra a", "content b", "extra c", "extra e")
	})
}

// A key that the store denies stops neither a walk nor other keys.
func TestPlainDeniedKeyStopsNoOtherKey(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			if strings.HasSuffix(r.URL.Path, "/denied") {
				rw.WriteHeader(http.StatusForbidden)
			}
			return strings.HasSuffix(r.URL.Path, "/denied")
		})
		m.put("denied", nil)
		m.put("other", nil)
		m.replicate(m.rules())
		m.settle("denied")
		m.wantCopy("other", nil)
		if report, err := m.core().Replication.Verify(m.Context(), bucket, "west/"+bucket, nil); err == nil || !strings.Contains(err.Error(), `"denied"`) {
			t.Errorf("got %+v and %v, want an error that names the denied key", report, err)
		}
	})
}

// Copies do not circle between two stores, or within one.
func TestPlainCopiesDoNotCircle(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		back := newMirror(w.west, site.Site{Name: "east", Endpoint: "http://east:9000", AccessKey: "replicator", SecretKey: w.east.secret})
		back.register()
		back.replicate(back.rules())
		m.replicate(m.rules())
		m.put("key", []byte("x"))
		m.settle()
		if back.settle(); len(w.east.versions()) != 1 || len(w.west.versions()) != 1 {
			t.Fatalf("the east has %q and the west %q, want one version each", w.east.view(), w.west.view())
		}
		m.store.Endpoint, m.store.SecretKey = back.store.Endpoint, back.store.SecretKey
		m.register()
		m.put("self", []byte("x"))
		if s := m.settle("self"); !strings.Contains(s.Failures[0].Error, "same bucket") || len(w.east.versions()) != 2 {
			t.Errorf("got %+v and %q, want a failure about the same bucket, and two versions", s, w.east.view())
		}
	})
}

// TestPlainLocksMustArrive: a locked version does not go to a store or bucket without object lock.
func TestPlainLocksMustArrive(t *testing.T) {
	tier.Integration(t)
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		m.replicate(m.rules())
		m.put("first", nil)
		m.settle()
		m.register("object-lock")
		m.must(m.core().Objects.PutBucketLock(m.Context(), harness.Account, bucket, objects.LockConfig{}))
		m.put("held", nil, with(&metapb.Attributes{LegalHold: true}))
		m.until("stopped", func(s status.Replication) bool { return s.Failed > 0 || s.Error != "" })
		m.register()
		time.Sleep(time.Minute)
		m.wantNone("held")
		m.must(w.west.core().Objects.PutBucketLock(m.Context(), harness.Account, bucket, objects.LockConfig{}))
		if m.drain(); m.wantCopy("held", nil).Get("X-Amz-Object-Lock-Legal-Hold") != "ON" {
			t.Error("the legal hold is missing")
		}
	})
}
