package overview

import (
	"slices"
	"time"
)

// forecast estimates how long the remaining work will take, from the amounts that were left at several times. It uses
// the last third of the time so far, or a minute. This is long enough to be stable while the load from clients
// varies, and short enough to follow a drive that has become slower. The zero value has no data. A forecast is not safe
// for concurrent use.
type forecast struct {
	samples []progressSample // oldest first; the first one is the start
	left    float64
}

// progressSample is the amount of work done up to a time.
type progressSample struct {
	at   time.Time
	done float64
}

const (
	samplesMax        = 128         // above this number, every second one is removed
	forecastWindowMin = time.Minute // data moves in batches, and a late one must not distort the rate by a fifth
	forecastPart      = 3
)

// record adds the amount that is left now. If the amount has risen, there is more work. This does not reduce the work
// done.
func (f *forecast) record(now time.Time, left float64) {
	done := 0.0
	if n := len(f.samples); n > 0 {
		done = f.samples[n-1].done + max(0, f.left-left)
	}
	f.left = left
	f.samples = append(f.samples, progressSample{now, done})
	if len(f.samples) > samplesMax {
		kept := f.samples[:1]
		for i := 2; i < len(f.samples); i += 2 {
			kept = append(kept, f.samples[i])
		}
		f.samples = kept
	}
}

// rate returns the work recently done per second. It returns 0 if none was done, or if the rate is not known yet.
func (f *forecast) rate() float64 {
	n := len(f.samples)
	if n < 2 {
		return 0
	}
	last := f.samples[n-1]
	since := last.at.Add(-max(forecastWindowMin, last.at.Sub(f.samples[0].at)/forecastPart))
	// The start says little about the rest. Work can begin late, and the amount can jump while the plan settles. So the
	// first interval with progress counts only while it is the only one.
	first := min(max(0, slices.IndexFunc(f.samples, func(r progressSample) bool { return r.done > 0 })), n-2)
	from := f.samples[first]
	for _, r := range f.samples[first : n-1] {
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
// minute, until a quarter of the work is done, the rate describes the start rather than the rest.
func (f *forecast) eta() time.Duration {
	rate := f.rate()
	if rate <= 0 || f.samples[len(f.samples)-1].at.Sub(f.samples[0].at) < forecastWindowMin && f.done() < (f.done()+f.left)/4 {
		return 0
	}
	return time.Duration(min(f.left/rate, forecastMax.Seconds()) * float64(time.Second))
}

// forecastMax is the longest time that a forecast reports.
const forecastMax = 10 * 365 * 24 * time.Hour

// done returns the amount of work done since the start.
func (f *forecast) done() float64 {
	if len(f.samples) == 0 {
		return 0
	}
	return f.samples[len(f.samples)-1].done
}
