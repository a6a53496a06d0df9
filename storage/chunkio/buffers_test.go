package chunkio

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

func TestBufferSizes(t *testing.T) {
	last := 0
	for n := 1; n <= 1<<largest; n += 1 + n/97 {
		size, class := sizeFor(n), sizeClass(n)
		if size < n || n > 1<<smallest && size > n+n/8+1 || class >= sizes || sizeClass(size) != class || class < last {
			t.Fatalf("%d bytes: size %d, class %d of %d, class of its size %d", n, size, class, sizes, sizeClass(size))
		}
		last = class
	}
	if last != sizes-1 {
		t.Errorf("the largest class in use is %d of %d", last, sizes)
	}
}

func TestBuffersAreReusedAndBounded(t *testing.T) {
	p := newBuffers(1<<20, time.Second)
	a, _ := p.get(context.Background(), inbound, 100<<10)
	mem := &a.b[0]
	a.release()
	if a, _ = p.get(context.Background(), outbound, 90<<10); &a.b[0] != mem {
		t.Error("a free buffer of nearly the size was not reused")
	}
	a.release()
	var all []*buffer
	for range 10 {
		all = append(all, p.force(inbound, 200<<10))
	}
	for _, b := range all {
		b.release()
	}
	if p.mu.freeBytes > p.freeMax || p.inUse() != 0 {
		t.Errorf("%d bytes kept of %d, %d in use", p.mu.freeBytes, p.freeMax, p.inUse())
	}
	huge := p.force(inbound, 40<<20)
	huge.release()
	if p.mu.freeBytes > p.freeMax || p.inUse() != 0 {
		t.Errorf("%d bytes kept, %d in use", p.mu.freeBytes, p.inUse())
	}
	defer func() {
		if recover() == nil {
			t.Error("a double release goes unseen")
		}
	}()
	huge.release()
}

// TestWaitingForBuffers checks the order of waiting requests. Buffers of the same weight are served in order. Large
// buffers leave space for small ones, and small ones do not starve them. A request that exceeds the budget gets its
// turn alone.
func TestWaitingForBuffers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newBuffers(2<<20, time.Minute)
		first, _ := p.get(context.Background(), inbound, 1<<20)
		var mu sync.Mutex
		var order []int
		for i, n := range []int{900 << 10, 10 << 10, 5 << 20, 20 << 10} {
			go func() {
				b, err := p.get(context.Background(), inbound, n)
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
				time.Sleep(time.Second)
				b.release()
			}()
			synctest.Wait()
		}
		if p.tryGet(inbound, 900<<10) != nil {
			t.Error("overtaken")
		}
		if other := p.tryGet(outbound, 1<<20); other == nil {
			t.Error("one direction waits for the other")
		} else {
			other.release()
		}
		first.release()
		time.Sleep(time.Minute / 2)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if len(order) != 4 || order[3] != 2 {
			t.Errorf("served in order %v", order)
		}
		if p.inUse() != 0 {
			t.Errorf("%d bytes in use", p.inUse())
		}
		hold, _ := p.get(context.Background(), inbound, 1<<20)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := p.get(ctx, inbound, 1); !errs.Is(err, errs.Busy) {
			t.Errorf("got %v", err)
		}
		hold.release()
		if p.inUse() != 0 || len(p.mu.lanes[inbound].queue[0]) != 0 {
			t.Errorf("%d bytes in use, %d waiting", p.inUse(), len(p.mu.lanes[inbound].queue[0]))
		}
	})
}

// TestRoomForSmallBuffers checks that small buffers are available however many large ones clients hold, and tiny
// buffers however many small ones they hold.
func TestRoomForSmallBuffers(t *testing.T) {
	p := newBuffers(32<<20, time.Second)
	fill := func(n int) (got int) {
		for p.tryGet(inbound, n) != nil {
			got++
		}
		return got
	}
	large, small, tiny := fill(1<<20), fill(64<<10), fill(4<<10)
	if large != 10 || small != 32 || tiny != 1024 {
		t.Errorf("%d buffers of 1 MiB, then %d of 64 KiB, then %d of 4 KiB out of 16 MiB", large, small, tiny)
	}
	if p.tryGet(inbound+background, 1<<20) == nil {
		t.Error("background work has no memory left")
	}
}

func TestBuffersOfHangingDrivesFreeTheirLaneUpToALimit(t *testing.T) {
	const budget, size = 16 << 20, 1 << 20
	p := newBuffers(budget, time.Second)
	var held []*buffer
	for b := p.tryGet(inbound, size); b != nil && len(held) < 100; b = p.tryGet(inbound, size) {
		p.chargeAsLag(b)
		p.chargeAsLag(b) // a second drive holds it too
		held = append(held, b)
	}
	if want := budget/2 + p.mu.lanes[inbound].limit(weightOf(size)); p.inUse() != want {
		t.Errorf("hanging drives hold %d bytes, want %d", p.inUse(), want)
	}
	for _, b := range held {
		b.release()
	}
	for d := range p.mu.lanes {
		if used := p.mu.lanes[d].used; used != 0 {
			t.Errorf("lane %d counts %d bytes after all releases, want 0", d, used)
		}
	}
}

func TestWaitForBuffersLastsWhileSlowLinksReleaseThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size = 1 << 20
		p := newBuffers(4*size, time.Second) // one buffer at a time
		p.backlog = func() int64 { return size }
		var running sync.WaitGroup
		for range 20 {
			running.Go(func() {
				b, err := p.get(t.Context(), outbound, size)
				if err != nil {
					t.Errorf("the queue advances, but: %v", err)
					return
				}
				time.Sleep(3 * time.Second)
				b.release()
			})
		}
		running.Wait()
		defer p.force(outbound, size).release()
		if _, err := p.get(t.Context(), outbound, size); !errs.Is(err, errs.Busy) {
			t.Errorf("the queue does not advance: got %v, want Busy", err)
		}
	})
}
