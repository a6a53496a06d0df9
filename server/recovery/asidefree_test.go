package recovery

import (
	"errors"
	"testing"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/aside"
	"cairn/storage/topology"
)

func TestFreeingNeedsAllReplicasAlike(t *testing.T) {
	top := &topology.Topology{Groups: map[topology.GroupID]topology.Group{1: {ID: 1}}, Drives: map[storage.DriveID]topology.Drive{}}
	for i, zone := range []topology.Zone{"a", "b", "c"} {
		id := storage.DriveID{byte(i + 1)}
		top.Drives[id] = topology.Drive{ID: id, Zone: zone, State: topology.DriveActive}
	}
	good := verify.Replica{Group: 1, Voter: true, Hash: []byte("rows")}
	for name, third := range map[string]verify.Replica{
		"sound":       good,
		"missing":     {Group: 2, Voter: true, Hash: good.Hash},
		"no voter":    {Group: 1, Hash: good.Hash},
		"catching up": {Group: 1, Voter: true},
		"unreadable":  {Group: 1, Voter: true, Hash: good.Hash, Err: errors.New("corrupt block")},
		"different":   {Group: 1, Voter: true, Hash: []byte("other rows")},
	} {
		if why := replicaObstacle(top, 0, []verify.Replica{good, good, third}); (why == "") != (name == "sound") {
			t.Errorf("the third replica is %s: got the refusal %q, want one unless it is sound", name, why)
		}
	}
}

// The comparison leaves out a replica that stops, and its group may have enough voters without it.
func TestFreeingNeedsEveryRecordedReplica(t *testing.T) {
	top := &topology.Topology{
		Groups: map[topology.GroupID]topology.Group{1: {ID: 1, Replicas: []topology.Replica{{ID: "left"}, {ID: "stopped"}}}},
	}
	if replicaObstacle(top, 0, []verify.Replica{{Group: 1, ID: "left", Voter: true, Hash: []byte("rows")}}) == "" {
		t.Error("a recorded replica was not compared, want a refusal")
	}
}

func TestFreeingAReplacedDriveNeedsHealthyData(t *testing.T) {
	s := &status.Status{Ready: true}
	if why := healthObstacle(s, aside.Corrupt); why != "" {
		t.Errorf("metadata is not freed while shards are missing (%s), want it freed", why)
	}
	if healthObstacle(s, aside.Replaced) == "" {
		t.Error("a replaced drive is freed while shards are missing, want a refusal")
	}
}
