//go:build integration

package model

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"

	"cairn/test/testkit/tier"
)

var showSteps = flag.Bool("model.steps", false, "the tests of restores and setups show the result of each step")

// TestThousandRestoresGiveTheStateOfTheirTimes runs the same seeds each time, unless -model.seed selects others.
func TestThousandRestoresGiveTheStateOfTheirTimes(t *testing.T) {
	tier.Release(t)
	const histories, rounds = 18, 14
	checkRestores(t, GenerateRestores, cmp.Or(*firstSeed, 1), histories, rounds, map[string]int{
		exactRestore: 1000,
		afterSplit:   100, afterMerge: 100, afterTransition: 100, afterLostDrive: 100, afterReplication: 100, afterRestart: 100,
		afterExpiration: 50, afterScrub: 10, afterFailover: 20, withoutHistory: 20, duringPowerCut: 20, duringWrite: 20, freedHistory: 15,
	})
}

// TestRestoresGiveTheStateOfTheirTimes is the short form: one bucket without versioning, one with a mirror, and one
// without history.
func TestRestoresGiveTheStateOfTheirTimes(t *testing.T) {
	tier.Integration(t)
	checkRestores(t, GenerateRestores, 1, 3, 2, map[string]int{exactRestore: 10, afterScrub: 1, freedHistory: 1})
}

func TestThousandRestoresAfterDisastersTellTheTruth(t *testing.T) {
	tier.Release(t)
	const histories, rounds = 32, 4
	checkRestores(t, GenerateDisasters, cmp.Or(*firstSeed, 1), histories, rounds, map[string]int{
		disasterRestore: 1000, equalEverywhere: 400, admittedGap: 100,
		afterForcedFailover: 100, afterReturn: 100, afterBackup: 30, afterKeyDeletion: 30,
	})
}

// TestRestoresAfterDisastersTellTheTruth is the short form: a failback and a restored backup.
func TestRestoresAfterDisastersTellTheTruth(t *testing.T) {
	tier.Integration(t)
	checkRestores(t, GenerateDisasters, 1, 1, 2, map[string]int{equalEverywhere: 3, admittedGap: 2})
}

// checkRestores runs the histories of consecutive seeds, and requires a minimum of each kind of check.
func checkRestores(t *testing.T, generate func(seed uint64, rounds int) Script, first, histories uint64, rounds int, minimum map[string]int) {
	var mu sync.Mutex
	counts := map[string]int{}
	t.Run("seed", func(t *testing.T) {
		for seed := first; seed < first+histories; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r := runScript(generate(seed, rounds))
				if *showSteps {
					t.Log("\n" + strings.Join(r.trace, "\n"))
				}
				for _, f := range r.failures {
					t.Errorf("want no failure, got %s %s\nSave this as a file, and run it with -run TestReplay -v -model.script FILE:\n\n%s", f.Check, f.Detail, f.script)
				}
				mu.Lock()
				defer mu.Unlock()
				for _, name := range r.checked {
					counts[name]++
				}
			})
		}
	})
	for _, name := range sortedKeys(counts) {
		t.Logf("%5d %s", counts[name], name)
	}
	for _, name := range sortedKeys(minimum) {
		if counts[name] < minimum[name] {
			t.Errorf("want a count of at least %d for %q, got %d", minimum[name], name, counts[name])
		}
	}
}
