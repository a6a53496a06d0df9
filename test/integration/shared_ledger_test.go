//go:build integration

package integration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/storagetest"
)

// ledger records which drives really hold each stripe and each Raft group. It is read from the drives, the rows and the
// Raft configurations, and uses nothing of package placement.
type ledger struct {
	places  map[storage.DriveID]drivePlace // of the drives that work
	entries []ledgerEntry
}

// drivePlace is where the test has put a drive.
type drivePlace struct{ disk, node, zone string }

// ledgerEntry is something that remains available while need of its members do.
type ledgerEntry struct {
	name    string
	need    int
	members [][]storage.DriveID // the drives that have each shard or voter
}

// addStripes adds the stripes of some objects.
func (l *ledger) addStripes(ctx context.Context, cores []*core.Core, keys []string) error {
	holders := map[storage.ShardID][]storage.DriveID{}
	for _, c := range cores {
		for _, d := range c.Controller.Drives() {
			for pg := range cores[0].Controller.Topology().NextPG {
				err := d.List(ctx, pg, storage.ChunkID{}, func(s storage.ShardInfo) bool {
					holders[s.ID] = append(holders[s.ID], d.ID())
					return true
				})
				if err != nil {
					return err
				}
			}
		}
	}
	for _, key := range keys {
		err := cores[0].Meta.Read(ctx, 1, storage.Key(key), func(r rangestate.Reader) error {
			row, err := r.Object(1, storage.Key(key), nil)
			if err == nil && row == nil {
				return fmt.Errorf("%s has no row", key)
			}
			for _, ref := range row.GetData().GetChunks() {
				for stripe := range storagetest.LayoutOf(ref).Stripes() {
					id := storage.ShardID{PG: storage.PGID(ref.Pg), Chunk: storage.ChunkID(ref.Id), Stripe: uint16(stripe)}
					e := ledgerEntry{name: fmt.Sprintf("%s (%d+%d, %s)", key, ref.K, ref.M, id), need: int(ref.K)}
					for ; id.Index < uint8(ref.K+ref.M); id.Index++ {
						e.members = append(e.members, holders[id])
					}
					l.entries = append(l.entries, e)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addVoters adds the Raft groups, as their leaders know them.
func (l *ledger) addVoters(cores []*core.Core) {
	drives := map[topology.ReplicaID][]storage.DriveID{}
	for _, c := range cores {
		for _, g := range c.Groups.Status() {
			for _, r := range g.Replicas {
				if !r.Drive.IsZero() {
					drives[r.ID] = []storage.DriveID{r.Drive}
				}
			}
		}
	}
	for _, c := range cores {
		for _, g := range c.Groups.Status() {
			e := ledgerEntry{name: fmt.Sprint("the voters of group ", g.Group)}
			own := 0 // voters in this process
			for _, r := range g.Replicas {
				if r.Member && r.Voter {
					e.members = append(e.members, drives[r.ID])
					if !r.Drive.IsZero() {
						own++
					}
				}
			}
			if e.need = len(e.members)/2 + 1; len(e.members) == 2 && own == 2 {
				e.need = 1 // see "Two drives or two machines" in docs/reference/guarantees.md
			}
			if g.Local {
				l.entries = append(l.entries, e)
			}
		}
	}
}

// loss is a set of failures. It reports whether it includes a place.
type loss struct {
	name     string
	includes func(drivePlace) bool
}

// allowedLosses returns every loss that the first sentence of a text allows, as a reader understands it.
func (l *ledger) allowedLosses(text string) (all []loss) {
	sentence, _, _ := strings.Cut(text, ". ")
	if !strings.HasPrefix(sentence, "Any ") {
		return nil
	}
	places := slices.Collect(maps.Values(l.places))
	for _, a := range places {
		all = append(all, loss{"disk " + a.disk, func(p drivePlace) bool { return p.disk == a.disk }})
		if strings.HasPrefix(sentence, "Any one machine") {
			all = append(all, loss{"machine " + a.node, func(p drivePlace) bool { return p.node == a.node }})
		}
		if strings.HasPrefix(sentence, "Any one zone") {
			all = append(all, loss{"zone " + a.zone, func(p drivePlace) bool { return p.zone == a.zone }})
		}
		for _, b := range places {
			if strings.Contains(sentence, "two drives") {
				all = append(all, loss{"disks " + a.disk + " and " + b.disk, func(p drivePlace) bool { return p.disk == a.disk || p.disk == b.disk }})
			}
		}
	}
	return all
}

// refute returns a loss that a text allows although something would not survive it, or "".
func (l *ledger) refute(text string) string {
	for _, lost := range l.allowedLosses(text) {
		remains := func(id storage.DriveID) bool { p, works := l.places[id]; return works && !lost.includes(p) }
		for _, e := range l.entries {
			left := 0
			for _, drives := range e.members {
				if slices.ContainsFunc(drives, remains) {
					left++
				}
			}
			if left < e.need {
				return fmt.Sprintf("without %s, %d of %s are left, and %d are needed", lost.name, left, e.name, e.need)
			}
		}
	}
	return ""
}
