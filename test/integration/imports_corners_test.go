//go:build integration

package integration

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// denyingReads is the fault of a store that lists objects and does not return their data.
func denyingReads(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if isRead(r) {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	next.ServeHTTP(w, r)
}

// A reader's key does not encrypt the copy of an object that has no SSE-C, if the
// old store ignores that key.
func TestNeedlessCustomerKeyDoesNotEncryptTheCopy(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const prefix = "X-Amz-Server-Side-Encryption-Customer-"
		w := newImportWorld(t, 30, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		header, data := w.old.do("GET", "plain/k", "", nil)
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Header.Get(prefix+"Key") == "" {
				denyingReads(rw, r, next)
				return
			}
			maps.Copy(rw.Header(), header)
			_, _ = rw.Write(data)
		})
		w.start()
		key := testkit.Content(1, 32)
		sum := md5.Sum(key)
		w.new.do("GET", "plain/k", "", nil, prefix+"Algorithm", "AES256",
			prefix+"Key", base64.StdEncoding.EncodeToString(key), prefix+"Key-Md5", base64.StdEncoding.EncodeToString(sum[:]))
		time.Sleep(5 * time.Second) // time for a wrong copy
		w.old.intercept(nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("plain/k", "", "data")
	})
}

// The comparison covers the versions of a key that follow on the next page, if a page
// ends with the copy of a write in cairn.
func TestComparisonContinuesAfterAPageThatEndsWithAnEcho(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 31, 1)
		w.old.makeBucket("history", versioned)
		w.old.do("POST", "history", "delete=", []byte("<Delete>"+strings.Repeat("<Object><Key>a</Key></Object>", 999)+"</Delete>"))
		deleted := w.old.put("history/k", []byte("deleted"))
		w.old.put("history/k", []byte("wrong"))
		etag := fmt.Sprintf("%x", md5.Sum([]byte("wrong")))
		w.old.intercept(rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
			maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.Contains(strings.ToLower(name), "checksum") })
			return bytes.ReplaceAll(body, []byte(etag), bytes.Repeat([]byte("0"), 32))
		}))
		w.start()
		w.switched()
		w.new.put("history/k", []byte("new"))
		time.Sleep(10 * time.Second)
		w.copied()
		w.old.delete("history/k", deleted)
		if n := len(w.old.list("history", true, "", 1000)); n != 1001 {
			t.Fatalf("the old store has %d versions", n)
		}
		w.finish(importer.FinishOptions{}, importer.Blocked, "wrong-etag history/k", "deleted history/k")
	})
}

// The import ends, and says so, if a version cannot be copied and the
// comparison does not come across it.
func TestUnlistedVersionWithoutDataIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 32, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		var hidden atomic.Bool
		hiding := rewriting(func(r *http.Request, _ http.Header, body []byte) []byte {
			if hidden.Load() && isPass(r) {
				return []byte("<ListVersionsResult/>")
			}
			return body
		})
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			hiding(rw, r, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) { denyingReads(rw, r, next) }))
		})
		w.start()
		w.switched()
		hidden.Store(true)
		w.finish(importer.FinishOptions{}, importer.Blocked, "unreadable plain/k")
		if v := w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "unreadable plain/k").Total; v.NotCopied.Versions != 1 {
			t.Errorf("report %+v", v)
		}
		w.wantCopied(0, 1)
	})
}

// A client's write in the old store is imported although the client has kept the metadata of
// the previous object, with cairn's mark in it.
func TestClientWriteThatKeepsTheMarkIsImported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 34, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		w.start()
		for _, path := range []string{"plain/k", "history/k"} {
			w.new.put(path, []byte("first"))
			time.Sleep(10 * time.Second)
			w.copied()
			header, _ := w.old.do("HEAD", path, "", nil)
			var kept []string
			for name, values := range header {
				if strings.HasPrefix(name, "X-Amz-Meta-") {
					kept = append(kept, name, values[0])
				}
			}
			if len(kept) == 0 {
				t.Fatal("the copy has no mark")
			}
			w.old.put(path, []byte("first, edited"), kept...)
			w.new.want(path, "", "first, edited")
		}
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

// TestInclusiveKeyMarkerLosesNoVersion lists a key with more versions than a page has, in a store whose listing begins
// with the key marker instead of after it.
func TestInclusiveKeyMarkerLosesNoVersion(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 35, 1)
		w.old.makeBucket("history", versioned)
		for range 2 {
			w.old.do("POST", "history", "delete=", []byte("<Delete>"+strings.Repeat("<Object><Key>a</Key></Object>", 600)+"</Delete>"))
		}
		w.old.put("history/k", []byte("data"))
		var restarts atomic.Int32
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			q := r.URL.Query()
			if !q.Has("key-marker") || q.Has("version-id-marker") || restarts.Add(1) > 10 {
				next.ServeHTTP(rw, r)
				return
			}
			q.Del("key-marker")
			_, doc, _ := w.old.once("GET", "history", q.Encode(), nil)
			_, _ = rw.Write(doc)
		})
		w.start()
		if got := w.new.list("history", false, "", 10); len(got) != 1 || restarts.Load() != 1 {
			t.Errorf("%v after %d listings of the same key", got, restarts.Load())
		}
	})
}

// TestMissingBucketIsNoOutage checks that requests for other buckets still look at the old store after one bucket was
// deleted there.
func TestMissingBucketIsNoOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 33, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("removed", unversioned)
		w.start()
		w.copied()
		w.old.do("DELETE", "removed", "", nil)
		w.new.list("removed", false, "", 10)
		w.old.put("plain/k", []byte("data"))
		w.new.want("plain/k", "", "data")
	})
}
