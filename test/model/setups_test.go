//go:build integration

package model

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"testing"

	"cairn/test/testkit/tier"
)

// TestTwoHundredSetupsSurviveExactlyWhatStatusSays runs the same seeds each time, unless -model.seed selects others.
func TestTwoHundredSetupsSurviveExactlyWhatStatusSays(t *testing.T) {
	tier.Release(t)
	var seeds []uint64
	for n := range uint64(200) {
		seeds = append(seeds, cmp.Or(*firstSeed, 1)+n)
	}
	checkSetups(t, seeds...)
}

func TestSetupsSurviveExactlyWhatStatusSays(t *testing.T) {
	tier.Integration(t)
	checkSetups(t, 1, 2, 6, 11, 14, 27)
}

// checkSetups runs the setups of some seeds, and requires every kind of loss among them.
func checkSetups(t *testing.T, seeds ...uint64) {
	var mu sync.Mutex
	counts := map[string]int{}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range seeds {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r := runScript(Script{Setup: seed})
				if trace := strings.Join(r.trace, "\n"); len(r.failures) > 0 {
					t.Errorf("want no failure, got\n%s", trace)
				} else if *showSteps {
					t.Log("\n" + trace)
				}
				mu.Lock()
				defer mu.Unlock()
				for _, name := range r.checked {
					counts[name]++
				}
			})
		}
	})
	losses := []string{lossWithRecovery, lossOfDataDir, lossOfSharedDisk, lossOfSharedHost}
	for _, name := range append(losses, string(FalseTolerance), string(TooCautious)) {
		if t.Logf("%5d %s", counts[name], name); counts[name] == 0 {
			t.Errorf("want a check that counts as %q", name)
		}
	}
}
