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

// TestShare checks that background work can use the entire drive while there are no clients, and half of its time
// while there are some: one call at a time on a hard disk, also if only its probes reveal it, and one cohort on an SSD.
func TestShare(t *testing.T) {
	testShare(t, true, 0, 1)
	testShare(t, false, seekMin, 1)
	testShare(t, false, 0, 8)
}

func testShare(t *testing.T, rotating bool, probeTime time.Duration, togetherMax int64) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		cfg := small(fs)
		cfg.Rotating = rotating
		d := told(t, cfg)
		id := shardID(1, 1, 0)
		testkit.Must(t, put(d, id, 5000))
		if probeTime == 0 {
			probeSmall(t, d)
		} else {
			undo := fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: probeTime})
			probeSmall(t, d)
			undo()
		}
		undo := fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: 10 * time.Millisecond})
		var did atomic.Int64
		work := func(span time.Duration, callers int) int64 {
			ctx, cancel := context.WithTimeout(t.Context(), span)
			defer cancel()
			did.Store(0)
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					for ctx.Err() == nil {
						if d.Behind().ReadAt(ctx, id, 0, make([]byte, 100)) == nil {
							did.Add(1)
						}
					}
				})
			}
			wg.Wait()
			return did.Load()
		}
		work(time.Millisecond, 8) // notices that there was a client
		time.Sleep(clientsStay)
		if work(time.Second, 8) < 790 {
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
		if n := work(time.Second, 1); n < 45 || n > 60 {
			t.Errorf("%d calls of 10 ms in a second beside clients", n)
		}
		if n := work(time.Second, 8); n < 45*max(1, togetherMax/2) || n > 60*togetherMax {
			t.Errorf("got %d concurrent calls of 10 ms in a second beside clients, want about 50 turns of up to %d", n, togetherMax)
		}
		undo()
		defer fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "extents", Delay: restMin / 4})()
		if n := work(100*restMin, 1); n < 180 || n > 220 {
			t.Errorf("got %d calls whose pauses are added up, want about 200 in the time of 400", n)
		}
		close(stop)
		synctest.Wait()
	})
}

func TestTurnThatClientsShareCountsHalfExceptOnHardDisks(t *testing.T) {
	const turn = 40 * time.Millisecond
	for rotating, want := range map[bool]time.Duration{false: turn / 2, true: turn} {
		bubble.Test(t, func(t *testing.T) {
			cfg := small(newMem(t))
			cfg.Rotating = rotating
			d := told(t, cfg)
			testkit.Must(t, put(d, shardID(1, 1, 0), 5000))
			probeSmall(t, d)
			leave, err := d.share.enter(t.Context(), d)
			testkit.Must(t, err)
			testkit.Must(t, put(d, shardID(1, 2, 0), 5000))
			time.Sleep(turn)
			leave()
			if got := time.Until(d.share.rest); got != want {
				t.Errorf("rotating %v: got a pause of %v, want %v", rotating, got, want)
			}
		})
	}
}

func TestBackgroundReadOfAnSSDDoesNotWaitForThePauseAfterASync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, small(fs))
		id := shardID(1, 1, 0)
		testkit.Must(t, put(d, id, 5000))
		probeSmall(t, d)
		leave, err := d.share.enterCohort(t.Context(), d, 1) // as an append does
		testkit.Must(t, err)
		time.Sleep(50 * time.Millisecond)
		leave()
		began := time.Now()
		testkit.Must(t, d.Behind().ReadAt(t.Context(), id, 0, make([]byte, 100)))
		if took := time.Since(began); took != 0 {
			t.Errorf("the read took %v, want no wait", took)
		}
	})
}

func probeSmall(t *testing.T, d *Drive) {
	t.Helper()
	_, _, err := d.Probe(t.Context(), false)
	testkit.Must(t, err)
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
