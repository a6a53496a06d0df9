package chunkio

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// onBatch is called before a drive reads a batch.
type onBatch func(id storage.ShardID, bufs [][]byte)

// unread is a local drive that declines every run as a first read.
type unread struct {
	storage.ShardStore
	before onBatch
	cached *atomic.Int64 // counts the reads that would use the page cache
}

func (unread) ReadCachedRun(storage.ShardID, int, bool) func([]byte, time.Duration) error {
	return func([]byte, time.Duration) error { return errs.Wrap(errs.Closed, "test", "", storage.ErrFirstRead) }
}

func (u unread) Behind() storage.ShardStore { return u }

func (u unread) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	u.cached.Add(1)
	return u.ShardStore.ReadAt(ctx, id, off, p)
}

func (u unread) ReadBatch(ctx context.Context, id storage.ShardID, bufs [][]byte, _ bool) (failures []error) {
	u.before(id, bufs)
	for _, p := range bufs {
		failures = append(failures, u.ShardStore.ReadAt(ctx, id, 0, p))
		id.Stripe++
	}
	return failures
}

// unreadCluster has six unread drives, and memory for this many bytes. It fails the test if a read uses the page cache.
func unreadCluster(t *testing.T, bufferBytes int64, before onBatch) *testCluster {
	var cached atomic.Int64
	t.Cleanup(func() {
		if cached.Load() > 0 {
			t.Errorf("%d reads used the page cache", cached.Load())
		}
	})
	return newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return unread{store(id), before, &cached} }
		cfg.BufferBytesMax = bufferBytes
	}))
}

func TestFirstReadCallsEachDriveOnceForFourStripes(t *testing.T) {
	var mu sync.Mutex
	var batches [3][17]int // number of shards, by the index and the first stripe
	c := unreadCluster(t, 256<<20, func(id storage.ShardID, bufs [][]byte) {
		mu.Lock()
		defer mu.Unlock()
		batches[id.Index][id.Stripe] += len(bufs)
		for _, p := range bufs {
			if want := (storage.Scheme{K: 3}).ShardLen(storage.StripeBytes); len(p) != want {
				t.Errorf("a read has %d bytes, want an entire shard of %d", len(p), want)
			}
		}
	})
	data := mebibytes(16)
	c.mustRead(c.mustWrite(data), data, 0, int64(len(data)))
	for index, got := range batches {
		// The first byte waits for only one stripe.
		if want := [17]int{0: 1, 1: 4, 5: 4, 9: 4, 13: 3}; got != want {
			t.Errorf("shard %d has the batches %v, want %v", index, got, want)
		}
	}
	c.idle()
}

func TestFirstReadStartsFarAheadOnlyWithPlentyOfMemory(t *testing.T) {
	for name, tc := range map[string]struct{ bufferBytes, used, stripes int64 }{
		"plenty":              {256 << 20, 0, 1 + batchStripes},
		"half is used":        {256 << 20, 40 << 20, 2},
		"no room for a batch": {256 << 20, 36 << 20, 2},
		"little memory":       {20 << 20, 0, 3},
	} {
		bubble.Test(t, func(t *testing.T) {
			var started atomic.Int64
			proceed, done := make(chan struct{}), make(chan struct{})
			c := unreadCluster(t, tc.bufferBytes, func(_ storage.ShardID, bufs [][]byte) {
				started.Add(int64(len(slices.Concat(bufs...))))
				<-proceed
			})
			data := mebibytes(8)
			refs := c.mustWrite(data)
			if tc.used > 0 {
				defer c.plane.buffers.force(outbound, int(tc.used)).release()
			}
			go func() {
				defer close(done)
				c.mustRead(refs, data, 0, int64(len(data)))
			}()
			synctest.Wait()
			if got := (started.Load() + storage.StripeBytes/2) / storage.StripeBytes; got != tc.stripes {
				t.Errorf("%s: %d bytes were started at first, want about %d stripes", name, started.Load(), tc.stripes)
			}
			close(proceed)
			<-done
		})
	}
}

func TestFirstReadAvoidsAHangingDriveAndLeavesItsBuffersAlone(t *testing.T) {
	for _, from := range []uint16{0, 5} { // the first stripe that hangs
		bubble.Test(t, func(t *testing.T) {
			hang := make(chan struct{})
			var hanging atomic.Int64
			c := unreadCluster(t, 256<<20, func(id storage.ShardID, bufs [][]byte) {
				if id.Index == 1 && id.Stripe >= from {
					hanging.Add(int64(len(bufs)))
					<-hang
				}
			})
			data := mebibytes(24)
			refs, began := c.mustWrite(data), time.Now()
			c.mustRead(refs, data, 0, int64(len(data)))
			if waited := time.Since(began); waited > c.plane.cfg.HedgeAfter {
				t.Errorf("the read waited for %v of simulated time, want at most one hedge", waited)
			}
			synctest.Wait()
			if n := hanging.Load(); n > 2*batchStripes || c.plane.BytesInUse() < n*storage.StripeBytes {
				t.Errorf("%d hanging reads hold %d bytes, want at most two batches with their buffers", n, c.plane.BytesInUse())
			}
			close(hang)
			c.idle()
		})
	}
}

func TestFirstReadReplacesOnlyTheCorruptShardOfABatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := unreadCluster(t, 256<<20, func(storage.ShardID, [][]byte) {})
		data := mebibytes(8)
		refs := c.mustWrite(data)
		c.holder(refs[0], 1).set(func(d *fakeDrive) { d.bad[shardOf(refs[0], 2, 1)] = true })
		c.mustRead(refs, data, 0, int64(len(data)))
		c.idle()
		synctest.Wait()
		c.bad.Lock()
		defer c.bad.Unlock()
		if bad := c.bad.shards; len(bad) != 1 || bad[0].Stripe != 2 || bad[0].Index != 1 {
			t.Errorf("the reports are %v, want one for shard 1 of stripe 2", bad)
		}
	})
}

func TestFirstReadOfManyChunksReturnsItsBuffersIfTheClientLeaves(t *testing.T) {
	c := unreadCluster(t, 256<<20, func(storage.ShardID, [][]byte) {})
	part := mebibytes(6)[:5<<20+77]
	refs := slices.Concat(c.mustWrite(part), c.mustWrite(part))
	data := slices.Concat(part, part)
	c.mustRead(refs, data, 0, int64(len(data)))
	for accepted := 0; accepted < len(data); accepted += storage.StripeBytes {
		left := accepted
		leaving := writerFunc(func(p []byte) (int, error) {
			if left -= len(p); left < 0 {
				return 0, io.ErrClosedPipe
			}
			return len(p), nil
		})
		if err := c.plane.Read(t.Context(), leaving, testOwner, refs, 0, int64(len(data))); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("the read returned %v, want the error of its client", err)
		}
		c.idle()
	}
}
