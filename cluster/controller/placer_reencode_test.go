package controller

import (
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// A drive that repeatedly goes down does not prevent data without redundancy from being
// rewritten, and delays other data only for a limited time.
func TestFlappingDriveDoesNotBlockUrgentRewrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}, NextPG: 1}
		// Each round adds drives, and groups for all drives. Only the last groups are not outgrown. The first ones have no
		// redundancy.
		for _, zones := range []string{"a", "bc", "abc"} {
			for _, z := range zones {
				id := storage.DriveID{byte(len(top.Drives) + 1)}
				top.Drives[id] = topology.Drive{ID: id, Zone: topology.Zone(string(z)), Path: id.String(), State: topology.DriveActive}
			}
			for _, small := range []bool{false, true} {
				p, err := placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), small)
				if err != nil {
					t.Fatal(err)
				}
				for _, pg := range placement.BuildPGs(p, top.SortedDrives(), 8) {
					pg.ID = top.NextPG
					top.PGs[pg.ID] = pg
					top.NextPG++
				}
			}
		}
		q, began := reencodeState{}, time.Now()
		var bare, all time.Duration
		for n := 0; all == 0 && n < 1000; n++ {
			flapping := top.Drives[storage.DriveID{2}]
			flapping.State = []topology.DriveState{topology.DriveActive, topology.DriveDown}[n%2]
			top.Drives[storage.DriveID{2}] = flapping
			top.Version++
			q.update(top)
			switch due := len(q.due()); {
			case due == 0:
			case due == len(q.toClose) && n%2 == 1:
				all = time.Since(began)
			case bare == 0:
				bare = time.Since(began)
			}
			time.Sleep(2 * time.Second)
		}
		if bare != closeDelayUnprotected || all < closeDelayBusy || all > closeDelayBusy+4*time.Second || len(q.unprotected) == 0 || len(q.unprotected) == len(q.toClose) {
			t.Errorf("%d groups are closed after %v, all %d after %v", len(q.unprotected), bare, len(q.toClose), all)
		}
	})
}
