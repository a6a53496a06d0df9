package overview

import (
	"slices"
	"time"
)

// forecast estimates how long the remaining work will take, from the amounts that were left at several times. It uses
// the last third of the time so far, or half a minute. This is long enough to be stable while the load from clients
// varies, and short enough to follow a drive that has become slower. The zero value has no data. A forecast is not safe
// for concurrent use.
type forecast struct {
	seen []reading // oldest first; the first one is the start
	left float64
}

// reading is the amount of work done up to a time.
type reading struct {
	at   time.Time
	done float64
}

const (
	readingsMax   = 128 // above this number, every second one is removed
	forecastLeast = 30 * time.Second
	forecastPart  = 3
)

// note adds the amount that is left now. If the amount has risen, there is more work. This does not reduce the work
// done.
func (f *forecast) note(now time.Time, left float64) {
	done := 0.0
	if n := len(f.seen); n > 0 {
		done = f.seen[n-1].done + max(0, f.left-left)
	}
	f.left = left
	f.seen = append(f.seen, reading{now, done})
	if len(f.seen) > readingsMax {
		kept := f.seen[:1]
		for i := 2; i < len(f.seen); i += 2 {
			kept = append(kept, f.seen[i])
		}
		f.seen = kept
	}
}

// rate returns the work recently done per second. It returns 0 if none was done, or if the rate is not known yet.
func (f *forecast) rate() float64 {
	n := len(f.seen)
	if n < 2 {
		return 0
	}
	last := f.seen[n-1]
	since := last.at.Add(-max(forecastLeast, last.at.Sub(f.seen[0].at)/forecastPart))
	// The start says little about the rest. Work can begin late, and the amount can jump while the plan settles. So the
	// first interval with progress counts only while it is the only one.
	first := min(max(0, slices.IndexFunc(f.seen, func(r reading) bool { return r.done > 0 })), n-2)
	from := f.seen[first]
	for _, r := range f.seen[first : n-1] {
		if r.at.After(since) {
			break
		}
		from = r
	}
	took := last.at.Sub(from.at).Seconds()
	if took <= 0 {
		return 0
	}
	return (last.done - from.done) / took
}

// eta returns the approximate time that the rest will take. It returns 0 if no estimate is possible: within the first
// half minute, until a quarter of the work is done, the rate describes the start rather than the rest.
func (f *forecast) eta() time.Duration {
	rate := f.rate()
	if rate <= 0 || f.seen[len(f.seen)-1].at.Sub(f.seen[0].at) < forecastLeast && f.done() < (f.done()+f.left)/4 {
		return 0
	}
	return time.Duration(min(f.left/rate, forecastMost.Seconds()) * float64(time.Second))
}

// forecastMost is the longest time that a forecast reports.
const forecastMost = 10 * 365 * 24 * time.Hour

// done returns the amount of work done since the start.
func (f *forecast) done() float64 {
	if len(f.seen) == 0 {
		return 0
	}
	return f.seen[len(f.seen)-1].done
}
