package chunkio

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// unread is a local drive that declines every run as a first read.
type unread struct {
	storage.ShardStore
	before func(ctx context.Context, id storage.ShardID, p []byte) // called by every read
}

func (unread) ReadCachedRun(storage.ShardID, int, bool) func([]byte, time.Duration) error {
	return func([]byte, time.Duration) error { return errs.Wrap(errs.Closed, "test", "", storage.ErrFirstRead) }
}

func (u unread) Behind() storage.ShardStore { return u }

func (u unread) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	u.before(ctx, id, p)
	return u.ShardStore.ReadAt(ctx, id, off, p)
}

func unreadCluster(t *testing.T, before func(context.Context, storage.ShardID, []byte)) *testCluster {
	return newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return unread{store(id), before} }
	}))
}

func TestFirstReadStartsFarAheadOnlyWithPlentyOfMemory(t *testing.T) {
	for _, plenty := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			var started atomic.Int64
			proceed, done := make(chan struct{}), make(chan struct{})
			c := unreadCluster(t, func(ctx context.Context, _ storage.ShardID, p []byte) {
				if !storage.IsWithoutCache(ctx) {
					t.Error("a read uses the page cache")
				}
				started.Add(int64(len(p)))
				<-proceed
			})
			data := mebibytes(8)
			refs := c.mustWrite(data)
			want := int64(1+firstReadAhead) * storage.StripeBytes
			if !plenty {
				defer c.plane.buffers.force(outbound, int(c.plane.buffers.mu.lanes[outbound].limit(2)/2)).release()
				want = 2 * storage.StripeBytes
			}
			go func() {
				defer close(done)
				c.mustRead(refs, data, 0, int64(len(data)))
			}()
			synctest.Wait()
			if got := started.Load(); got > want || got <= want-storage.StripeBytes {
				t.Errorf("plenty of memory: %t; %d bytes were started at first, want nearly %d", plenty, got, want)
			}
			close(proceed)
			<-done
		})
	}
}

func TestFirstReadAvoidsAHangingDriveAndLeavesItsBuffersAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		c := unreadCluster(t, func(_ context.Context, id storage.ShardID, _ []byte) {
			if id.Index == 1 {
				<-hang
			}
		})
		data := mebibytes(8)
		c.mustRead(c.mustWrite(data), data, 0, int64(len(data)))
		if synctest.Wait(); c.plane.BytesInUse() == 0 {
			t.Error("the buffers of the hanging reads were released")
		}
		close(hang)
		c.idle()
	})
}
