package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/storagetest"
)

// TestRelinkPasses checks that with little memory, the passes cover all chunks of every write, and all chunks of a
// write are in the same pass.
func TestRelinkPasses(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	const writes, chunks, most = 500, 3, 40
	var all []storage.Owner
	for range writes {
		var o storage.Owner
		binary.BigEndian.PutUint64(o.Write[:], rnd.Uint64())
		for range chunks {
			all = append(all, o)
		}
	}
	seen, from := map[storage.Owner]bool{}, storage.WriteID{}
	for passes := 1; ; passes++ {
		run := &relinkRun{pending: map[storage.Owner][]*metapb.ChunkRef{}, writes: [2]storage.WriteID{from}}
		rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, o := range all {
			if run.hold(o, &metapb.ChunkRef{}, most); run.held > most {
				t.Fatalf("%d chunks are held", run.held)
			}
		}
		for o, refs := range run.pending {
			if len(refs) != chunks || seen[o] {
				t.Fatalf("pass %d has %d chunks of a write; seen before: %v", passes, len(refs), seen[o])
			}
			seen[o] = true
		}
		if from = run.writes[1]; from.IsZero() {
			break
		}
		if passes > writes {
			t.Fatal("no end")
		}
	}
	if len(seen) != writes {
		t.Fatalf("%d of %d writes were seen", len(seen), writes)
	}
}

// slowRestore is a restored store without rows, where the search needs a second for each chunk.
type slowRestore struct {
	RelinkMeta
	RelinkKeys
	err   error
	saved []byte
}

func (s *slowRestore) Load() ([]byte, error) { return s.saved, nil }
func (s *slowRestore) Save(b []byte) error   { s.saved = b; return nil }

func (s *slowRestore) DrivesComplete(context.Context) bool { return false }

func (s *slowRestore) SalvageKeys() (func(crypt.RecoveryKeyName) [][32]byte, error) { return nil, nil }

func (s *slowRestore) Written(context.Context, storage.Owner) (WrittenRow, error) {
	time.Sleep(time.Second)
	return WrittenRow{}, s.err
}

func TestRelinkSearchesGroupsAtOnceAndResumes(t *testing.T) {
	for name, c := range map[string]struct {
		failure error // before the restart
		keepMS  int64 // after it
		seconds int
	}{
		"restart":         {nil, 1, 5},
		"earlier failure": {errs.New(errs.Unavailable, "", "", "no leader"), 1, 25},
		"another restore": {nil, 2, 20},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(3, 1)
			for range 4 {
				pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
				for i := range 20 {
					w.put(storage.Key(fmt.Sprint(pg, i)), pg, 10, 0)
				}
			}
			w.Update(func(t *topology.Topology) { t.KeepMS = 1 })
			s := &slowRestore{err: c.failure}
			cfg := RelinkConfig{Meta: s, Keys: s, File: s, Cluster: w, PageMax: 2}
			ctx, cancel := context.WithTimeout(t.Context(), 15500*time.Millisecond)
			defer cancel()
			if _, _, err := NewRelink(cfg).Step(ctx); err == nil {
				t.Fatal("want the search to be interrupted")
			}
			s.err = nil
			w.Update(func(t *topology.Topology) { t.KeepMS = c.keepMS })
			began, r := time.Now(), NewRelink(cfg)
			if settle(t, r); r.Stats().Busy || time.Since(began) != time.Duration(c.seconds)*time.Second {
				t.Errorf("%s: got %+v after %v, want the search to end after %d s", name, r.Stats(), time.Since(began), c.seconds)
			}
		})
	}
}

// offsiteRow is a restored store with one version, whose row names off-site data.
type offsiteRow struct {
	slowRestore
	compress.Chunks
	w      *world
	linked bool
}

func (o *offsiteRow) Written(_ context.Context, owner storage.Owner) (WrittenRow, error) {
	data := &metapb.Data{Offsite: []*metapb.ChunkRef{{Repository: 1, Length: 100}}}
	return WrittenRow{Row: &metapb.RepairRow{VersionSeq: 1, WriteId: owner.Write[:]}, Data: data, Size: 100}, nil
}

func (o *offsiteRow) Refers(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (bool, int64, error) {
	return o.w.Refers(ctx, owner, chunk)
}

func (o *offsiteRow) Rewrite(context.Context, *metapb.RewriteDataOp) error {
	o.linked = true
	return nil
}

func (o *offsiteRow) Read(ctx context.Context, dst io.Writer, _ storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	data, err := o.w.ReadAll(ctx, refs)
	if err == nil {
		_, err = dst.Write(data[off : off+n])
	}
	return err
}

func TestRelinkReplacesOffsiteDataOnlyWithAnIntactChunkThatStays(t *testing.T) {
	for name, c := range map[string]struct {
		size                                 int
		isGarbage, isYoung, isDamaged, links bool
	}{
		"intact":            {size: 100, links: true},
		"incomplete":        {size: 60},
		"damaged":           {size: 100, isDamaged: true},
		"garbage":           {size: 100, isGarbage: true},
		"after the restore": {size: 100, isYoung: true},
	} {
		w, restored := newWorld(1, 1), time.Now()
		born := restored.Add(-time.Minute)
		if c.isYoung {
			born = restored.Add(time.Minute)
		}
		if w.putBorn("key", w.AddPG(storage.Scheme{K: 1}, 1), c.size, 0, born); !c.isGarbage {
			delete(w.rows, "key")
		}
		w.Update(func(t *topology.Topology) { t.KeepMS = restored.Add(storage.OrphanAge).UnixMilli() })
		w.Drive(1).Change(w.Drive(1).Shards()[0].Header.ID, func(s *storagetest.Shard) { s.Corrupt = c.isDamaged })
		row := &offsiteRow{w: w}
		bodies, err := compress.New(compress.Config{Chunks: row})
		if err != nil {
			t.Fatal(err)
		}
		r := NewRelink(RelinkConfig{Meta: row, Keys: row, Bodies: bodies, Cluster: w})
		failed, err := r.advance(t.Context())
		if stats := r.Stats(); failed != nil || err != nil || row.linked != c.links || stats.Checked != 1 || stats.Unsure > 0 {
			t.Errorf("%s: linked is %t with %+v, %v and %v, want %t", name, row.linked, stats, failed, err, c.links)
		}
	}
}
