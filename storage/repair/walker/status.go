package walker

import (
	"maps"
	"time"
)

// Status is the progress of a walk.
type Status struct {
	Name               string
	Period             time.Duration
	Began              time.Time // of the pass in progress; zero between passes
	Ended              time.Time // of the latest pass; zero if there was none
	Parts, PartsDone   int
	Done               float64       // estimated fraction of the pass
	Left               time.Duration // at the average rate of the pass; 0: unknown
	Late               bool          // the pass has taken more than its period
	Counts, LastCounts map[string]int64
}

// leftMax keeps the estimate of a pass that hardly moves from overflowing.
const leftMax = 10 * 365 * 24 * time.Hour

// Status returns the progress.
func (w *Walker[P]) Status() Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := Status{
		Name: w.cfg.Name, Period: w.cfg.Period, Began: timeOf(w.state.BeganMS), Ended: timeOf(w.state.EndedMS),
		Parts: len(w.state.Parts), Counts: maps.Clone(w.state.Counts), LastCounts: maps.Clone(w.state.LastCounts),
	}
	if s.Began.IsZero() {
		return s
	}
	elapsed := w.elapsedLocked()
	s.Late = s.Period > 0 && elapsed > s.Period
	if s.Done, s.PartsDone = w.state.progress(); s.Done > 0 {
		s.Left = time.Duration(min(float64(elapsed)*(1/s.Done-1), float64(leftMax)))
	}
	return s
}

// elapsedLocked returns the age of the pass. A start far in the future comes from a wrong clock, and must not keep
// the pass from being late.
func (w *Walker[P]) elapsedLocked() time.Duration {
	return w.cfg.Now().Sub(time.UnixMilli(w.state.BeganMS)).Abs()
}

// Target returns the time in which a pass should be done. The rest of the period is left for outages and busy days.
func Target(period time.Duration) time.Duration { return period / 4 * 3 }

// slack is the fraction by which a pass may trail its schedule, because each one begins with nothing done.
const slack = 0.05

func (w *Walker[P]) behindLocked() bool {
	done, _ := w.state.progress()
	return w.cfg.Period > 0 && done+slack < float64(w.elapsedLocked())/float64(Target(w.cfg.Period))
}

func (s *state[P]) progress() (fraction float64, finished int) {
	var done, size float64
	for _, p := range s.Parts {
		n := float64(max(p.Size, 1))
		if size += n; p.Finished {
			done, finished = done+n, finished+1
		} else {
			done += min(float64(p.Done), 0.99*float64(p.Size)) // the size is only an estimate
		}
	}
	return done / max(size, 1), finished
}

func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
