package plan

import (
	"fmt"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// A drive is listed with its node if both were asked to leave.
func TestRemovedDriveIsListedWithItsNode(t *testing.T) {
	top := &topology.Topology{
		Nodes:  map[topology.NodeID]topology.Node{"a": {ID: "a", Zone: "z", Leaving: true}, "b": {ID: "b", Zone: "z"}},
		Drives: map[storage.DriveID]topology.Drive{},
	}
	for i, d := range []topology.Drive{{Node: "a", Leaving: true}, {Node: "a"}, {Node: "b", Leaving: true}, {Node: "b"}} {
		d.ID, d.Path, d.State = testID(i+1), fmt.Sprint("/d", i+1), topology.DriveActive
		top.Drives[d.ID] = d
	}
	got := ""
	for _, l := range Removals(top) {
		got += fmt.Sprintf("%s (%s): %d drives; ", l.Name, l.Command, len(l.Drives))
	}
	if want := "node a (cairn cluster leave a): 2 drives; drive b:/d3 (cairn drive retire b:/d3): 1 drives; "; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if homes := placement.ShardDrives(top); len(homes) != 1 || homes[0].ID != testID(4) {
		t.Errorf("new data goes to %v", homes)
	}
}

// A drive has the last copies if the loss of another one has already used up the redundancy.
func TestLastCopiesAreFoundOnceRedundancyIsUsedUp(t *testing.T) {
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
	var ids []storage.DriveID
	var replicas []topology.Replica
	for i := range 3 {
		id := testID(i + 1)
		ids = append(ids, id)
		replicas = append(replicas, topology.Replica{Drive: id, Voter: true})
		top.Drives[id] = topology.Drive{ID: id, State: topology.DriveActive}
	}
	top.PGs = map[storage.PGID]topology.PG{
		1: {ID: 1, Epoch: 1, Scheme: storage.Scheme{K: 2, M: 1}, Drives: ids, Previous: make([]storage.DriveID, 3), DirtySince: make([]storage.Epoch, 3)},
		2: {ID: 2, Epoch: 1, Scheme: storage.Scheme{K: 1}, Drives: ids[:1], Previous: make([]storage.DriveID, 1), DirtySince: make([]storage.Epoch, 1)},
	}
	top.Groups = map[topology.GroupID]topology.Group{1: {ID: 1, Replicas: replicas}}
	if pgs, groups := LastCopies(top, ids[0]); pgs+groups != 0 {
		t.Errorf("all drives are active, and one has the last copies of %d placement groups and %d metadata groups", pgs, groups)
	}
	down := top.Drives[ids[2]]
	down.State = topology.DriveDown
	top.Drives[ids[2]] = down
	if pgs, groups := LastCopies(top, ids[0]); pgs != 1 || groups != 1 {
		t.Errorf("last copies of %d placement groups and %d metadata groups, want 1 and 1", pgs, groups)
	}
	if one, none := UnreplicatedOn(top, ids[0]), UnreplicatedOn(top, ids[1]); one != 1 || none != 0 {
		t.Errorf("%d and %d groups without redundancy, want 1 and 0", one, none)
	}
}
