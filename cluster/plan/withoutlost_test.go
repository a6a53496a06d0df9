package plan

import (
	"slices"
	"testing"

	"cairn/cluster"
	"cairn/storage"
)

func TestGivingUpDrivesKeepsAllOthersInTheirPosition(t *testing.T) {
	source, target, spare := storage.DriveID{1}, storage.DriveID{2}, storage.DriveID{3}
	pg := cluster.PG{Scheme: storage.Scheme{K: 1}, Epoch: 5,
		Drives: []storage.DriveID{target}, Previous: []storage.DriveID{source}, DirtySince: []storage.Epoch{1}}
	states := []cluster.Drive{{State: cluster.DriveActive}, {State: cluster.DriveActive, Leaving: true}, {State: cluster.DriveDown}}
	for _, lost := range [][]storage.DriveID{{source}, {target}, {source, target}} {
		for _, survivorState := range states {
			for _, spareState := range states {
				top := &cluster.Topology{Drives: map[storage.DriveID]cluster.Drive{}}
				for id, d := range map[storage.DriveID]cluster.Drive{source: survivorState, target: survivorState, spare: spareState} {
					if d.ID = id; slices.Contains(lost, id) {
						d.State, d.Leaving = cluster.DriveDown, true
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
