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

func TestTwoVotersOnOneNodeSurviveADriveOnlyOutsideACluster(t *testing.T) {
	voters := drivesIn(2)
	voters[1].Node = voters[0].Node
	if got := VotersNeeded(voters, HasPairs(&cluster.Topology{})); got != 1 {
		t.Errorf("a single-node store needs %d voters, want 1", got)
	}
	pairs := HasPairs(&cluster.Topology{Nodes: map[cluster.NodeID]cluster.Node{voters[0].Node: {}}})
	if got := VotersNeeded(voters, pairs); got != 2 {
		t.Errorf("a cluster needs %d voters, want 2", got)
	}
}
