package drive

import (
	"syscall"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

const deferredBytes = 5000

// putDeferred appends the stripes [from, to) of chunk 1, and returns the last shard.
func putDeferred(t *testing.T, d *Drive, from, to int) (last storage.ShardID) {
	t.Helper()
	for stripe := from; stripe < to; stripe++ {
		last = shardID(1, 1, stripe)
		h := header(last)
		h.Deferred = true
		testkit.Must(t, d.Append(ctx, h, payload(last, deferredBytes), nil))
	}
	return last
}

func TestDeferredShardsAreIndexedOnlyWhenTheyAreDurable(t *testing.T) {
	for name, cause := range map[string]func(*Drive, *memfs.Mem) error{
		"SyncChunk":         func(d *Drive, _ *memfs.Mem) error { return d.SyncChunk(ctx, shardID(1, 1, 3)) },
		"time":              func(*Drive, *memfs.Mem) error { time.Sleep(2 * unsyncedTimeMax); return nil },
		"another append":    func(d *Drive, _ *memfs.Mem) error { return put(d, shardID(1, 2, 0), 10) },
		"a repeated append": func(d *Drive, _ *memfs.Mem) error { return put(d, shardID(1, 1, 2), deferredBytes) },
		"a known epoch":     func(d *Drive, _ *memfs.Mem) error { return d.SetEpochs(ctx, map[storage.PGID]storage.Epoch{1: 1}) },
		"sealing":           func(d *Drive, _ *memfs.Mem) error { return d.keeper.job(d.writer.sealOpen) },
		"a full disk": func(d *Drive, fs *memfs.Mem) error {
			fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: extentsName, Times: 1, Err: syscall.ENOSPC})
			_ = put(d, shardID(1, 2, 0), deferredBytes)
			return d.Failed()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := newMem(t)
				d := told(t, small(fs))
				before := d.Stats().Batches
				_, err := read(d, putDeferred(t, d, 0, 4), 0, 1)
				wantKind(t, err, errs.NotFound)
				testkit.Must(t, cause(d, fs))
				if syncs := d.Stats().Batches - before; syncs != 1 {
					t.Errorf("four stripes took %d syncs, want 1", syncs)
				}
				for _, d := range []*Drive{d, open(t, small(fs.CrashClone(1))), open(t, small(fs.CrashClone(2)))} {
					for stripe := range 4 {
						holds(t, d, shardID(1, 1, stripe), deferredBytes)
					}
				}
			})
		})
	}
}

func TestSyncAfterAPowerCutConfirmsOnlyAWholeChunk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, outcomes := newMem(t), map[bool]int{}
		putDeferred(t, told(t, small(fs)), 0, 4)
		for seed := range uint64(30) {
			d := told(t, small(fs.CrashClone(seed)))
			err := d.SyncChunk(ctx, putDeferred(t, d, 4, 6))
			for stripe := 0; stripe < 6 && err == nil; stripe++ {
				holds(t, d, shardID(1, 1, stripe), deferredBytes)
			}
			if outcomes[err == nil]++; d.SkippedData() {
				t.Errorf("with seed %d, the drive reports a loss of durable data, want only a torn write", seed)
			}
		}
		if len(outcomes) != 2 {
			t.Errorf("the chunk was confirmed %v, want both outcomes", outcomes)
		}
	})
}

func TestFailedSyncConfirmsNoDeferredShard(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, small(fs))
		last := putDeferred(t, d, 0, 4)
		fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: extentsName, Times: 1, Err: syscall.EIO})
		wantKind(t, d.SyncChunk(ctx, last), errs.DriveFailed)
		testkit.Must(t, d.Close())
		wantKind(t, told(t, small(fs)).SyncChunk(ctx, last), errs.NotFound)
	})
}
