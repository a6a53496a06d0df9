//go:build integration

package integration

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// metadataOf returns the user metadata of an object, as a client that keeps it would send it again.
func (c client) metadataOf(path string) (kept []string) {
	header, _ := c.do("HEAD", path, "", nil)
	for name, values := range header {
		if strings.HasPrefix(name, "X-Amz-Meta-") {
			kept = append(kept, name, values[0])
		}
	}
	return kept
}

// shortMark returns the mark of a copy without its size and ETag, as it is before format 4.
func (c client) shortMark(path string) []string {
	mark := c.metadataOf(path)
	mark[1], _, _ = strings.Cut(mark[1], ".")
	return mark
}

// TestKeptMarkIsNoProof edits a key twice in the old store with a client that keeps its metadata. The second edit has
// the mark of a version that cairn no longer has.
func TestKeptMarkIsNoProof(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 40, 1)
		w.old.makeBucket("plain", unversioned)
		w.start()
		w.new.put("plain/k", []byte("first"))
		time.Sleep(10 * time.Second)
		w.old.put("plain/k", []byte("first, edited"), w.old.metadataOf("plain/k")...)
		w.new.want("plain/k", "", "first, edited")
		time.Sleep(time.Minute)
		w.old.put("plain/k", []byte("first, edited, and edited again"), w.old.shortMark("plain/k")...)
		w.new.tag("plain/k", "", "sends the key")
		time.Sleep(time.Minute)
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs plain/k")
		w.old.want("plain/k", "", "first, edited, and edited again")
	})
}

// TestSlowWriteBackKeepsLaterWrite checks that a write on its way to the old store does not replace a later one there.
func TestSlowWriteBackKeepsLaterWrite(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 41, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("original"))
		w.start()
		w.copied()
		release := w.old.holding(func(r *http.Request) bool { return r.Method == http.MethodPut })
		paths := []string{"plain/k", "plain/new"}
		for _, path := range paths {
			w.new.put(path, []byte("earlier"))
		}
		time.Sleep(10 * time.Second)
		for _, path := range paths {
			w.old.put(path, []byte("later"))
		}
		time.Sleep(time.Second)
		release()
		time.Sleep(time.Minute)
		w.finish(importer.FinishOptions{}, importer.Finished)
		for _, path := range paths {
			w.old.want(path, "", "later")
			w.new.want(path, "", "later")
		}
	})
}

// TestUndeleteGoesBack checks that the old store gets the latest state of a key whose delete marker was removed, and
// that this copy does not return as a version.
func TestUndeleteGoesBack(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 48, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/own", []byte("data"))
		w.old.put("history/imported", []byte("data"))
		markers := map[string]string{"history/imported": w.old.delete("history/imported", "")}
		w.start()
		w.copied()
		markers["history/own"] = w.new.delete("history/own", "")
		time.Sleep(time.Minute)
		for path, marker := range markers {
			w.new.delete(path, marker)
		}
		time.Sleep(3 * time.Minute)
		w.finish(importer.FinishOptions{}, importer.Finished)
		for path := range markers {
			w.old.want(path, "", "data")
		}
		if view := w.new.view("history"); len(view) != 2 {
			t.Errorf("got the versions %q, want two", view)
		}
	})
}

// TestWriteBackDeletesNothing checks that the old store gets a delete only if that adds a delete marker there.
func TestWriteBackDeletesNothing(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 57, 1)
		w.old.makeBucket("history", versioned)
		w.old.makeBucket("suspended", versioned)
		kept := []string{"history/folder/", "history/a/scratch/k", "suspended/k"}
		for _, path := range append(kept, "history/k") {
			w.old.put(path, nil)
		}
		w.old.intercept(rewriting(func(_ *http.Request, _ http.Header, body []byte) []byte {
			return bytes.Replace(body, []byte("</VersioningConfiguration>"), []byte("<ExcludedPrefixes><Prefix>*/scratch/</Prefix></ExcludedPrefixes></VersioningConfiguration>"), 1)
		}))
		w.start()
		w.switched()
		w.old.versioning("suspended", "Suspended")
		for _, path := range append(kept, "history/k") {
			w.new.delete(path, "")
		}
		w.copied()
		for _, path := range kept {
			w.old.want(path, "", "")
		}
		w.old.want("history/k", "", absent)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

