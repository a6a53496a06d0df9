package overview

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
)

// TestForecast: once a quarter of the work is done, the estimate of the remaining time is off by at most a fifth of the
// total time, however the rate changes.
func TestForecast(t *testing.T) {
	const all = 1e12
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	for name, rate := range map[string]func(at time.Duration, done float64) float64{
		"steady":               func(time.Duration, float64) float64 { return 1e9 },
		"short":                func(time.Duration, float64) float64 { return 4e10 },
		"days":                 func(time.Duration, float64) float64 { return 4e6 },
		"clients come and go":  func(at time.Duration, _ float64) float64 { return 1e9 * (0.3 + float64(at/(20*time.Second)%2)) },
		"uneven":               func(time.Duration, float64) float64 { return 2e9 * rnd.Float64() },
		"slower and slower":    func(_ time.Duration, done float64) float64 { return 1e9 * (1 - 0.3*done/all) },
		"half as fast early":   func(_ time.Duration, done float64) float64 { return 1e9 / (1 + math.Floor(min(1, done/all/0.15))) },
		"a pause at the begin": func(at time.Duration, _ float64) float64 { return 1e9 * min(1, float64(at/(2*time.Minute))) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				type told struct {
					at  time.Duration
					eta time.Duration
				}
				var f forecast
				var said []told
				began, done := time.Now(), 0.0
				step := time.Second
				if name == "days" {
					step = time.Minute
				}
				for done < all {
					at := time.Since(began)
					f.record(time.Now(), all-done)
					if done >= all/4 {
						said = append(said, told{at, f.eta()})
					}
					time.Sleep(step)
					done += rate(at, done) * step.Seconds()
				}
				total := time.Since(began)
				for _, s := range said {
					if off := (s.at + s.eta - total).Abs(); off > total/5 || s.eta == 0 {
						t.Fatalf("after %v of %v: %v left", s.at, total, s.eta)
					}
				}
				if len(said) < 10 || len(f.samples) > samplesMax {
					t.Errorf("looked %d times, keeps %d", len(said), len(f.samples))
				}
			})
		})
	}
}

// Data moves in batches, so two samples in a row can each show only a small part of the work.
func TestEarlyEstimatesTolerateALateBatch(t *testing.T) {
	const total, interval = 10 * time.Minute, 5 * time.Second
	for late := 3 * interval; late < total/4; late += interval {
		f, start, left := &forecast{}, time.Now(), total
		for at := time.Duration(0); at <= late; at += interval {
			f.record(start.Add(at), left.Seconds())
			if at < late-2*interval {
				left -= interval
			} else {
				left -= interval / 5
			}
		}
		got, want := f.eta(), total-late
		if unknown := got == 0 && late < time.Minute; !unknown && (got-want).Abs() > total/5 {
			t.Errorf("after %v, the estimate is %v; want %v, within a fifth of %v", late, got, want, total)
		}
	}
}

// TestForecastOfMoreWork: work that is added in the meantime increases the remaining work, and there is no estimate
// without progress.
func TestForecastOfMoreWork(t *testing.T) {
	now := time.Unix(1000, 0)
	var f forecast
	if f.eta() != 0 || f.done() != 0 {
		t.Error("it knows something")
	}
	for i := range 60 {
		left := 1000 - 10*float64(i)
		if i >= 30 {
			left += 500
		}
		f.record(now.Add(time.Duration(i)*time.Second), left)
	}
	if got := f.eta(); got < 85*time.Second || got > 100*time.Second {
		t.Errorf("910 left at 10 a second: %v", got)
	}
	for i := range 60 {
		f.record(now.Add(time.Duration(60+i)*time.Second), 910)
	}
	if got := f.eta(); got != 0 {
		t.Errorf("nothing has moved for a minute: %v", got)
	}
}

// TestForecastIgnoresTheStart: neither a jump at the start nor a late start changes the estimate.
func TestForecastIgnoresTheStart(t *testing.T) {
	for _, lefts := range [][]float64{{100, 80, 72}, {100, 100, 100, 96, 88, 80, 72}} {
		f, start := &forecast{}, time.Now()
		for i, left := range lefts {
			f.record(start.Add(time.Duration(i)*5*time.Second), left)
		}
		if got := f.eta().Round(time.Second); got != 45*time.Second {
			t.Errorf("%v: %v", lefts, got)
		}
	}
}
