package placement

import (
	"testing"

	"cairn/cluster"
	"cairn/storage"
)

func TestRewriteClassFollowsGroupAndObject(t *testing.T) {
	top := &cluster.Topology{Drives: map[storage.DriveID]cluster.Drive{}}
	for _, d := range drivesIn(2, 2, 2) {
		top.Drives[d.ID] = d
	}
	saferIA := cluster.Protection{Store: cluster.Level{Mode: cluster.LevelNone}}.With(storage.StandardIA, cluster.Level{Mode: cluster.LevelZone})
	for _, c := range []struct {
		protection          cluster.Protection
		group, object, want storage.StorageClass
	}{
		{cluster.Protection{}, storage.Standard, storage.StandardIA, storage.Standard},
		{cluster.Protection{}, storage.OnezoneIA, storage.Glacier, storage.Glacier},
		{saferIA, storage.Standard, storage.GlacierIR, storage.GlacierIR},
		{saferIA, storage.StandardIA, storage.Standard, storage.StandardIA},
	} {
		top.Protection = c.protection
		if got := RewriteClass(top, c.group, c.object); got != c.want {
			t.Errorf("%+v: got the class %s, want %s", c, got, c.want)
		}
	}
}

func TestTwoVotersContinueWithOneIfAllDrivesAreOnOneNode(t *testing.T) {
	voters := []cluster.Drive{{Node: "a"}, {Node: "a"}}
	top := &cluster.Topology{Nodes: map[cluster.NodeID]cluster.Node{"a": {}}, Drives: map[storage.DriveID]cluster.Drive{{1}: voters[0], {2}: voters[1]}}
	for state, want := range map[cluster.DriveState]int{cluster.DriveRemoved: 1, cluster.DriveDown: 2} {
		top.Drives[storage.DriveID{3}] = cluster.Drive{Node: "b", State: state}
		if got := VotersNeeded(top, voters); got != want {
			t.Errorf("with a drive on another node that is %s, the group needs %d voters, want %d", state, got, want)
		}
	}
}
