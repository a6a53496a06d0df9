//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestMovedPlaceGivesSpaceBack moves every position of a drive to others. In the end, the drive is empty, and the store
// is unchanged.
func TestMovedPlaceGivesSpaceBack(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		s.fill()
		top := s.Controller.Topology()
		from := top.SortedDrives()[0]
		held := func() (shards int64) {
			for _, d := range s.Controller.Drives() {
				if d.ID() == from.ID {
					shards = d.Stats().Shards
				}
			}
			return shards
		}
		all := s.shards()
		if held() == 0 {
			s.Fatal("there is nothing to move")
		}
		moved := 0
		for _, pg := range top.PGs {
			i := slices.Index(pg.Drives, from.ID)
			to := homeIn(top, &pg, from)
			if i < 0 || to.IsZero() {
				continue
			}
			row := sysstate.PGToRow(&pg)
			row.Drives[i], row.Previous[i], row.DirtySince[i] = to[:], from.ID[:], 1
			op := &metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(pg.Epoch)}
			if _, err := s.Meta.Sys(s.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}}); err != nil {
				s.Fatal(err)
			}
			moved++
		}
		left := func() (shards int) {
			for _, d := range s.Controller.Drives() {
				for id, pg := range s.Controller.Topology().PGs {
					if slices.Contains(pg.Drives, d.ID()) {
						continue
					}
					if err := d.List(s.Context(), id, storage.ChunkID{}, func(storage.ShardInfo) bool { shards++; return true }); err != nil {
						s.Fatal(err)
					}
				}
			}
			return shards
		}
		time.Sleep(5 * time.Minute) // the old shards must stay for a while
		if left() == 0 || s.Status(s.Context()).Redundancy.LeftoverBytes == 0 {
			s.Errorf("of %d positions moved nothing is left on the drive, or the status does not tell", moved)
		}
		wait.NoError(t, 30*time.Minute, func() error {
			if n := left(); n > 0 {
				return fmt.Errorf("%d shards are left", n)
			}
			if got := s.shards(); got != all || s.Status(s.Context()).Redundancy.LeftoverBytes != 0 {
				return fmt.Errorf("%d shards, there were %d", got, all)
			}
			return nil
		})
		s.wantAll()
		s.wantClean()
	})
}

// homeIn returns a drive in the same zone that is not in the group.
func homeIn(t *topology.Topology, pg *topology.PG, from topology.Drive) (id storage.DriveID) {
	for _, d := range t.SortedDrives() {
		if d.Zone == from.Zone && !slices.Contains(pg.Drives, d.ID) {
			id = d.ID
		}
	}
	return id
}
