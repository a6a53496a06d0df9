package chunkio

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// RebuildMissing writes only the shards that are missing or corrupt, and reads other drives only for those.
func TestRebuildMissing(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	ref := c.mustWrite(randomBytes(rand.New(rand.NewPCG(5, 5)), 8<<20))[0]
	late := c.holder(ref, 1)
	late.set(func(d *fakeDrive) {
		delete(d.shards, shardOf(ref, 5, 1))
		d.bad[shardOf(ref, 7, 1)] = true
	})
	before := late.appends.Load()
	if err := c.plane.RebuildMissing(t.Context(), testOwner, ref, []int{1}); err != nil {
		t.Fatal(err)
	}
	var others int64
	for _, i := range []int{0, 2, 3, 4, 5} {
		others += c.holder(ref, i).reads.Load()
	}
	if appends := late.appends.Load() - before; appends != 2 || others != 6 {
		t.Errorf("%d appends and %d reads of other drives, want 2 and 6", appends, others)
	}
	if missing, err := c.plane.CheckChunk(t.Context(), testOwner, ref); err != nil || missing != 0 {
		t.Errorf("missing %b, %v", missing, err)
	}
}

func TestRebuild(t *testing.T) {
	for _, size := range []int{50, 2<<20 + 77} {
		c := newCluster(t, []int{2, 2, 2}, standard)
		data := randomBytes(rand.New(rand.NewPCG(5, 5)), size)
		ref := c.mustWrite(data)[0]
		n := int(ref.K + ref.M)
		before := map[storage.ShardID]string{}
		for i := range n {
			for id, s := range c.holder(ref, i).shards {
				before[id] = string(s.bytes)
			}
		}
		lost := []int{0, n - 1}
		for s := range 3 {
			delete(c.holder(ref, 0).shards, shardOf(ref, s, 0))
			c.holder(ref, n-1).bad[shardOf(ref, s, n-1)] = true
		}
		if missing, err := c.plane.CheckChunk(context.Background(), testOwner, ref); err != nil || missing != 1|1<<(n-1) {
			t.Fatalf("missing %b, %v", missing, err)
		}
		if err := c.plane.Rebuild(context.Background(), testOwner, ref, lost); err != nil {
			t.Fatal(err)
		}
		if missing, err := c.plane.CheckChunk(context.Background(), testOwner, ref); err != nil || missing != 0 {
			t.Fatalf("missing %b, %v", missing, err)
		}
		for id, want := range before {
			s := c.drives[c.group(ref).Drives[id.Index]].shards[id]
			if string(s.bytes) != want || s.header.Owner != testOwner || s.header.Epoch != 1 {
				t.Fatalf("%v is not what it was", id)
			}
		}
		if err := c.plane.Rebuild(context.Background(), testOwner, ref, []int{1}); err != nil {
			t.Errorf("rebuild of a good shard: %v", err)
		}
		c.idle()
	}
}

func TestRebuildRefusals(t *testing.T) {
	c := newCluster(t, []int{1, 1, 1}, standard)
	ref := c.mustWrite(make([]byte, 500_000))[0]
	ctx := context.Background()
	if err := c.plane.Rebuild(ctx, testOwner, ref, []int{3}); !errs.Is(err, errs.InvalidArgument) {
		t.Errorf("got %v", err)
	}
	if err := c.plane.Rebuild(ctx, testOwner, ref, []int{0, 1, 2}); !errs.Is(err, errs.Corrupt) {
		t.Errorf("everything lost: got %v", err)
	}
	target := c.holder(ref, 1)
	target.appendTo = func(storage.ShardHeader) error { return errs.New(errs.DriveFull, "test", "", "") }
	if err := c.plane.Rebuild(ctx, testOwner, ref, []int{1}); !errs.Is(err, errs.DriveFull) {
		t.Errorf("got %v", err)
	}
	target.appendTo = nil
	// A drive that acknowledges data without storing it must be detected.
	liar := lyingDrive{target}
	store := c.plane.cfg.Store
	c.plane.cfg.Store = func(id storage.DriveID) storage.ShardStore {
		if id == target.id {
			return liar
		}
		return store(id)
	}
	delete(target.shards, shardOf(ref, 0, 1))
	if err := c.plane.Rebuild(ctx, testOwner, ref, []int{1}); !errs.Is(err, errs.NotFound) {
		t.Errorf("lying drive: got %v", err)
	}
	c.plane.cfg.Store = store
	c.recordDown(target.id)
	if err := c.plane.Rebuild(ctx, testOwner, ref, []int{1}); !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v", err)
	}
	c.idle()
}

type lyingDrive struct{ *fakeDrive }

func (d lyingDrive) Behind() storage.ShardStore { return d }

func (lyingDrive) Append(_ context.Context, _ storage.ShardHeader, _ []byte, done func()) error {
	done()
	return nil
}

