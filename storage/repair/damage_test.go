package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// Named returns one object at a time.
func (w *world) Named(_ context.Context, after Cursor) ([]NamedChunk, Cursor, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var keys []storage.Key
	for key := range w.rows {
		if key > after.Key || key == after.Key && after.Seq == 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b storage.Key) int { return cmp.Compare(a, b) })
	if len(keys) == 0 {
		return nil, Cursor{}, nil
	}
	o := w.rows[keys[0]]
	return []NamedChunk{{Owner: storage.Owner{Bucket: 1, Key: keys[0], Write: o.write}, Ref: o.data.Chunks[0]}}, Cursor{Bucket: 1, Key: keys[0], Seq: o.seq}, nil
}

func (w *world) known(file Progress) *DamageRegistry {
	if file == nil {
		file = &memProgress{}
	}
	return NewDamageRegistry(DamageRegistryConfig{
		Cluster: w, Plane: w, Refers: w, Rewriter: &fakeRewriter{err: errs.New(errs.Gone, "", "", "")}, File: file, Max: 5,
		Time: func() topology.Time { return topology.Time{} },
	})
}

// TestCensusFindsWhatNoDriveLists checks an object whose two copies are lost. The drives are replaced and filled, and
// no worker that uses the lists of drives notices the loss. After the census, the loss must be known, even after a
// restart, until the object is rewritten or deleted.
func TestCensusFindsWhatNoDriveLists(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
		lost := w.put("lost", pg, 5000, 0)
		w.put("whole", pg, 5000, 0)
		half := w.put("half", pg, 5000, 0)
		shard := func(o *object, i uint8) storage.ShardID {
			return storage.ShardID{PG: pg, Chunk: storage.ChunkID(o.data.Chunks[0].Id), Index: i}
		}
		w.Drive(1).Drop(shard(lost, 0))
		w.Drive(2).Drop(shard(lost, 1))
		w.Drive(1).Drop(shard(half, 0))
		settle(t, scrubber(w)) // repairs the object with one copy; it cannot notice the lost one
		w.Drive(1).Drop(shard(half, 0))

		file := &memProgress{}
		k := w.known(file)
		c := NewCensus(CensusConfig{Damage: k, Meta: w, Cluster: w, Rest: w, Reviewer: w})
		settle(t, c)
		s := k.Summary()
		if len(s.Damage) != 2 || !s.Damage[0].Lost || s.Damage[0].Owner.Key != "lost" || s.Damage[1].Lost || s.Counted.IsZero() || s.Drives != DrivesOf(w.Topology()) {
			t.Fatalf("%+v", s)
		}
		settle(t, k)
		k = w.known(file) // loads the state saved at the end of the pass
		settle(t, k)
		if s := k.Summary(); len(s.Damage) != 1 || !s.Damage[0].Lost || s.Damage[0].Owner.Key != "lost" {
			t.Fatalf("after a restart: %+v", s)
		}
		w.put("lost", pg, 10, 0)
		time.Sleep(damageBackoffMax)
		settle(t, k)
		if s := k.Summary(); len(s.Damage) != 0 {
			t.Fatalf("it was written anew: %+v", s)
		}
		w.wantWhole(t)
		settle(t, c)
		if k.Summary().Counted.UnixMilli() != s.Counted.UnixMilli() { // the file keeps milliseconds
			t.Fatal("a pass began though nothing changed")
		}
	})
}

// TestKnownOnlyLooks checks that damage found by a read-only check is counted until it is repaired in another way.
func TestKnownOnlyLooks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 2)
		pg := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
		o := w.put("k", pg, 100_000, 0)
		ref := o.data.Chunks[0]
		id := storage.ShardID{PG: pg, Chunk: storage.ChunkID(ref.Id), Index: 2}
		w.Drive(3).Change(id, rot)
		k := w.known(nil)
		owner := storage.Owner{Bucket: 1, Key: "k", Write: o.write}
		k.Found(Damage{Owner: owner, Chunk: id.Chunk, Shards: 1 << 2})
		for range 3 {
			settle(t, k)
			time.Sleep(damageBackoffMax)
		}
		if s := k.Summary(); len(s.Damage) != 1 || s.Damage[0].Lost || w.Missing(ref) == 0 {
			t.Fatalf("%+v", s)
		}
		if err := w.Rebuild(t.Context(), owner, ref, []int{2}); err != nil { // on another node
			t.Fatal(err)
		}
		settle(t, k)
		if s := k.Summary(); len(s.Damage) != 0 {
			t.Fatalf("%+v", s)
		}
	})
}

