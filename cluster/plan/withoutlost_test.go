package plan

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestGivingUpDrivesKeepsAllOthersInTheirPosition(t *testing.T) {
	source, target, spare := storage.DriveID{1}, storage.DriveID{2}, storage.DriveID{3}
	pg := topology.PG{Scheme: storage.Scheme{K: 1}, Epoch: 5,
		Drives: []storage.DriveID{target}, Previous: []storage.DriveID{source}, DirtySince: []storage.Epoch{1}}
	states := []topology.Drive{{State: topology.DriveActive}, {State: topology.DriveActive, Leaving: true}, {State: topology.DriveDown}}
	for _, lost := range [][]storage.DriveID{{source}, {target}, {source, target}} {
		for _, survivorState := range states {
			for _, spareState := range states {
				top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
				for id, d := range map[storage.DriveID]topology.Drive{source: survivorState, target: survivorState, spare: spareState} {
					if d.ID = id; slices.Contains(lost, id) {
						d.State, d.Leaving = topology.DriveDown, true
					}
					top.Drives[id] = d
				}
				to := WithoutLost(top, &pg, 0, lost, ReplacementDrive(top, &pg, 0).ID)
				for _, id := range []storage.DriveID{source, target} {
					if kept, want := to.Drive == id || to.Before == id, !slices.Contains(lost, id); kept != want {
						t.Errorf("without %v, want %v kept=%v, got %+v for the drives %+v", lost, id, want, to, top.Drives)
					}
				}
			}
		}
	}
}
