//go:build integration

package model

import (
	"testing"
	"time"

	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestOffsiteHistoriesPass runs the scripts that show each claim about backups and tiers.
func TestOffsiteHistoriesPass(t *testing.T) {
	tier.Integration(t)
	files := []string{"backup", "tier", "months-off", "levels-off"}
	load := func(n uint64, _ int) Script { return loadScript(t, "testdata/offsite/"+files[n]+".txt") }
	checkRestores(t, load, 0, uint64(len(files)), 0, map[string]int{
		drilledBackup: 1, drilledTier: 1, restoredStore: 1, prunedRound: 1, prunedPack: 1, pausedWrite: 1, roundAfterLoss: 1,
		tieredObject: 1, refusedRead: 1, dataAtHome: 1, string(EarlyLocalDelete): 1, string(FalseRetrieval): 1,
		relinkedObject: 1, string(LeftBucketWritten): 1, string(BucketGrows): 1,
	})
}

func TestRandomOffsiteHistoriesPass(t *testing.T) {
	tier.Release(t)
	checkRestores(t, GenerateOffsite, 1, 2, 3, map[string]int{drilledBackup: 1})
}

// TestExploreOffsite tries seed after seed, like TestExplore.
func TestExploreOffsite(t *testing.T) {
	tier.Release(t)
	first, end := *firstSeed, time.Now().Add(*exploreFor)
	if first == 0 {
		first = seed.Of(t)
	}
	generate := func(seed uint64) Script { return GenerateOffsite(seed, 8) }
	e := explore(t, generate, first, func(n uint64) bool { return n == first || time.Now().Before(end) })
	t.Logf("%d histories have made these checks: %v", e.runs, e.counts)
	e.requireCommands(t, offsiteOperations())
}
