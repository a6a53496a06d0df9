package chunkio

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// rewriteFrom returns a function that rewrites 200 kB from a closed group on the first of six drives of 1 GB. Their
// code is 4+2, and clients leave 5 MB of their free space.
func rewriteFrom(t *testing.T, from storage.Scheme, freeMB [6]int64) (*testCluster, func() error) {
	var at atomic.Pointer[placement.Spaces]
	c := newCluster(t, []int{6}, standard, withClock, withSpaces(&at))
	spaces, n := placement.Spaces{}, from.Shards()
	old := topology.PG{
		ID: 999, Class: storage.Standard, Scheme: from, Closed: true, Previous: make([]storage.DriveID, n),
		DirtySince: make([]storage.Epoch, n),
	}
	for i, d := range c.order {
		if spaces[d.ID] = (placement.Space{Total: 1e9, Free: freeMB[i] * 1e6}); i < n {
			old.Drives = append(old.Drives, d.ID)
		}
	}
	at.Store(&spaces)
	c.change(func(top *topology.Topology) { top.PGs[old.ID] = old })
	return c, func() error {
		refs, err := c.plane.Write(Background(t.Context()), WriteRequest{
			Owner: testOwner, Class: storage.Standard, Size: 200_000, Body: bytes.NewReader(make([]byte, 200_000)), BirthMS: func() int64 { return 1 }, Replaces: old.ID,
		})
		if err == nil && refs[0].K == 1 {
			t.Error("the chunk was stored as copies, want a code")
		}
		return err
	}
}

func TestOnlyRewritesThatFreeSpaceProceedOnFullDrives(t *testing.T) {
	copies, wide := storage.Scheme{K: 1, M: 2}, storage.Scheme{K: 5, M: 1}
	for name, c := range map[string]struct {
		from   storage.Scheme
		freeMB [6]int64
		waits  bool
	}{
		"frees the full drives":       {copies, [6]int64{0, 0, 0, 1, 1, 1}, false},
		"another drive is full":       {copies, [6]int64{99, 99, 99, 99, 99, 0}, true},
		"grows":                       {wide, [6]int64{11, 11, 11, 11, 11, 11}, false},
		"grows into space of clients": {wide, [6]int64{9, 9, 9, 9, 9, 9}, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			_, rewrite := rewriteFrom(t, c.from, c.freeMB)
			if err := rewrite(); (err != nil) != c.waits || c.waits && !errs.Is(err, errs.DriveFull) {
				t.Errorf("%s: got %v, want DriveFull: %t", name, err, c.waits)
			}
		})
	}
}

func TestRewriteEndsWhenTheReserveIsUsedUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, rewrite := rewriteFrom(t, storage.Scheme{K: 1, M: 2}, [6]int64{0, 0, 0, 1, 1, 1})
		c.drives[c.order[0].ID].failed = errs.New(errs.DriveFull, "test", "", "")
		if err := rewrite(); !errs.Is(err, errs.DriveFull) {
			t.Errorf("got %v, want DriveFull", err)
		}
	})
}

func TestRewritesWaitForTheirOriginalsOnlyIfSpaceIsScarce(t *testing.T) {
	for free, want := range map[int64]time.Duration{11: reclaimTime, 500: 0} {
		bubble.Test(t, func(t *testing.T) {
			_, rewrite := rewriteFrom(t, storage.Scheme{K: 5, M: 1}, [6]int64{free, 500, 500, 500, 500, 500})
			began := time.Now()
			for range 70 {
				testkit.Must(t, rewrite())
			}
			if took := time.Since(began); took != want {
				t.Errorf("with %d MB free, 3.5 MB for each drive took %v, want %v", free, took, want)
			}
		})
	}
}