// TestRebuildOntoAReplacement checks that the shards of a replaced drive are rebuilt on the new one.
func TestRebuildOntoAReplacement(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	data := randomBytes(rand.New(rand.NewPCG(5, 5)), 300_000)
	ref := c.mustWrite(data)[0]
	old, fresh := c.holder(ref, 2).id, storage.DriveID{'x'}
	c.drives[fresh] = &fakeDrive{t: t, id: fresh, shards: map[storage.ShardID]fakeShard{}}
	delete(c.drives, old)
	c.change(func(top *topology.Topology) {
		d := top.Drives[old]
		d.State = topology.DriveRemoved
		top.Drives[old] = d
		d.ID, d.State = fresh, topology.DriveActive
		top.Drives[fresh] = d
		for id, pg := range top.PGs {
			for i := range pg.Drives {
				if pg.Drives[i] == old {
					pg.Drives[i], pg.DirtySince[i] = fresh, 1
					pg.Epoch++
				}
			}
			top.PGs[id] = pg
		}
	})
	c.mustRead([]*metapb.ChunkRef{ref}, data, 0, int64(len(data)))
	if err := c.plane.Rebuild(context.Background(), testOwner, ref, []int{2}); err != nil {
		t.Fatal(err)
	}
	s, ok := c.drives[fresh].shards[shardOf(ref, 0, 2)]
	if !ok || s.header.Epoch != 2 {
		t.Fatalf("the new drive has %+v", s.header)
	}
	if missing, err := c.plane.CheckChunk(context.Background(), testOwner, ref); missing != 0 || err != nil {
		t.Fatalf("missing %b, %v", missing, err)
	}
}

// TestRebuildCopiesWhatMoves checks that a position that moves gets its shards from the previous drive. This takes one
// read and needs none of the other drives.
func TestRebuildCopiesWhatMoves(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	data := randomBytes(rand.New(rand.NewPCG(5, 5)), 2<<20)
	ref := c.mustWrite(data)[0]
	fresh := storage.DriveID{'x'}
	for i := 1; i < 5; i++ { // too few of the others are left
		c.holder(ref, i).bad[shardOf(ref, 0, i)] = true
	}
	c.drives[fresh] = &fakeDrive{t: t, id: fresh, shards: map[storage.ShardID]fakeShard{}}
	c.change(func(top *topology.Topology) {
		pg := top.PGs[storage.PGID(ref.Pg)]
		pg.Drives, pg.Previous, pg.DirtySince = slices.Clone(pg.Drives), slices.Clone(pg.Previous), slices.Clone(pg.DirtySince)
		d := top.Drives[pg.Drives[0]]
		d.ID = fresh
		top.Drives[fresh] = d
		pg.Drives[0], pg.Previous[0], pg.DirtySince[0] = fresh, pg.Drives[0], 1
		pg.Epoch++
		top.PGs[pg.ID] = pg
	})
	if err := c.plane.Rebuild(context.Background(), testOwner, ref, []int{0}); err != nil {
		t.Fatal(err)
	}
	if n := len(c.drives[fresh].shards); n != 2 {
		t.Errorf("the new drive has %d shards", n)
	}
	c.idle()
}

// TestRebuildWhereAllMoved moves more positions at the same time than the code can lose. The previous drives still have
// all data.
func TestRebuildWhereAllMoved(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	for size, moves := range map[int]int{300_000: 4, 100: 3} {
		data := randomBytes(rand.New(rand.NewPCG(5, 5)), size)
		ref := c.mustWrite(data)[0]
		var indexes []int
		c.change(func(top *topology.Topology) {
			pg := top.PGs[storage.PGID(ref.Pg)]
			pg.Drives, pg.Previous, pg.DirtySince = slices.Clone(pg.Drives), slices.Clone(pg.Previous), slices.Clone(pg.DirtySince)
			for i := range moves {
				old, fresh := pg.Drives[i], storage.DriveID{'x', byte(moves), byte(i)}
				d := top.Drives[old]
				d.ID = fresh
				top.Drives[fresh] = d
				c.drives[fresh] = &fakeDrive{t: t, id: fresh, shards: map[storage.ShardID]fakeShard{}}
				pg.Drives[i], pg.Previous[i], pg.DirtySince[i] = fresh, old, 1
				indexes = append(indexes, i)
			}
			pg.Epoch++
			top.PGs[pg.ID] = pg
		})
		if err := c.plane.Rebuild(context.Background(), testOwner, ref, indexes); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		for _, i := range indexes {
			if _, ok := c.drives[storage.DriveID{'x', byte(moves), byte(i)}].shards[shardOf(ref, 0, i)]; !ok {
				t.Errorf("%d bytes: shard %d is not where it belongs", size, i)
			}
		}
		if missing, err := c.plane.CheckChunk(context.Background(), testOwner, ref); missing != 0 || err != nil {
			t.Errorf("%d bytes: missing %b, %v", size, missing, err)
		}
	}
}

