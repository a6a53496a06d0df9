package controller

import (
	"testing"
	"time"

	"cairn/cluster/plan"
)

func TestGroupThatWaitsLaterIsSearchedBeforeStatusAdvisesLost(t *testing.T) {
	first := []plan.RemovalStep{{PG: 1, Obstacle: plan.LastCopy}, {PG: 2, Action: plan.Transfer}}
	later := []plan.RemovalStep{{PG: 1, Obstacle: plan.LastCopy}, {PG: 2, Obstacle: plan.LastCopy}}
	for _, c := range []struct {
		elapsed time.Duration
		now     []plan.RemovalStep
		want    bool
	}{{time.Second, later, false}, {undecidedFor / 2, later, true}, {undecidedFor, first, false}, {emptySearchEvery, first, true}} {
		if got := isEmptySearchDue(c.elapsed, first, c.now); got != c.want {
			t.Errorf("after %v with the steps %+v, a search is due: %v, want %v", c.elapsed, c.now, got, c.want)
		}
	}
}
