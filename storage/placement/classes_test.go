package placement

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestRewriteClassFollowsGroupAndObject(t *testing.T) {
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
	for _, d := range drivesIn(2, 2, 2) {
		top.Drives[d.ID] = d
	}
	saferIA := topology.Protection{
		Store: topology.Level{Mode: topology.LevelNone},
	}.With(storage.StandardIA, topology.Level{Mode: topology.LevelZone})
	for _, c := range []struct {
		protection          topology.Protection
		group, object, want storage.StorageClass
	}{
		{topology.Protection{}, storage.Standard, storage.StandardIA, storage.Standard},
		{topology.Protection{}, storage.OnezoneIA, storage.Glacier, storage.Glacier},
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
	voters := []topology.Drive{{Node: "a"}, {Node: "a"}}
	top := &topology.Topology{
		Nodes: map[topology.NodeID]topology.Node{"a": {}}, Drives: map[storage.DriveID]topology.Drive{{1}: voters[0], {2}: voters[1]},
	}
	for state, want := range map[topology.DriveState]int{topology.DriveRemoved: 1, topology.DriveDown: 2} {
		top.Drives[storage.DriveID{3}] = topology.Drive{Node: "b", State: state}
		if got := VotersNeeded(top, voters); got != want {
			t.Errorf("with a drive on another node that is %s, the group needs %d voters, want %d", state, got, want)
		}
	}
}
