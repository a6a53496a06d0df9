package chunkio

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// TestHedging checks that a late shard is replaced once, after HedgeAfter. After that, its drive is not used first
// until it has responded.
func TestHedging(t *testing.T) {
	for _, size := range []int{1000, 1 << 20, 5 << 20} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(t, []int{2, 2, 2}, standard, withClock)
			data := randomBytes(rand.New(rand.NewPCG(1, 2)), size)
			refs := c.mustWrite(data)
			victim := c.holder(refs[0], 0)
			hang := make(chan struct{})
			victim.set(func(d *fakeDrive) { d.hang = hang })
			timed := func() time.Duration {
				start := time.Now()
				c.mustRead(refs, data, 0, int64(size))
				return time.Since(start)
			}
			if took := timed(); took != 300*time.Millisecond {
				t.Errorf("%d bytes: the first read took %v", size, took)
			}
			if took := timed(); took != 0 {
				t.Errorf("%d bytes: the second read took %v", size, took)
			}
			time.Sleep(time.Minute)
			if took := timed(); took != 0 {
				t.Errorf("%d bytes: a drive that hangs for a minute is asked again: %v", size, took)
			}
			close(hang)
			victim.set(func(d *fakeDrive) { d.hang = nil })
			time.Sleep(time.Minute)
			victim.reads.Store(0)
			if took := timed(); took != 0 || victim.reads.Load() == 0 {
				t.Errorf("%d bytes: the drive is back and not asked (%v)", size, took)
			}
			if n := c.plane.BytesInUse(); n != 0 {
				t.Errorf("%d bytes in use", n)
			}
		})
	}
}

// TestReadsThatHang checks that a read ends if too many drives hang, and that it waits for them if they are merely
// slow.
func TestReadsThatHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		data := randomBytes(rand.New(rand.NewPCG(1, 2)), 1<<20)
		refs := c.mustWrite(data)
		for _, d := range c.drives {
			d.set(func(d *fakeDrive) { d.onRead = 2 * time.Second })
		}
		start := time.Now()
		c.mustRead(refs, data, 0, 1<<20)
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("slow drives: %v", took)
		}
		time.Sleep(time.Minute)
		for _, d := range c.drives {
			d.set(func(d *fakeDrive) { d.onRead = 2 * time.Hour })
		}
		start = time.Now()
		if _, err := c.read(refs, 0, 1<<20); !errs.Is(err, errs.Unavailable) || time.Since(start) != 5300*time.Millisecond { // the replacements get their time, too
			t.Errorf("got %v after %v", err, time.Since(start))
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := c.plane.Read(ctx, io.Discard, testOwner, refs, 0, 10); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		time.Sleep(3 * time.Hour)
		if n := c.plane.BytesInUse(); n != 0 {
			t.Errorf("%d bytes in use", n)
		}
	})
}

func TestHedgesAgainstAQueueStayWithinTheirBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const clients = 40
		c, data := newCluster(t, []int{2, 2, 2}, standard, withClock), mebibytes(1)
		refs := c.mustWrite(data)
		c.queue(50*time.Millisecond, c.holder(refs[0], 0).id)
		var wg sync.WaitGroup
		for range clients {
			wg.Go(func() { c.mustRead(refs, data, 0, 1<<20) })
		}
		wg.Wait()
		var extra int64
		for i := 3; i < 6; i++ {
			extra += c.holder(refs[0], i).readBytes.Load()
		}
		if most := int64(hedgeBurstBytes + clients<<20/hedgeShare); extra == 0 || extra > most {
			t.Errorf("hedges read %d bytes, want some and at most %d", extra, most)
		}
		time.Sleep(time.Minute)
		c.idle()
	})
}

type slowWriter struct {
	pause time.Duration
	n     int
	limit int
}

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(w.pause)
	if w.n += len(p); w.limit > 0 && w.n > w.limit {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

// TestSlowClients checks that a slow client does not make drives count as slow.
func TestSlowClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		refs := c.mustWrite(make([]byte, 6<<20))
		w := &slowWriter{pause: 20 * time.Second}
		if err := c.plane.Read(context.Background(), w, testOwner, refs, 0, 6<<20); err != nil || w.n != 6<<20 {
			t.Fatalf("%d bytes, %v", w.n, err)
		}
		for _, d := range c.drives {
			if d := c.plane.drive(d.id); d.shunned.Load() != 0 || d.slowReads.Load() != 0 {
				t.Errorf("drive %s is suspected", d.id.Short())
			}
		}
		if err := c.plane.Read(context.Background(), &slowWriter{limit: 2 << 20}, testOwner, refs, 0, 6<<20); err != io.ErrClosedPipe {
			t.Errorf("got %v", err)
		}
		synctest.Wait()
		if n := c.plane.BytesInUse(); n != 0 {
			t.Errorf("%d bytes in use", n)
		}
	})
}

// TestLateGarbageIsNotServed checks that a late response cannot overwrite data that was computed in its place. The
// drive responds with garbage while the client is being served.
func TestLateGarbageIsNotServed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		data := randomBytes(rand.New(rand.NewPCG(1, 2)), 1<<20)
		refs := c.mustWrite(data)
		bad := c.holder(refs[0], 1)
		bad.onRead = 350 * time.Millisecond
		bad.bad[shardOf(refs[0], 0, 1)] = true
		var got []byte
		err := c.plane.Read(context.Background(), writerFunc(func(p []byte) (int, error) {
			time.Sleep(time.Second) // the late response arrives during this time
			got = append(got, p...)
			return len(p), nil
		}), testOwner, refs, 0, 1<<20)
		if err != nil || string(got) != string(data) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		synctest.Wait()
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

var _ storage.ShardStore = (*fakeDrive)(nil)

// TestSlowDriveIsNotWaitedFor checks that a drive that is known to be slow gets all data of a write, but that the write
// does not wait for it. The shard that the row marks as missing exists a little later.
func TestSlowDriveIsNotWaitedFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		victim := c.order[1].ID
		spaces := c.spaces(func(int, topology.Drive) int64 { return 50 })
		s := (*spaces)[victim]
		s.Slow = true
		(*spaces)[victim] = s
		c.plane.cfg.Spaces = func() *placement.Spaces { return spaces }
		c.drives[victim].set(func(d *fakeDrive) { d.onAppend, d.onRead = 100*time.Millisecond, 100*time.Millisecond })
		data := randomBytes(rand.New(rand.NewPCG(1, 2)), 3<<20)
		for _, size := range []int{1000, 200_000, 3 << 20} {
			start := time.Now()
			refs := c.mustWrite(data[:size])
			c.mustRead(refs, data, 0, int64(size))
			if took := time.Since(start); took != 0 {
				t.Errorf("%d bytes took %v", size, took)
			}
			at := slices.Index(c.group(refs[0]).Drives, victim)
			if at < 0 {
				if size > 100_000 {
					t.Fatal("every group of large data has all drives")
				}
				continue // a chunk without the slow drive
			}
			if size < 100_000 || refs[0].Missing != 1<<at {
				t.Errorf("%d bytes: shards %b are named as missing, the slow drive has %d", size, refs[0].Missing, at)
			}
			time.Sleep(time.Second)
			if missing, err := c.plane.CheckChunk(t.Context(), testOwner, refs[0]); err != nil || missing != 0 {
				t.Errorf("%d bytes: shards %b are lacking for good, %v", size, missing, err)
			}
		}
		c.idle()
	})
}
