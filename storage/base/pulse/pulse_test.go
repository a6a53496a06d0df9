package pulse

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestAfter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) { // the clock of a bubble begins at a full second
		for _, c := range []struct{ at, d, want time.Duration }{
			{0, time.Second, time.Second},
			{100 * time.Millisecond, time.Second, 900 * time.Millisecond},
			{700 * time.Millisecond, time.Second, 1300 * time.Millisecond},
			{0, time.Hour, time.Hour},
			{10 * time.Millisecond, 200 * time.Millisecond, 190 * time.Millisecond},
			{110 * time.Millisecond, 500 * time.Millisecond, 490 * time.Millisecond},
			{10 * time.Millisecond, 50 * time.Millisecond, 50 * time.Millisecond},
		} {
			time.Sleep(time.Until(time.Now().Add(time.Second).Truncate(time.Second).Add(c.at)))
			if got := After(c.d); got != c.want {
				t.Errorf("%v after a full second, about %v: %v, want %v", c.at, c.d, got, c.want)
			}
		}
	})
}

func TestWithin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, c := range []struct{ at, d, want time.Duration }{
			{0, time.Second, time.Second},
			{10 * time.Millisecond, time.Second, 990 * time.Millisecond},
			{10 * time.Millisecond, 500 * time.Millisecond, 390 * time.Millisecond},
			{110 * time.Millisecond, 90 * time.Millisecond, 90 * time.Millisecond},
			{110 * time.Millisecond, 50 * time.Millisecond, 50 * time.Millisecond},
		} {
			time.Sleep(time.Until(time.Now().Add(time.Second).Truncate(time.Second).Add(c.at)))
			if got := Within(c.d); got != c.want {
				t.Errorf("%v after a full second, at most %v: %v, want %v", c.at, c.d, got, c.want)
			}
		}
	})
}

func TestTickersTickTogether(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := NewTicker(time.Second)
		time.Sleep(300 * time.Millisecond)
		b := NewTicker(2 * time.Second)
		for range 5 {
			<-a.C
			<-a.C
			at := time.Now()
			if <-b.C; time.Since(at) != 0 {
				t.Errorf("the second ticks %v after the first", time.Since(at))
			}
		}
		a.Stop()
		b.Stop()
		time.Sleep(time.Minute)
		select {
		case <-a.C:
			t.Error("it ticks after Stop")
		default:
		}
	})
}
