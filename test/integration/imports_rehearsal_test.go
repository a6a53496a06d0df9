//go:build integration

package integration

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

// views returns the view of each bucket that fill creates.
func (c client) views() (all []string) {
	for _, bucket := range samples() {
		all = append(append(all, bucket), c.view(bucket)...)
	}
	return all
}

// changeSamples overwrites, copies, tags, locks and deletes objects in each kind of bucket that fill creates.
func (c client) changeSamples() {
	c.Helper()
	for _, path := range []string{"plain/a", "plain/new", "history/k", "history/gone/k", "history/new", "suspended/k"} {
		c.put(path, []byte("only a test"))
	}
	c.putParts("plain/parts", nil, []byte("only a test"))
	c.put("plain/dir/b", nil, "X-Amz-Copy-Source", "plain/z")
	c.put("plain/secret", nil, "X-Amz-Copy-Source", "plain/secret", "X-Amz-Metadata-Directive", "REPLACE", "X-Amz-Meta-Color", "green")
	c.put("history/k", nil, "X-Amz-Copy-Source", "history/k?versionId=null")
	for _, path := range []string{"plain/z", "locked/held"} {
		c.tag(path, "", "only a test")
	}
	c.do("DELETE", "plain/rich", "tagging=", nil)
	c.do("PUT", "locked/held", "legal-hold=", []byte("<LegalHold><Status>OFF</Status></LegalHold>"))
	c.delete("plain/dir/sub/c", "")
	c.delete("locked/free", "")
	c.delete("history/k", "null")
}

// wantChangedSamples checks that a store has the latest states that changeSamples leaves, except permanent deletes.
func (c client) wantChangedSamples() {
	c.Helper()
	for _, path := range []string{"plain/a", "plain/new", "plain/parts", "history/gone/k", "history/new", "suspended/k"} {
		c.want(path, "", "only a test")
	}
	c.want("history/k", "", "null")
	c.want("locked/free", "", absent)
}

func TestCanceledRehearsalLeavesTheOldStoreAsItWas(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 110, 1)
		w.old.fill()
		originals := w.old.views()
		w.rehearse()
		w.copied()
		w.new.changeSamples()
		time.Sleep(time.Hour)
		queues, err := w.new.core().Replication.Status(t.Context(), "plain")
		testkit.Must(t, err)
		if q := queues[0]; !q.Deferred || q.Pending == 0 || q.Failed > 0 || q.Error != "" || q.Late() {
			t.Errorf("got the queue %+v, want changes that wait without a problem", q)
		}
		w.goBackNow()
		same(t, "the old store", w.old.views(), originals)
	})
}

// goBackNow cancels the import without waiting for the write-back.
func (w *importWorld) goBackNow() {
	w.Helper()
	w.persist(func(s *importer.Service) error { return s.Cancel(w.Context()) })
	w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled })
	time.Sleep(time.Minute)
}

func TestSwitchSendsEarlierWritesBack(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 111, 1)
		w.old.fill()
		w.rehearse()
		w.new.changeSamples()
		time.Sleep(time.Minute)
		w.switched()
		w.new.put("plain/z", []byte("after the switch"))
		w.copied()
		w.goBackNow()
		w.old.wantChangedSamples()
		w.old.want("plain/z", "", "after the switch")
	})
}

func TestFinishDoesNotStartTheWriteBack(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 112, 1)
		w.old.fill()
		originals := w.old.views()
		w.rehearse()
		w.new.changeSamples()
		w.finish(importer.FinishOptions{}, importer.Finished)
		same(t, "the old store", w.old.views(), originals)
		w.new.wantChangedSamples()
	})
}

func TestWriteBackWaitsUnlessItWasChosenForThisImport(t *testing.T) {
	tier.Integration(t)
	only := func(bucket string) func(*importer.Options) {
		return func(o *importer.Options) { o.Buckets = []string{bucket} }
	}
	for name, history := range map[string]func(*importWorld){
		"an earlier release has switched": func(w *importWorld) {
			w.rehearse()
			w.switched()
			forget := func(t *rows.Tx) error { return t.Remove(consentKey) }
			testkit.Must(w.T, rows.Change(context.Background(), w.new.core().Meta, "test", forget))
		},
		"the bucket is added after the switch": func(w *importWorld) {
			w.rehearse(only("other"))
			w.switched()
			w.rehearse(only("plain"))
		},
		"the bucket was skipped at the switch": func(w *importWorld) {
			host := w.hostAt(provider.AWS())
			host.SetFault(refusing("/plain", http.StatusForbidden, "AccessDenied"))
			w.rehearse()
			w.switched()
			host.SetFault(nil)
			w.rehearse()
		},
		"the write-back is turned on after the switch": func(w *importWorld) {
			w.rehearse(func(o *importer.Options) { o.NoWriteBack = true })
			w.switched()
			w.rehearse(func(o *importer.Options) { o.ResetOptions = true })
		},
		"an earlier import has switched": func(w *importWorld) {
			w.rehearse()
			w.switched()
			w.goBackNow()
			w.rehearse()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newImportWorld(t, 113, 1)
				w.old.makeBucket("other", unversioned)
				w.old.makeBucket("plain", unversioned)
				w.old.put("plain/k", []byte("original"))
				history(w)
				w.new.put("plain/k", []byte("new"))
				time.Sleep(5 * time.Minute)
				w.old.want("plain/k", "", "original")
				w.switched()
				w.copied()
				w.old.want("plain/k", "", "new")
			})
		})
	}
}

