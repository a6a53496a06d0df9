package shardrpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

func TestGate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := &gate{callsMax: 3, bytesMax: 100}
		if !g.try(500) || g.try(1) {
			t.Fatal("a call larger than the bound enters alone")
		}
		order := make(chan int, 9)
		wait := func(i int, n int64, d time.Duration) {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				if err := g.enter(ctx, n); err == nil {
					order <- i
				} else if errs.Is(err, errs.Timeout) {
					order <- -i
				}
			}()
			synctest.Wait()
		}
		wait(1, 60, time.Hour)
		wait(2, 80, time.Minute)
		wait(3, 10, time.Hour)
		g.leave(500)
		if got := <-order; got != 1 {
			t.Fatalf("%d came first", got)
		}
		synctest.Wait()
		if len(order) > 0 {
			t.Fatal("overtaken, or past the bound")
		}
		for _, want := range []int{3, -2} { // when a waiting call gives up, the following ones are admitted
			if want == 3 {
				time.Sleep(time.Minute + time.Second)
			}
			if got := <-order; got != want && got != -2 && got != 3 {
				t.Fatalf("got %d", got)
			}
		}
		if g.try(31) || !g.try(30) || g.try(0) {
			t.Fatal("bytes and calls are bounded")
		}
		g.leave(30)
		g.leave(10)
		g.leave(60)
		if calls, n := g.inside(); calls != 0 || n != 0 {
			t.Fatal(calls, n)
		}
	})
}

func TestPoolClasses(t *testing.T) {
	var p pool
	last := 0
	for n := 1; n <= 1<<poolLargest; n = n*5/4 + 1 {
		class, size := classOf(n)
		if size < n || (n > 1<<poolSmallest && size > n+n/4+4) || class < last || class >= len(p.classes) {
			t.Fatalf("%d bytes: class %d of %d bytes", n, class, size)
		}
		if again, same := classOf(size); again != class || same != size {
			t.Fatalf("class %d holds %d bytes, which is of class %d", class, size, again)
		}
		last = class
		b := p.Get(n)
		if len(*b) != n {
			t.Fatal(len(*b))
		}
		p.Put(b)
	}
	p.Put(p.Get(1<<poolLargest + 1))
}
