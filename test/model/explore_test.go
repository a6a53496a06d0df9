//go:build integration

package model

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

var (
	exploreFor  = flag.Duration("model.for", time.Minute, "how long TestExplore tries new seeds")
	firstSeed   = flag.Uint64("model.seed", 0, "the first seed of TestExplore (0: from CAIRN_SEED) or of the thousand restores (0: 1)")
	shrinkRuns  = flag.Int("model.shrink", shrinkRunsMax, "how many runs may be spent on shrinking one failure")
	scriptsWith = flag.String("model.with", "", "TestExplore skips seeds whose script does not match this regular expression")
	replayFile  = flag.String("model.script", "testdata/smoke.txt", "the script that TestReplay runs")
)

const (
	shrinkRunsMax      = 120  // for one failure
	runsForAllCommands = 1000 // histories in which even the rarest command must have succeeded
)

// TestReplay runs one script. With -v, it shows the result of each step.
func TestReplay(t *testing.T) {
	r := runScript(loadScript(t, *replayFile))
	t.Log("\n" + strings.Join(r.trace, "\n"))
	for _, f := range r.failures {
		t.Errorf("want no failure, got %s %s", f.Check, f.Detail)
	}
}

func loadScript(t *testing.T, file string) Script {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	script, err := ParseScript(string(text))
	if err != nil {
		t.Fatalf("%s cannot be used: %v", file, err)
	}
	return script
}

// TestRandomHistoriesHaveOnlyKnownFailures runs the same seeds each time.
func TestRandomHistoriesHaveOnlyKnownFailures(t *testing.T) {
	tier.Release(t)
	const seeds = 48
	explore(t, Generate, 1, func(seed uint64) bool { return seed <= seeds }).requireChecks(t)
}

// TestExplore tries seed after seed, and reports what it has found and which operations have never met.
func TestExplore(t *testing.T) {
	tier.Release(t)
	first, end := *firstSeed, time.Now().Add(*exploreFor)
	if first == 0 {
		first = seed.Of(t)
	}
	e := explore(t, Generate, first, func(n uint64) bool { return n == first || time.Now().Before(end) })
	t.Log("\n" + e.String())
	if e.runs >= runsForAllCommands {
		e.requireChecks(t)
	}
	e.requireCommands(t, filter(operations(), func(op operation) bool { return op.feature != offsite }))
}

// requireCommands fails if a command of the operations has never succeeded in many runs.
func (e *exploration) requireCommands(t *testing.T, of []operation) {
	for _, command := range commandsOf(of) {
		if e.runs >= runsForAllCommands && !e.commands[command] {
			t.Errorf("want 'cairn %s' to succeed in some history, as operations.go declares", command)
		}
	}
}

// explore runs the histories of consecutive seeds on all processors. It shrinks the first new failure of each check.
func explore(t *testing.T, generate func(seed uint64) Script, first uint64, wanted func(seed uint64) bool) *exploration {
	known := loadKnownFailures(t)
	e := &exploration{counts: map[string]int{}, commands: map[string]bool{}, met: map[[2]string]bool{}, seeds: map[string][]uint64{}}
	selected, began := regexp.MustCompile(*scriptsWith), time.Now()
	var started atomic.Uint64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := first + started.Add(1) - 1; wanted(seed); seed = first + started.Add(1) - 1 {
				script := generate(seed)
				if !selected.MatchString(script.String()) {
					continue
				}
				r := runScript(script)
				if runs := e.addRun(r); runs%100 == 0 {
					t.Logf("%d histories are done", runs)
				}
				for _, f := range r.failures {
					if name := explanation(known, f); name != "" {
						if e.addFailure(name, seed) {
							t.Logf("after %v, seed %d shows the known failure %s", time.Since(began).Round(time.Second), seed, name)
						}
						continue
					}
					if e.addFailure("NEW "+string(f.Check), seed) {
						f = shrink(f, runScript, *shrinkRuns)
					}
					t.Errorf("seed %d breaks the check %q: %s\nSave this as a file, and run it with -run TestReplay -v -model.script FILE:\n\n%s",
						seed, f.Check, f.Detail, f.script)
				}
			}
		})
	}
	workers.Wait()
	return e
}

// exploration is the sum of many runs. It is safe for concurrent use.
type exploration struct {
	mu       sync.Mutex
	runs     int
	met      map[[2]string]bool  // pairs of operations that have run in one history
	commands map[string]bool     // that have succeeded
	seeds    map[string][]uint64 // by failure
	counts   map[string]int      // of checks that were made or left out
}

// requireChecks fails if exemptions have turned a check off altogether. Several of CI's seeds reach each of these, so
// the order of goroutines does not matter.
func (e *exploration) requireChecks(t *testing.T) {
	for _, check := range []Check{
		FalseTolerance, NoProgress, StuckQueue, NotExpired, SpaceKept, NotDurable, NotLinearizable, WrongRace, WrongResponse, WrongEvent,
		ZoneOutage, StuckWalk, interruptedStep,
	} {
		if e.counts[string(check)] == 0 {
			t.Errorf("want some history to reach %q, got only %v", check, e.counts)
		}
	}
}

// addRun records the steps that have run, and returns the number of runs.
func (e *exploration) addRun(r *result) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, command := range r.commands {
		e.commands[command] = true
	}
	for _, name := range slices.Concat(r.checked, r.excused) {
		e.counts[name]++
	}
	names := operationsIn(r.ran)
	for _, a := range names {
		for _, b := range names {
			e.met[[2]string{a, b}] = true
		}
	}
	e.runs++
	return e.runs
}

// addFailure reports whether a failure is the first one with this name.
func (e *exploration) addFailure(name string, seed uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.seeds[name] = append(e.seeds[name], seed)
	return len(e.seeds[name]) == 1
}

func (e *exploration) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Failures in %d histories, with their first seeds:\n", e.runs)
	for _, name := range sortedKeys(e.seeds) {
		seeds := slices.Sorted(slices.Values(e.seeds[name]))
		fmt.Fprintf(&b, "  %-28s %4d  %v\n", name, len(seeds), seeds[:min(len(seeds), 6)])
	}
	fmt.Fprintln(&b, "Checks that were made or left out:")
	for _, name := range sortedKeys(e.counts) {
		fmt.Fprintf(&b, "  %6d %s\n", e.counts[name], name)
	}
	fmt.Fprintln(&b, "Operations that have never run in the same history:")
	all, apart := operations(), 0
	for i, op := range all {
		var others []string
		for _, other := range all[i+1:] {
			if !e.met[[2]string{op.name, other.name}] {
				others = append(others, other.name)
			}
		}
		if apart += len(others); len(others) > 0 {
			fmt.Fprintf(&b, "  %s: %s\n", op.name, strings.Join(others, " "))
		}
	}
	fmt.Fprintf(&b, "%d of %d pairs have never met.\n", apart, len(all)*(len(all)-1)/2)
	return b.String()
}