func TestRepeatedStartKeepsTheWriteBackIfNoBucketIsAdded(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 114, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("odd", unversioned)
		w.hostAt(provider.AWS()).SetFault(refusing("/odd", http.StatusForbidden, "AccessDenied"))
		w.rehearse()
		w.switched()
		if w.rehearse(); w.status().Deferred {
			t.Error("the write-back waits again, although the bucket is still skipped")
		}
	})
}

// rehearsals returns the ways to run and end an import that writes nothing back. Each calls test while clients can work.
func rehearsals() map[string]func(w *importWorld, test func()) {
	noWriteBack := func(o *importer.Options) { o.Buckets, o.NoWriteBack = []string{"plain", "history"}, true }
	return map[string]func(*importWorld, func()){
		"canceled": func(w *importWorld, test func()) {
			w.rehearse()
			w.copied()
			test()
			w.goBackNow()
		},
		"finished without the switch": func(w *importWorld, test func()) {
			w.rehearse()
			w.copied()
			test()
			w.finish(importer.FinishOptions{}, importer.Finished)
		},
		"switched without a write-back": func(w *importWorld, test func()) {
			w.rehearse(noWriteBack)
			w.switched()
			w.copied()
			test()
			w.goBackNow()
		},
		"tested after the end and another import": func(w *importWorld, test func()) {
			w.rehearse(noWriteBack)
			w.finish(importer.FinishOptions{}, importer.Finished)
			w.old.makeBucket("other", unversioned)
			w.rehearse(func(o *importer.Options) { o.Buckets = []string{"other"} })
			w.switched()
			w.finish(importer.FinishOptions{}, importer.Finished)
			test()
		},
	}
}

// newRehearsalWorld returns a world whose old store has the objects plain/k and history/k.
func newRehearsalWorld(t *testing.T) *importWorld {
	w := newImportWorld(t, 115, 1)
	w.old.makeBucket("plain", unversioned)
	w.old.makeBucket("history", versioned)
	w.old.put("plain/k", []byte("original"))
	w.old.put("history/k", []byte("original"))
	return w
}

func (w *importWorld) wantTestDataRejected() {
	w.Helper()
	err := w.new.core().Imports.Start(w.Context(), options())
	if err == nil || !strings.Contains(err.Error(), "test data") {
		w.Errorf("got %v, want a refusal that names the test data", err)
	}
}

func TestTestDataOfARehearsalHidesNoOriginalFromTheNextImport(t *testing.T) {
	tier.Integration(t)
	for name, rehearse := range rehearsals() {
		for kind, change := range map[string]func(client){
			"write":         func(c client) { c.put("plain/k", []byte("test")) },
			"delete marker": func(c client) { c.delete("history/k", "") },
			"tag":           func(c client) { c.tag("history/k", "", "test") },
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w := newRehearsalWorld(t)
					rehearse(w, func() { change(w.new.client) })
					w.wantTestDataRejected()
				})
			})
		}
	}
}

func TestImportCanBeRepeatedIfItHasLeftNoTestData(t *testing.T) {
	tier.Integration(t)
	for name, history := range map[string]func(*importWorld){
		"the objects in cairn are older than the rehearsal": func(w *importWorld) {
			w.new.makeBucket("plain", unversioned)
			w.new.put("plain/own", []byte("data"))
			time.Sleep(time.Minute)
			w.rehearse()
			w.copied()
			w.goBackNow()
		},
		"the import after the rehearsal has written back": func(w *importWorld) {
			w.rehearse()
			w.goBackNow()
			w.rehearse()
			w.switched()
			w.new.put("plain/own", []byte("data"))
			w.settle()
			w.goBackNow()
		},
		"the bucket with test data was deleted": func(w *importWorld) {
			w.rehearse()
			w.new.put("plain/k", []byte("test"))
			w.goBackNow()
			w.new.delete("plain/k", "")
			w.new.do("DELETE", "plain", "", nil)
			w.new.makeBucket("plain", unversioned)
			w.new.put("plain/own", []byte("data"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newRehearsalWorld(t)
				history(w)
				w.rehearse()
				w.finish(importer.FinishOptions{}, importer.Finished)
				w.new.want("plain/k", "", "original")
				w.new.want("plain/own", "", "data")
			})
		})
	}
}

// deleteHalf permanently deletes every second version or delete marker in the buckets of fill that have no locks.
func (c client) deleteHalf() {
	c.Helper()
	for _, bucket := range []string{"plain", "history", "suspended"} {
		for i, e := range c.list(bucket, true, "", 1000) {
			if i%2 == 0 {
				c.delete(bucket+"/"+e.Key, e.VersionId)
			}
		}
	}
}

// With a write-back, the deletes leave tombstones, which would change the order of versions that have the same date.
func TestDeletesOfARehearsalAreRejectedOrUndoneByTheNextImport(t *testing.T) {
	tier.Integration(t)
	for name, noWriteBack := range map[string]bool{"rejected": false, "undone": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newImportWorld(t, 116, 1)
				w.old.fill()
				w.rehearse(func(o *importer.Options) { o.NoWriteBack = noWriteBack })
				w.copied()
				w.new.deleteHalf()
				w.goBackNow()
				if !noWriteBack {
					w.wantTestDataRejected()
					return
				}
				w.rehearse()
				w.finish(importer.FinishOptions{}, importer.Finished)
				same(t, "after the second import", w.new.views(), w.old.views())
			})
		})
	}
}
