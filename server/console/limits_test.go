package console

import (
	"context"
	"fmt"
	"hash/maphash"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"cairn/s3api/client"
	"cairn/s3api/wire/routing"
	"cairn/test/testkit/bubble"
)

func TestInvalidNamesDoNotReachS3(t *testing.T) {
	s := newStage(t)
	s.s3 = func(http.ResponseWriter, *http.Request, string) {}
	for _, path := range []string{"zip?bucket=b/big", "usage?bucket=b/big", "search?bucket=b/big&text=a", "file?key=b/big"} {
		if _, text := s.ask("GET", "api/"+path, ""); !strings.Contains(text, "bucket is not valid") {
			t.Errorf("%s: got %.100q, want an error about the bucket", path, text)
		}
	}
	body, kind := chosenForm(t, Chosen{Bucket: "b", Keys: []string{strings.Repeat("a/", 513)}})
	resp, text := s.ask("POST", "api/zip", body, "Content-Type", kind)
	s.wants("a long key", http.StatusBadRequest, resp, text)
	if got := s.heard(); len(got) > 0 {
		t.Errorf("S3 got %.100q", got)
	}
}

func TestRecordedResponseHasALimit(t *testing.T) {
	var k client.Recorder
	if _, err := k.Write(make([]byte, client.RecordedBytesMax+1)); err == nil || k.Status == http.StatusOK || k.Body.Len() > 0 {
		t.Errorf("got %d, %d bytes and %v, want an error", k.Status, k.Body.Len(), err)
	}
}

func TestAbortedListingEndsOnlyItsRequest(t *testing.T) {
	s := newStage(t)
	s.s3 = func(http.ResponseWriter, *http.Request, string) { panic(http.ErrAbortHandler) } // as after a failed audit write
	for _, path := range []string{"usage?bucket=b", "search?bucket=b&text=a"} {
		if resp, text := s.ask("GET", "api/"+path, ""); resp != nil {
			t.Errorf("%s: got %s, want no response", path, text)
		}
	}
}

func TestDirectoriesOfArchivesShareABudget(t *testing.T) {
	for key, most := range map[string]int{"a": 5000, strings.Repeat("a", 200): 3000, strings.Repeat("/", 1000): 32} {
		c := &console{entries: routing.NewMemoryBudget(1 << 20)}
		fill := func(account string) (n int) {
			a := &archive{console: c, person: &Person{Account: account}, names: entryNames{seed: maphash.MakeSeed(), taken: map[uint64]bool{}}}
			for ; n <= most; n++ {
				if _, err := a.name(fmt.Sprint(n, key)); err != nil {
					break
				}
			}
			return n
		}
		if first, second := fill("one"), fill("two"); first > most || first < most/2 || second == 0 {
			t.Errorf("keys of %d bytes: got %d entries, and %d for another account, want up to %d and some", len(key), first, second, most)
		}
	}
}

func TestAccountLeavesListingsToOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := newListingQueue()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 2 * listingsMax {
			go q.acquire(ctx, "one")
		}
		synctest.Wait()
		if _, err := q.acquire(ctx, "two"); err != nil {
			t.Error(err)
		}
	})
}
