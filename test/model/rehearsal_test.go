//go:build integration

package model

import (
	"testing"

	"cairn/test/testkit/tier"
)

func TestOffsiteRehearsalHasNoEffect(t *testing.T) {
	tier.Integration(t)
	load := func(uint64, int) Script { return loadScript(t, "testdata/offsite/rehearsal.txt") }
	checkRestores(t, load, 0, 1, 0, map[string]int{string(RestoreEffect): 1})
}
