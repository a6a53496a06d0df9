//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// settle waits for the copy and the write-back, and separates the dates of two changes.
func (w *importWorld) settle() {
	time.Sleep(15 * time.Second)
	w.copied()
}

// startUnrecorded starts an import of a bucket that does not record its write-backs, like one from before format 5.
func (w *importWorld) startUnrecorded(bucket string, change ...func(*importer.Options)) {
	w.start(change...)
	store := w.new.core().Objects
	b, err := store.ImportedBucket(w.Context(), bucket)
	testkit.Must(w.T, err)
	to := proto.CloneOf(b.Import)
	to.RecordedMs = 0
	testkit.Must(w.T, store.PutBucketImport(w.Context(), &b, to))
}

func TestDeleteAfterUndeleteIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSkewedWorld(t, 1, 1, 0)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("data"))
		w.startUnrecorded("history")
		w.settle()
		marker := w.new.delete("history/k", "")
		w.settle()
		w.new.delete("history/k", marker)
		w.settle()
		w.old.want("history/k", "", "data")
		w.old.delete("history/k", "")
		w.settle()
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs history/k")
	})
}

func TestCopyOfAVersionRemovedBeforeTheImportIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 2, 1)
		w.old.makeBucket("history", versioned)
		w.start()
		w.new.put("history/k", []byte("one"))
		w.settle()
		two := w.new.put("history/k", []byte("two"))
		w.settle()
		w.goBack()
		w.new.delete("history/k", two)
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs history/k")
	})
}

func TestLackingVersionWithFullMetadataIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSkewedWorld(t, 3, 1, 0)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("one"))
		w.startUnrecorded("history", func(o *importer.Options) { o.NoWriteBack = true })
		w.settle()
		w.new.tag("history/k", "", "seen")
		w.settle()
		w.old.put("history/k", []byte("two"), "X-Amz-Meta-Note", strings.Repeat("x", 2000))
		w.settle()
		w.old.put("history/k", []byte("three"))
		w.settle()
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs history/k")
		w.new.put("history/k", []byte("two"))
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestCopiesOfOwnVersionsAreNoProblem(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 4, 1)
		w.old.makeBucket("history", versioned)
		w.start()
		for path, size := range map[string]int{"history/marked": 1, "history/full": 2000} {
			var last string
			for _, text := range []string{"kept", "removed"} {
				last = w.new.put(path, []byte(text), "X-Amz-Meta-Note", strings.Repeat("x", size))
				w.settle()
			}
			w.new.delete(path, last)
		}
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}
