package drive

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestShare checks that background work can use the entire drive while there are no clients, and half of its time, one
// call at a time, while there are some.
func TestShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, small(fs))
		id := shardID(1, 1, 0)
		testkit.Must(t, put(d, id, 5000))
		undo := fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: 10 * time.Millisecond})
		var did atomic.Int64
		work := func(span time.Duration) int64 {
			ctx, cancel := context.WithTimeout(t.Context(), span)
			defer cancel()
			did.Store(0)
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					for ctx.Err() == nil {
						if storage.Behind(d).ReadAt(ctx, id, 0, make([]byte, 100)) == nil {
							did.Add(1)
						}
					}
				})
			}
			wg.Wait()
			return did.Load()
		}
		work(time.Millisecond) // notices that there was a client
		time.Sleep(clientsStay)
		if work(time.Second) < 790 {
			t.Errorf("%d calls in a second without clients", did.Load())
		}
		stop := make(chan struct{})
		go func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(50 * time.Millisecond):
					_ = d.ReadAt(context.Background(), id, 0, make([]byte, 100))
				}
			}
		}()
		time.Sleep(100 * time.Millisecond)
		if n := work(time.Second); n < 45 || n > 60 {
			t.Errorf("%d calls of 10 ms in a second beside clients", n)
		}
		undo()
		defer fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: restMin / 4})()
		if n := work(100 * restMin); n < 180 || n > 220 {
			t.Errorf("got %d calls whose pauses are added up, want about 200 in the time of 400", n)
		}
		close(stop)
		synctest.Wait()
	})
}

// TestProbe checks that a probe returns the time of a read and of a write, and leaves no data in the cache.
func TestProbe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, small(fs))
		d.Used()
		if read, _, err := d.Probe(t.Context(), false); read != 0 || err != nil || d.Used() {
			t.Errorf("an empty drive: %v, %v", read, err)
		}
		for i := range 10 {
			testkit.Must(t, put(d, shardID(storage.PGID(1+i%3), uint64(i), 0), 5000))
		}
		if !d.Used() || d.Used() {
			t.Error("it does not know that it is used")
		}
		defer fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: 20 * time.Millisecond})()
		defer fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "probe", Delay: 30 * time.Millisecond})()
		for range 10 {
			if read, write, err := d.Probe(t.Context(), false); read != 20*time.Millisecond || write != 30*time.Millisecond || err != nil {
				t.Errorf("%v, %v, %v", read, write, err)
			}
		}
		if d.Used() {
			t.Error("it takes its own probes for use")
		}
	})
}
