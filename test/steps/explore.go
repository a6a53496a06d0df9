//go:build unix

package steps

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Explore runs searches for about the given time, beginning with the one that has waited longest. It starts a search
// only if its expected duration fits into the time that is left, and never interrupts one. It also returns the searches
// that did not fit. They come first in the next call, so repeated calls reach every search that is within the limit.
func (t *Table) Explore(out io.Writer, limit time.Duration) (results []Result, deferred []Step, err error) {
	searches := t.filter(func(s Step) bool { return s.HasGate(Explore) })
	slices.SortStableFunc(searches, func(a, b Step) int { return lastRun(a).Compare(lastRun(b)) })
	left := limit
	for _, s := range searches {
		if s.Expected > left {
			deferred = append(deferred, s)
			continue
		}
		ran, err := t.Run(out, []Step{s}, Verbose)
		if err != nil {
			return results, deferred, err
		}
		results = append(results, ran[0])
		left -= time.Duration(ran[0].Seconds * float64(time.Second))
	}
	return results, deferred, nil
}

// lastRun returns when the step last wrote a log in this clone, or the zero time.
func lastRun(s Step) (last time.Time) {
	logs, _ := filepath.Glob(recordDir + s.Name + ".*.log") // names of steps are valid patterns
	for _, log := range logs {
		if info, err := os.Stat(log); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}
