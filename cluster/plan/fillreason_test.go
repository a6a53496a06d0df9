package plan

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// fillings returns a topology with placement groups whose first positions are in different states. Drive 1 is active, 2
// is down, 3 is leaving, and 4 is active.
func fillings() *topology.Topology {
	t := &topology.Topology{Paused: true, Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	for i, state := range []topology.DriveState{topology.DriveActive, topology.DriveDown, topology.DriveActive, topology.DriveActive} {
		id := testID(i + 1)
		t.Drives[id] = topology.Drive{ID: id, State: state, Leaving: i == 2}
	}
	for i, p := range []Position{
		{Drive: testID(1)},
		{Drive: testID(2), Since: 5},
		{Drive: testID(1), Since: 5},
		{Drive: testID(1), Before: testID(2), Since: 1},
		{Drive: testID(1), Before: testID(4), Since: 5},
		{Drive: testID(1), Before: testID(3), Since: 1},
		{Drive: testID(1), Before: testID(4), Since: 1},
	} {
		id := storage.PGID(i + 1)
		t.PGs[id] = topology.PG{
			ID: id, Scheme: storage.Scheme{K: 1, M: 1}, Epoch: 9,
			Drives: []storage.DriveID{p.Drive, testID(5)}, Previous: []storage.DriveID{p.Before, {}}, DirtySince: []storage.Epoch{p.Since, 0},
		}
	}
	return t
}

func TestFillingIsComputedForEachGroup(t *testing.T) {
	top := fillings()
	for id, want := range map[storage.PGID]FillReason{1: NotFilling, 2: NotFilling, 3: FillMissing, 4: FillMissing, 5: FillMissing, 6: FillLeaving, 7: FillBalance} {
		pg := top.PGs[id]
		if got := FillReasonOf(top, &pg, 0); got != want {
			t.Errorf("group %d: %d, want %d", id, got, want)
		}
	}
}

// While data movement is paused, repair still restores missing redundancy, and the topology itself does not change.
func TestPausedMovementStillRestoresRedundancy(t *testing.T) {
	top := fillings()
	both := top.PGs[7] // one position only moves, the other one lacks redundancy
	both.ID, both.Drives, both.DirtySince = 8, []storage.DriveID{testID(1), testID(4)}, []storage.Epoch{1, 5}
	top.PGs[8] = both
	urgent := RepairTopology(top)
	for id, want := range map[storage.PGID]storage.Epoch{1: 0, 2: 5, 3: 5, 4: 1, 5: 5, 6: 0, 7: 0, 8: 1} {
		if got := urgent.PGs[id].DirtySince[0]; got != want {
			t.Errorf("group %d is to be filled since epoch %d, want %d", id, got, want)
		}
	}
	if top.PGs[6].DirtySince[0] != 1 {
		t.Error("the topology was changed")
	}
	if top.Paused = false; RepairTopology(top) != top {
		t.Error("without a pause, everything is to be filled")
	}
}