// TestKnownIsBounded checks the limit: beyond it, DamageRegistry reports that there is more damage, keeps the records
// of lost chunks, and accepts the result of the next complete check.
func TestKnownIsBounded(t *testing.T) {
	w := newWorld(3, 1)
	k := w.known(nil)
	for i := range 20 {
		k.Found(Damage{Owner: storage.Owner{Bucket: 1, Key: storage.Key(fmt.Sprint(i))}, Chunk: storage.ChunkID{byte(i)}, Shards: 1, Lost: i == 17})
		for range 2 {
			k.RecordCorruption(w.Drive(1).ID, storage.ChunkID{byte(i)}, 1)
		}
	}
	s := k.Summary()
	if len(s.Damage) != 5 || !s.Damage[0].Lost || !s.More || len(s.Rot[w.Drive(1).ID].Places) != 20 {
		t.Fatalf("%+v", s)
	}
	if k.Verified(time.Now().Add(time.Second), 0); k.Summary().More {
		t.Fatal("a full look is not believed")
	}
}

// TestGivenUpIsKnown checks that a shard that the healer cannot repair is not forgotten when the healer gives up, and
// is repaired as soon as that is possible.
func TestGivenUpIsKnown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		o := w.put("k", pg, 5000, 0)
		ref := o.data.Chunks[0]
		id := storage.ShardID{PG: pg, Chunk: storage.ChunkID(ref.Id)}
		w.Drive(1).Change(id, rot)
		full := true
		w.Drive(1).Fail = func(m string) error {
			if full && m == "append" {
				return errs.New(errs.DriveFull, "", "", "full")
			}
			return nil
		}
		k := w.known(nil)
		h := NewHealer(HealerConfig{Plane: k.ObserveRebuilds(w), Damage: k, Wake: func() {}})
		h.Report(BadShard{Owner: storage.Owner{Bucket: 1, Key: "k", Write: o.write}, Ref: ref, Drive: w.Drive(1).ID, Err: errs.New(errs.Corrupt, "", "", "rot")})
		for range 20 {
			settle(t, h)
			settle(t, k)
			time.Sleep(healBackoffMax)
		}
		if left, _ := h.Left(); left != 0 || len(k.Summary().Damage) != 1 || len(k.Summary().Rot) != 1 {
			t.Fatalf("%d left, %+v", left, k.Summary())
		}
		full = false
		time.Sleep(damageBackoffMax)
		settle(t, k)
		w.wantWhole(t)
		if len(k.Summary().Damage) != 0 {
			t.Fatalf("%+v", k.Summary())
		}
	})
}

// TestVerdictIsCheckedWhenDrivesReturn checks that a lost chunk whose drives are back does not wait for its backoff.
func TestVerdictIsCheckedWhenDrivesReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 1)
		o := w.put("k", w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2), 5000, 0)
		w.SetState(1, topology.DriveDown)
		w.SetState(2, topology.DriveDown)
		k := w.known(nil)
		k.Found(Damage{Owner: storage.Owner{Bucket: 1, Key: "k", Write: o.write}, Chunk: storage.ChunkID(o.data.Chunks[0].Id), Lost: true})
		_, _, _ = k.Step(t.Context())
		w.SetState(1, topology.DriveActive)
		w.SetState(2, topology.DriveActive)
		if _, _, _ = k.Step(t.Context()); len(k.Summary().Damage) != 0 {
			t.Errorf("the verdict stands: %+v", k.Summary())
		}
	})
}

// TestCensusWithoutDrivesDoesNotCount checks that a pass is repeated if it could not tell whether a chunk is lost.
func TestCensusWithoutDrivesDoesNotCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
		id := storage.ShardID{PG: pg, Chunk: storage.ChunkID(w.put("k", pg, 5000, 0).data.Chunks[0].Id)}
		w.Drive(1).Drop(id)
		id.Index = 1
		w.Drive(2).Drop(id)
		k, cluster := w.known(nil), &otherStores{w, func(storage.DriveID) storage.ShardStore { return nil }}
		c := NewCensus(CensusConfig{Damage: k, Meta: w, Cluster: cluster, Rest: w, Reviewer: w})
		if _, _, _ = c.Step(t.Context()); !k.Summary().Counted.IsZero() || len(k.Summary().Damage) != 0 {
			t.Fatalf("no drive has responded: %+v", k.Summary())
		}
		cluster.store = w.Store
		settle(t, c)
		if s := k.Summary(); s.Counted.IsZero() || len(s.Damage) != 1 || !s.Damage[0].Lost {
			t.Errorf("want one lost chunk: %+v", s)
		}
	})
}
