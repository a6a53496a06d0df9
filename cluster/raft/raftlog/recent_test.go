package raftlog

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// All views together keep at most as much in memory as the store's limit allows. The entries of views that have not
// stored anything recently are dropped first, and are read from the drive.
func TestRecentEntriesAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const bound = 256 << 10
		s := open(t, memfs.New(), Options{RecentBytes: bound})
		defer s.Close()
		var views []*View
		for i := range 40 {
			views = append(views, view(t, s, fmt.Sprint("g", i)))
		}
		store := func(v *View, index uint64) {
			t.Helper()
			if err := v.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 4<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		kept := func() (n int) {
			sum := 0
			for _, v := range views {
				v.mu.RLock()
				if v.mu.bytes > 0 {
					n++
				}
				sum += v.mu.bytes
				if v.mu.bytes == 0 && v.mu.ring != nil {
					t.Errorf("%s keeps an empty ring", v.id)
				}
				v.mu.RUnlock()
			}
			s.recent.mu.Lock()
			defer s.recent.mu.Unlock()
			if sum != s.recent.bytes || n != s.recent.order.Len() || sum > bound {
				t.Errorf("%d views keep %d bytes; %d of %d are counted, of %d at most", n, sum, s.recent.order.Len(), s.recent.bytes, bound)
			}
			return n
		}
		for i := range uint64(10) {
			for _, v := range views {
				store(v, i+1)
				kept()
			}
		}
		// One view is busy, the others are not.
		for i := range uint64(30) {
			store(views[0], 11+i)
		}
		for _, v := range views[1:5] {
			store(v, 11)
		}
		if views[0].mu.bytes < 30*4096 {
			t.Errorf("a busy one keeps %d bytes", views[0].mu.bytes)
		}
		for _, v := range views {
			last, _ := v.LastIndex()
			for i := uint64(1); i <= last; i++ {
				var l raft.Log
				if err := v.GetLog(i, &l); err != nil || l.Index != i || len(l.Data) != 4<<10 {
					t.Fatalf("%s, entry %d: %+v, %v", v.id, i, l.Index, err)
				}
			}
		}
		// Views that were cut, or whose entries were deleted, keep nothing in memory.
		for i, v := range views {
			if i%2 == 0 {
				v.Cut()
				continue
			}
			last, _ := v.LastIndex()
			if err := v.DeleteRange(1, last); err != nil {
				t.Fatal(err)
			}
		}
		left := func() int {
			s.recent.mu.Lock()
			defer s.recent.mu.Unlock()
			return s.recent.order.Len()
		}
		for end := time.Now().Add(10 * time.Second); left() > 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("something is kept")
			}
		}
		store(views[0], 41)
		store(views[1], 1)
		if n := kept(); n != 1 {
			t.Errorf("%d keep something, want the one that was not cut", n)
		}
	})
}