// A version which gets a new date when it becomes noncurrent stays below the
// write that has replaced it.
func TestRedatedVersionStaysBelowItsSuccessor(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 58, 1)
		w.old.makeBucket("history", unversioned)
		w.old.put("history/null", []byte("old"))
		w.old.versioning("history", "Enabled")
		w.old.put("history/k", []byte("old"))
		time.Sleep(time.Minute)
		noncurrent := regexp.MustCompile(`(<IsLatest>false</IsLatest>.*?<LastModified>)[^<]*`)
		redating := rewriting(func(_ *http.Request, _ http.Header, body []byte) []byte {
			return noncurrent.ReplaceAll(body, []byte("${1}"+time.Now().UTC().Format(time.RFC3339)))
		})
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/history/k" {
				denyingReads(rw, r, next)
				return
			}
			redating(rw, r, next)
		})
		w.start()
		w.until("indexed", indexed)
		paths := []string{"history/k", "history/null"}
		for _, path := range paths {
			w.new.put(path, []byte("new"))
		}
		time.Sleep(3 * time.Minute)
		w.old.intercept(redating)
		w.finish(importer.FinishOptions{}, importer.Finished)
		for _, path := range paths {
			w.new.want(path, "", "new")
			w.old.want(path, "", "new")
		}
	})
}

// The report names a key for which the old store has the copy of a later write
// than cairn knows, as after the restore of a backup.
func TestWriteThatARestoreHasLostIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 66, 1)
		w.old.makeBucket("plain", unversioned)
		w.start()
		w.switched()
		w.new.put("plain/k", []byte("before the backup"))
		time.Sleep(time.Minute)
		mark := w.old.shortMark("plain/k")
		text, hash, _ := strings.Cut(mark[1], "-")
		id, err := storage.ParseVersionID(text)
		testkit.Must(t, err)
		id.Seq, id.Nonce = id.Seq+1, id.Nonce+1
		w.old.put("plain/k", []byte("after the backup"), mark[0], id.String()+"-"+hash)
		w.new.tag("plain/k", "", "sends the key")
		time.Sleep(time.Minute)
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs plain/k")
		w.old.want("plain/k", "", "after the backup")
	})
}

func TestWriteBackKeepsALaterEditWithTheMark(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 96, 1)
		w.old.makeBucket("plain", unversioned)
		w.start()
		edits := map[string]string{"plain/longer": "the latest, of another size", "plain/same-size": "third"}
		putAll := func(text string) {
			for path := range edits {
				w.new.put(path, []byte(text))
			}
			time.Sleep(10 * time.Second)
		}
		putAll("first")
		release := w.old.holding(func(r *http.Request) bool { return r.Method == http.MethodPut })
		putAll("second")
		for path, text := range edits {
			w.old.put(path, []byte(text), w.old.metadataOf(path)...)
		}
		release()
		time.Sleep(time.Minute)
		w.finish(importer.FinishOptions{}, importer.Finished)
		for path, text := range edits {
			w.old.want(path, "", text)
			w.new.want(path, "", text)
		}
	})
}

func TestCopyWithAnotherETagIsNoEdit(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 86, 1)
		w.old.makeBucket("history", versioned)
		etags := strings.NewReplacer(fmt.Sprintf("%x", md5.Sum([]byte("data"))), strings.Repeat("0", 32))
		w.old.intercept(rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
			for _, values := range h {
				values[0] = etags.Replace(values[0])
			}
			return []byte(etags.Replace(string(body)))
		}))
		w.start()
		w.new.put("history/k", []byte("data"))
		time.Sleep(10 * time.Second)
		w.old.want("history/k", "", "data")
		w.finish(importer.FinishOptions{}, importer.Finished)
		if view := w.new.view("history"); len(view) != 1 {
			t.Errorf("cairn has %q, want one version", view)
		}
	})
}
