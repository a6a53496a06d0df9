package repair

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// badWrites corrupts a shard of each chunk that is not read back.
type badWrites struct {
	*world
	t          *testing.T
	unverified atomic.Int64
}

func (p *badWrites) RebuildUnverified(ctx context.Context, o storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	if p.unverified.Add(1); p.dirty() != 3 {
		p.t.Error("a group was verified while another one lacked shards, want redundancy first")
	}
	err := p.Rebuild(ctx, o, ref, indexes)
	p.Drive(1).Change(storage.ShardID{PG: storage.PGID(ref.Pg), Chunk: storage.ChunkID(ref.Id), Index: uint8(indexes[0])}, rot)
	return err
}

// shallowProbes is a drive whose empty reads do not notice corruption, as on a real one.
type shallowProbes struct{ storage.ShardStore }

func (s shallowProbes) Behind() storage.ShardStore { return s }

func (s shallowProbes) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if len(p) == 0 {
		_, err := s.Header(ctx, id)
		return err
	}
	return s.ShardStore.ReadAt(ctx, id, off, p)
}

func TestRebuiltHardDiskIsVerifiedAfterAllGroupsAreRedundant(t *testing.T) {
	for _, variant := range []string{"rebuild", "restart", "new label", "move"} {
		w := fillWorld()
		w.Drive(1).Reset()
		w.Update(func(top *topology.Topology) {
			d := top.Drives[w.Drive(1).ID]
			d.Label = topology.HDDLabel
			top.Drives[d.ID] = d
			for _, pg := range top.PGs {
				i := slices.Index(pg.Drives, d.ID)
				if pg.DirtySince[i] = 1; variant == "move" {
					pg.Previous[i] = storage.DriveID{99}
				}
			}
		})
		plane := &badWrites{world: w, t: t}
		cfg := ResyncConfig{Plane: plane, Refers: w, Damage: w.known(nil), PageMax: 16, Groups: 2, StepTime: time.Nanosecond}
		cfg.Slots = otherStores{w, func(id storage.DriveID) storage.ShardStore { return shallowProbes{w.Drives[id]} }}
		r := NewResync(cfg)
		for plane.unverified.Load() < 60 && w.dirty() > 0 {
			_, _, err := r.Step(t.Context())
			testkit.Must(t, err)
		}
		switch variant {
		case "restart":
			r = NewResync(cfg)
		case "new label":
			w.Update(func(top *topology.Topology) {
				d := top.Drives[w.Drive(1).ID]
				d.Label = ""
				top.Drives[d.ID] = d
			})
		}
		settle(t, r)
		w.wantWhole(t)
		if got := len(cfg.Damage.Summary().Rot[w.Drive(1).ID].Places); (got == 0) != (variant == "move") {
			t.Errorf("%s: the drive has %d corrupt shards on record, want its bad writes", variant, got)
		}
		if n := plane.unverified.Load(); w.dirty() != 0 || (n == 0) != (variant == "move") {
			t.Errorf("%s: %d slots are dirty and %d chunks had no read-back, want none dirty, and read-backs only in a move", variant, w.dirty(), n)
		}
	}
}
