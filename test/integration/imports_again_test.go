//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// goBack cancels the import, and lets a minute pass.
func (w *importWorld) goBack() {
	w.Helper()
	testkit.Must(w.T, w.new.core().Imports.Cancel(w.Context()))
	w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled })
	time.Sleep(time.Minute)
}

func TestImportOfAnotherStoreLeavesTheFirstAlone(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 92, 1)
		other := newImportSite(t, "other", w.network, 99, 1, 0)
		for _, p := range []*importSite{other, w.old} {
			p.makeBucket("history", versioned)
			p.makeBucket("plain", unversioned)
		}
		other.put("history/more", []byte("data"))
		other.put("plain/k", []byte("older"))
		time.Sleep(10 * time.Second)
		w.old.put("plain/k", []byte("newer"))
		w.old.put("history/kept", []byte("data"))
		w.old.put("history/gone", []byte("deleted long ago"))
		w.old.delete("history/gone", "")
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		time.Sleep(time.Minute)
		w.start(func(o *importer.Options) { o.Site.Endpoint = "http://other:9000" })
		w.copied()
		w.new.want("history/gone", "", absent)
		w.finish(importer.FinishOptions{RemoveDeleted: true}, importer.Finished)
		for path, text := range map[string]string{"history/kept": "data", "history/more": "data", "history/gone": absent, "plain/k": "newer"} {
			w.new.want(path, "", text)
		}
	})
}

func TestSecondImportFillsAnEmptiedBucket(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 90, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		w.old.put("plain/k", []byte("data"))
		early := w.old.put("history/early", []byte("data"))
		unwanted := w.old.put("history/unwanted", []byte("data"))
		w.start()
		own := w.new.put("history/own", []byte("data"))
		w.copied()
		w.new.delete("history/early", early)
		time.Sleep(90 * time.Second) // a pass sees the copy
		w.goBack()
		w.new.delete("plain/k", "")
		w.new.delete("history/own", own)
		w.start()
		w.new.delete("history/unwanted", unwanted)
		w.finish(importer.FinishOptions{}, importer.Finished)
		for _, path := range []string{"plain/k", "history/own", "history/early"} {
			w.new.want(path, "", "data")
		}
		w.new.want("history/unwanted", "", absent)
		w.sound()
	})
}

func TestSecondImportFindsChangesSinceTheFirst(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 89, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		w.old.put("plain/deleted", []byte("data"))
		w.start()
		paths := []string{"plain/k", "history/k"}
		for _, path := range append(paths, "history/both") {
			w.new.put(path, []byte("balance=100"))
		}
		time.Sleep(10 * time.Second)
		w.old.put("history/both", []byte("above the copy"))
		w.switched()
		w.copied()
		w.goBack()
		for _, path := range paths {
			w.old.put(path, []byte("balance=999"), w.old.metadataOf(path)...)
		}
		w.old.delete("plain/deleted", "")
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "deleted plain/deleted")
		for _, path := range paths {
			w.new.want(path, "", "balance=999")
		}
		if view := w.new.view("history"); len(view) != 4 {
			t.Errorf("cairn has %q, want two versions of each key", view)
		}
	})
}

func TestNullVersionsOfAVersionedBucketSurvive(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 5, 1)
		w.old.makeBucket("docs", unversioned)
		w.new.makeBucket("docs", unversioned)
		w.new.put("docs/a", []byte("only in cairn"))
		w.old.put("docs/b", []byte("only in the old store"))
		time.Sleep(time.Minute)
		w.old.put("docs/a", []byte("other"))
		w.new.put("docs/b", []byte("other"))
		w.old.versioning("docs", "Enabled")
		w.new.versioning("docs", "Enabled")
		time.Sleep(time.Minute)
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs docs/a", "differs docs/b")
		w.new.want("docs/a", "null", "only in cairn")
		w.new.delete("docs/a", "null")
		w.new.delete("docs/b", "null")
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("docs/b", "null", "only in the old store")
	})
}

func TestStoreIsRecognizedAfterTheImportOfAnother(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 6, 1)
		other := newImportSite(t, "other", w.network, 99, 1, 0)
		other.makeBucket("unrelated", unversioned)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.start()
		w.settle()
		w.goBack()
		w.start(func(o *importer.Options) { o.Site.Endpoint = "http://other:9000" })
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.old.delete("plain/k", "")
		time.Sleep(time.Minute)
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "deleted plain/k")
	})
}

func TestLockThatWasSetAfterGoingBackIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 4, 1)
		w.old.makeBucket("locked", locked)
		w.start()
		w.new.put("locked/k", []byte("data"))
		w.settle()
		w.goBack()
		w.old.hold("locked/k", "ON")
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs locked/k")
		w.new.hold("locked/k", "ON")
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}
