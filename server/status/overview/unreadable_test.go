package overview

import (
	"context"
	"testing"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

func TestObjectsThatAReturnedDriveHasMissedAreUnreadable(t *testing.T) {
	top := newJudgedStore(t, 1, "a1", "b1", "c1").Evidence.Topology
	all := top.SortedDrives()
	whole, down, returned := all[0], all[1], all[2]
	down.State = topology.DriveDown
	pg := topology.PG{
		ID: 999, Scheme: storage.Scheme{K: 2, M: 1}, Drives: []storage.DriveID{whole.ID, down.ID, returned.ID},
		Previous: make([]storage.DriveID, 3), DirtySince: []storage.Epoch{0, 3, 2},
	}
	top.Drives[down.ID], top.PGs[pg.ID] = down, pg
	for has, want := range map[int64]int{99: 1, 100: 0} {
		w, sizes := NewMoveTracker(MovesConfig{}), groupSizes{whole.ID: {pg.ID: 100}, returned.ID: {pg.ID: has}}
		if got := w.unreadableGroups(top, []topology.PG{pg}, sizes); len(got) > 0 {
			t.Errorf("the first scan finds %v, want none: it may see a write in progress", got)
		}
		var s status.Status
		report := &MovesReport{Unreadable: w.unreadableGroups(top, []topology.PG{pg}, sizes)}
		if AddMoves(top, map[topology.NodeID]*NodeReport{"a1": {Moves: report}}, &s); s.Redundancy.Unreadable != want {
			t.Errorf("the drive has %d of 100 bytes: %d groups are unreadable, want %d", has, s.Redundancy.Unreadable, want)
		}
	}
}

type sizedStore struct {
	storage.ShardStore
	sizes map[storage.PGID]int64
}

func (s sizedStore) Sizes(context.Context) (map[storage.PGID]int64, error) { return s.sizes, nil }

func TestEmptyGroupsOfAFailedNodeAreNotUnreadable(t *testing.T) {
	for bytes, want := range []int{0, 1} {
		s := newJudgedStore(t, 2, "a1", "b1", "c1")
		top := s.Evidence.Topology
		d := top.SortedDrives()[0]
		top.Version, top.Nodes = 1, map[topology.NodeID]topology.Node{"a1": {}, "b1": {}, "c1": {}}
		top.PGs[999] = topology.PG{ID: 999, Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{d.ID}, Closed: true}
		w := NewMoveTracker(MovesConfig{Stores: func(storage.DriveID) storage.ShardStore {
			return sizedStore{sizes: map[storage.PGID]int64{999: int64(bytes)}}
		}})
		w.findEmptyGroups(t.Context(), top)
		d.State = topology.DriveDown
		top.Drives[d.ID] = d
		w.findEmptyGroups(t.Context(), top)
		s.Outdated, s.Unrewritten, s.SeenEmpty = []storage.PGID{999}, []storage.PGID{999}, w.SeenEmpty()
		s.Usage.Classes = []status.ClassUsage{{Class: "STANDARD", Objects: 1}}
		if got := s.judged().Redundancy.Unreadable; got != want {
			t.Errorf("the group had %d bytes: %d groups are unreadable, want %d", bytes, got, want)
		}
	}
}
