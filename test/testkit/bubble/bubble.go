// Package bubble runs tests in the bubbles of testing/synctest, where time passes only when all
// goroutines wait.
//
// Every test uses it instead of synctest.Test, which test/layering enforces. Under the race
// detector of Go 1.26, a bubble on several processors can crash the whole test binary, without an
// error in cairn (https://go.dev/issue/78156). All fake timers of a bubble share one context of the
// detector. A goroutine that receives from a due timer uses it, while the bubble's root or another
// such goroutine may do the same on another processor. On a single processor, nothing else can run
// in that moment. The detector still finds every race, because it checks the order of events, not
// what happened to run at the same time.
package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test runs f in a bubble, as synctest.Test does. Under the race detector, the entire process uses only one processor
// until the last concurrent bubble has ended.
//
// Goroutines that are left at the end cause a panic, unless a failed drive has abandoned its Pebble in this bubble.
// Whether that happens depends on what Pebble was doing at that moment, so no test that fails a drive can rule it out.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	run(t, f, hasAbandonedPebble)
}

// TestWithFailedDrive is Test for a drive that fails while it is open. Its Pebbles are never closed, so their
// goroutines may remain even if none was blocked in a change.
func TestWithFailedDrive(t *testing.T, f func(*testing.T)) {
	t.Helper()
	run(t, f, func(bubble string) bool { return hasAbandonedPebble(bubble) || hasOnlyPebble(allStacks(), bubble) })
}

func run(t *testing.T, f func(*testing.T), mayLeak func(bubble string) bool) {
	t.Helper()
	if raceEnabled {
		t.Cleanup(one.enter())
	}
	var name string
	defer func() {
		panicked := recover()
		if err, ok := panicked.(error); panicked != nil && !(ok && leftGoroutines(err) && mayLeak(name)) {
			panic(panicked)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		name = currentBubble()
		f(t)
	})
}

// processors manages the GOMAXPROCS of the process while bubbles run in it.
type processors struct {
	mu      sync.Mutex
	bubbles int
	before  int
}

var one processors

// enter limits the process to one processor until the returned function has been called by this bubble and by all other
// bubbles that run at the same time.
func (p *processors) enter() (leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bubbles++; p.bubbles == 1 {
		p.before = runtime.GOMAXPROCS(1)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.bubbles--; p.bubbles == 0 {
			runtime.GOMAXPROCS(p.before)
		}
	}
}
