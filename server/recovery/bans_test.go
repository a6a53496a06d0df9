package recovery

import (
	"slices"
	"testing"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/storage"
)

func TestEachLostNodeAwaitsItsOwnBan(t *testing.T) {
	top := &cluster.Topology{
		Version: cluster.Era(1).Count(0),
		Drives:  map[storage.DriveID]cluster.Drive{{1}: {Node: "voter"}, {2}: {Node: "learner"}},
		Groups: map[cluster.GroupID]cluster.Group{cluster.SystemGroup: {
			Replicas: []cluster.Replica{{Drive: storage.DriveID{1}, Voter: true}, {Drive: storage.DriveID{2}}},
			Out:      []cluster.ReplicaID{lineage.NodeBan{Era: 1, Node: "banned"}.ID()},
		}},
	}
	got, want := awaitingBans(top, []string{"voter", "learner", "banned", "absent"}), []string{"learner", "absent"}
	if !slices.Equal(got, want) {
		t.Errorf("%v await their bans, want %v", got, want)
	}
}
