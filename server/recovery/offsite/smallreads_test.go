package offsite_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/status"
	"cairn/storage"
)

// fillTier moves small objects with random contents to a new tier, which the backup has not copied yet.
func (f *fixture) fillTier(objects, size int) coldTier {
	f.t.Helper()
	for i := range objects {
		key, body := fmt.Sprintf("key%04d", i), make([]byte, size)
		_, _ = f.random.Read(body) // never fails
		f.must(f.bucket.PutInClass(f.t.Context(), key, storage.StandardIA, body))
		f.want[key] = body
	}
	cold := f.assign("cold")
	cold.until("the data", func(st *offsite.State) bool { return st.OnlyBytes == int64(objects*size) })
	time.Sleep(time.Minute)
	return cold
}

// rangesAsked describes the requests for the packs of a tier.
type rangesAsked struct{ count, bytes, largest atomic.Int64 }

func (f *fixture) watchRanges() *rangesAsked {
	var asked rangesAsked
	f.provider.reject(func(r *http.Request) int {
		var first, last int64
		if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); n == 2 && strings.Contains(r.URL.Path, "/cold/data/") {
			asked.count.Add(1)
			asked.bytes.Add(last + 1 - first)
			f.provider.with(func() { asked.largest.Store(max(asked.largest.Load(), last+1-first)) })
		}
		return 0
	})
	return &asked
}

func TestRoundReadsNeighborsInATierWithOneRequest(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const objects, size = 60, 20_000
		f.fillTier(objects, size)
		f.delete("key0003") // a small gap
		for i := 20; i < 40; i++ {
			f.delete(fmt.Sprintf("key%04d", i))
		}
		asked := f.watchRanges()
		name := f.round().Name
		if asked.count.Load() != 2 || asked.bytes.Load() >= objects*size {
			f.t.Errorf("%d requests have asked for %d bytes, want two that omit the large gap", asked.count.Load(), asked.bytes.Load())
		}
		f.provider.remove("cold/")
		f.wantContents(name, f.want)
	})
}

func TestRoundCopiesTheNeighborsOfDamageInATier(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const objects, size = 40, 32 << 10
		f.fillTier(objects, size)
		pack := f.provider.names("cold/data/")[0]
		f.provider.with(func() { f.provider.files[pack].data[objects*size/2+size] ^= 1 })
		if totals := f.round().Totals; totals.Uncopied != 2 {
			f.t.Errorf("the round has %+v, want it to lack only the two objects in the damaged segment", totals)
		}
	})
}

func TestSmallObjectsComeHomeWithFewRequestsWithinTheMemoryOfTheMover(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const objects, size = 200, 60_000
		f.leaveOutCold()
		cold := f.fillTier(objects, size)
		asked := f.watchRanges()
		_, err := f.AssignMedia(f.t.Context(), status.MediaRequest{Assign: "STANDARD_IA=any"})
		f.must(err)
		cold.until("no data", func(st *offsite.State) bool { return !hasData(st) })
		if got, want := asked.largest.Load(), f.Memory.Transfers/4; got > want || asked.count.Load() > objects/4 {
			f.t.Errorf("%d requests have asked for up to %d bytes, want few, and at most %d bytes", asked.count.Load(), got, want)
		}
		for key, want := range f.want {
			if got, err := f.bucket.Get(f.t.Context(), key); err != nil || !bytes.Equal(got, want) {
				f.t.Fatalf("%s has changed, or is unreadable: %v", key, err)
			}
		}
	})
}
