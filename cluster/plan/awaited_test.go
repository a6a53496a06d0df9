package plan

import (
	"testing"

	"cairn/storage/topology"
)

func TestNodeAwaitsOnlyAVoterThatCanReturnOrBeReplaced(t *testing.T) {
	const recently, longAgo = 990_000, 1
	for name, c := range map[string]struct {
		drivesOfC   int
		voters      []int
		downSinceMS int64 // of the first drive of c
		want        bool
	}{
		"all voters run":                 {1, []int{1, 2, 3}, 0, false},
		"its disk may still be mounted":  {1, []int{1, 2, 3}, recently, true},
		"another disk will get it":       {2, []int{1, 2, 3}, longAgo, true},
		"no disk can get it":             {1, []int{1, 2, 3}, longAgo, false},
		"the lost one was just removed":  {1, []int{1, 2}, 0, true},
		"another node will get that one": {1, []int{1, 3}, 0, false},
	} {
		drives := zoned(1, 1, c.drivesOfC)
		for i := range drives {
			drives[i].Node = topology.NodeID(drives[i].Zone)
		}
		var broken []topology.Drive
		if c.downSinceMS != 0 {
			drives[2].State, drives[2].DownSinceMS = topology.DriveDown, c.downSinceMS
			broken = drives[2:3]
		}
		if got := newWorld(t, drives, c.voters...).v.AwaitsVoter("c", broken); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
