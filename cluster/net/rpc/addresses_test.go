package rpc

import (
	"fmt"
	"slices"
	"testing"
)

func TestRepeatedAttemptsTryEveryAddressEarly(t *testing.T) {
	for count := 1; count <= 70; count++ {
		var all []string
		for i := range count {
			all = append(all, fmt.Sprint("host", i))
		}
		early := map[string]bool{}
		for failures := range (count + addressesPerTurn - 1) / addressesPerTurn {
			turn := addressesToTry(all, failures)
			if turn[0] != all[0] || len(turn) != min(count, addressesMax) || (failures == 0 && !slices.Equal(turn, all[:len(turn)])) {
				t.Fatalf("%d addresses after %d failures: want the best first, and at most %d, got %v", count, failures, addressesMax, turn)
			}
			for _, addr := range turn[:min(len(turn), 1+addressesPerTurn)] {
				early[addr] = true
			}
		}
		if len(early) != count {
			t.Errorf("want each of %d addresses early in some attempt, got %d", count, len(early))
		}
	}
}