func TestCheckChunk(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	for _, size := range []int{100, 300_000} {
		ref := c.mustWrite(randomBytes(rand.New(rand.NewPCG(5, 5)), size))[0]
		n := int(ref.K + ref.M)
		c.gone.Store(c.holder(ref, 1).id, true)
		if missing, err := c.plane.CheckChunk(context.Background(), testOwner, ref); missing != 2 || !errs.Is(err, errs.Unavailable) {
			t.Errorf("a drive that is gone: %b, %v", missing, err)
		}
		c.gone.Clear()
		// The checksum is correct, but the data is wrong.
		d := c.holder(ref, n-1)
		s := d.shards[shardOf(ref, 0, n-1)]
		s.bytes = bytes.Clone(s.bytes)
		s.bytes[len(s.bytes)/2] ^= 1
		d.shards[shardOf(ref, 0, n-1)] = s
		if _, err := c.plane.CheckChunk(context.Background(), testOwner, ref); !errs.Is(err, errs.Corrupt) {
			t.Errorf("%d bytes: contradicting shards: %v", size, err)
		}
	}
	c.idle()
}

func TestRemove(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	ctx := context.Background()
	refs := append(c.mustWrite(make([]byte, 100)), c.mustWrite(make([]byte, 300_000))...)
	if done, err := c.plane.Remove(ctx, refs); !done || err != nil {
		t.Fatalf("got %v, %v", done, err)
	}
	for _, ref := range refs {
		for i := range int(ref.K + ref.M) {
			if !c.holder(ref, i).removed[storage.ChunkRemoval{PG: storage.PGID(ref.Pg), Chunk: storage.ChunkID(ref.Id)}] {
				t.Errorf("shard %d was not removed", i)
			}
		}
	}
	if _, err := c.read(refs, 0, 10); !errs.Is(err, errs.Gone) {
		t.Errorf("read after removal: %v", err)
	}
	if done, err := c.plane.Remove(ctx, refs); !done || err != nil {
		t.Errorf("again: %v, %v", done, err)
	}
	if done, err := c.plane.Remove(ctx, nil); !done || err != nil {
		t.Errorf("nothing: %v, %v", done, err)
	}
}

func TestRemovalNeedsEveryDrive(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	ctx := context.Background()
	refs := c.mustWrite(make([]byte, 300_000))
	victim := c.holder(refs[0], 4)
	victim.failed = errs.New(errs.DriveFailed, "test", "", "")
	if done, err := c.plane.Remove(ctx, refs); done || err == nil {
		t.Errorf("a failed drive: %v, %v", done, err)
	}
	c.recordDown(victim.id)
	if done, err := c.plane.Remove(ctx, refs); done || err != nil {
		t.Errorf("a drive recorded as down: %v, %v", done, err)
	}
	victim.failed = nil
	if done, err := c.plane.Remove(ctx, refs); !done || err != nil {
		t.Errorf("it is back: %v, %v", done, err)
	}
	c.gone.Store(victim.id, true)
	c.change(func(top *topology.Topology) {
		d := top.Drives[victim.id]
		d.State = topology.DriveRemoved
		top.Drives[victim.id] = d
	})
	if done, err := c.plane.Remove(ctx, refs); !done || err != nil {
		t.Errorf("a removed drive owes nothing: %v, %v", done, err)
	}
	// The previous drive of a shard that moves must be notified, too.
	other := storage.DriveID{'x'}
	c.drives[other] = &fakeDrive{t: t, id: other, removed: map[storage.ChunkRemoval]bool{}}
	c.change(func(top *topology.Topology) {
		top.Drives[other] = topology.Drive{ID: other, State: topology.DriveActive}
		pg := top.PGs[storage.PGID(refs[0].Pg)]
		pg.Previous[0] = other
		top.PGs[pg.ID] = pg
	})
	if done, err := c.plane.Remove(ctx, refs); !done || err != nil || len(c.drives[other].removed) != 1 {
		t.Errorf("previous drive: %v, %v", done, err)
	}
	refs[0].Pg = 999
	if done, err := c.plane.Remove(ctx, refs); done || !errs.Is(err, errs.Unavailable) {
		t.Errorf("unknown group: %v, %v", done, err)
	}
}

func TestRemovalFromAHungDrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{1, 1, 1}, standard, withClock)
		refs := c.mustWrite(make([]byte, 100))
		hang := make(chan struct{})
		c.holder(refs[0], 1).hang = hang
		start := time.Now()
		if done, err := c.plane.Remove(context.Background(), refs); done || !errs.Is(err, errs.Timeout) || time.Since(start) != 5*time.Second {
			t.Errorf("got %v, %v", done, err)
		}
		close(hang)
	})
}
