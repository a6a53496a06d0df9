package chunkio

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"cairn/storage"
	disk "cairn/storage/drive"
	"cairn/test/testkit"
)

// announcing counts the stripes that reads announce.
type announcing struct {
	storage.ShardStore
	stripes *atomic.Int64
}

func (a announcing) Behind() storage.ShardStore { return a }

func (a announcing) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	a.stripes.Add(int64(storage.ReadAhead(ctx)))
	return a.ShardStore.ReadAt(ctx, id, off, p)
}

func TestSSDsReadAheadOnlyForStripesThatAreNeededEntirely(t *testing.T) {
	var stripes atomic.Int64
	c := newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return announcing{store(id), &stripes} }
	}))
	refs := c.mustWrite(mebibytes(3))
	for name, tc := range map[string]struct {
		off, n int64
		ahead  bool
	}{
		"all":                     {0, 3 << 20, true},
		"small":                   {100, 64 << 10, false},
		"across two stripes":      {1<<20 - 100, 64 << 10, false},
		"nearly two full stripes": {0, 2<<20 - 1, false},
	} {
		testkit.Must(t, c.plane.Read(t.Context(), io.Discard, testOwner, refs, tc.off, tc.n))
		if got := stripes.Swap(0); (got > 0) != tc.ahead {
			t.Errorf("%s: %d stripes were announced", name, got)
		}
	}
}

// firstWrite records the length of its first write.
type firstWrite struct{ bytes int }

func (w *firstWrite) Write(p []byte) (int, error) {
	if w.bytes == 0 {
		w.bytes = len(p)
	}
	return len(p), nil
}

func TestOnlyFastClientsGetLargeWritesFromTheBeginning(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	refs := c.mustWrite(mebibytes(1))
	for want, ctx := range map[int]context.Context{slowPiece: t.Context(), fastPiece: ToFastClient(t.Context())} {
		var first firstWrite
		testkit.Must(t, c.plane.Read(ctx, &first, testOwner, refs, 0, 1<<20))
		if first.bytes != want {
			t.Errorf("the first write has %d bytes, want %d", first.bytes, want)
		}
	}
}

// awaited is a drive for which runs wait.
type awaited struct{ storage.ShardStore }

func (awaited) WaitingRuns() int { return substituteReadsMax }

func TestRunsThatWaitForTheDiskCountAsItsLoad(t *testing.T) {
	var _ runWaiter = (*disk.Drive)(nil)
	c := newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return awaited{store(id)} }
	}))
	if got := c.plane.readsOf(c.plane.drive(c.order[0].ID)); got != substituteReadsMax {
		t.Errorf("the drive has %d reads, want %d", got, substituteReadsMax)
	}
}
