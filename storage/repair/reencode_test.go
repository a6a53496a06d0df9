package repair

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// liftWorld is a world whose data is rewritten in one placement group.
type liftWorld struct {
	*world
	to   storage.PGID
	full bool
}

func (w *liftWorld) Read(ctx context.Context, dst io.Writer, _ storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	p, err := w.ReadAll(ctx, refs)
	if err == nil {
		_, err = dst.Write(p[off : off+n])
	}
	return err
}

func (w *liftWorld) Write(_ context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	p, err := io.ReadAll(req.Body)
	if err != nil {
		return nil, err
	}
	if w.full {
		return nil, errs.New(errs.DriveFull, "write", "", "")
	}
	req.Tee(p)
	return []*metapb.ChunkRef{w.Cluster.Write(req.Owner, w.to, time.Now().UnixMilli(), p, 0)}, nil
}

func (w *liftWorld) Written(context.Context, storage.Owner) (WrittenRow, error) {
	return WrittenRow{Class: storage.Standard}, nil
}

func (w *liftWorld) Holder(ctx context.Context, o storage.Owner, chunk storage.ChunkID) (*metapb.RepairRow, error) {
	ref, err := w.Ref(ctx, o, chunk)
	if err != nil || ref == nil {
		return nil, err
	}
	return &metapb.RepairRow{VersionSeq: uint64(w.rows[o.Key].seq), WriteId: o.Write[:]}, nil
}

// propose does the work of the range and the collector.
func (w *liftWorld) propose(ctx context.Context, op *metapb.RewriteDataOp) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.rows[storage.Key(op.Key)]
	if o == nil || o.data.Generation != op.Generation {
		return errs.New(errs.Conflict, "rewrite", "", "")
	}
	o.data = proto.CloneOf(op.Data)
	o.data.Generation = op.Generation + 1
	_, err := w.Remove(ctx, op.Release)
	return err
}

// TestLift checks that all data in a closed group is rewritten, least redundant groups first, and that the remaining
// data is reported, even while there is no space for it. Chunks without references are not rewritten, and are removed
// when they are orphans.
func TestLift(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &liftWorld{world: newWorld(3, 1), full: true}
		two := w.AddPG(storage.Scheme{K: 1, M: 1}, 2, 3)
		one := w.AddPG(storage.Scheme{K: 1}, 1)
		w.to = w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		bytes := int64(0)
		for i := range 40 {
			w.put(storage.Key(fmt.Sprint("one/", i)), one, 1000+i, 0)
			w.put(storage.Key(fmt.Sprint("two/", i)), two, 10, 0)
			bytes += int64(1010 + i)
		}
		young, old := w.orphan(one, time.Now().Add(-time.Hour)), w.orphan(one, time.Now().Add(-storage.OrphanAge-time.Hour))
		var order []storage.Key
		l := NewReencoder(ReencoderConfig{
			Meta: w, Plane: w, Cluster: w, Planner: outgrown{one, two}, Complete: w,
			Rewriter: &rewrite.Rewriter{Plane: w, Topology: w.Topology, BirthMS: func() int64 { return time.Now().UnixMilli() }, Propose: func(ctx context.Context, op *metapb.RewriteDataOp) error {
				w.mu.Lock()
				order = append(order, storage.Key(op.Key))
				w.mu.Unlock()
				return w.propose(ctx, op)
			}},
		})
		left := func() (sum ReencodeGroup) {
			for _, g := range l.Status() {
				sum.Chunks, sum.Bytes = sum.Chunks+g.Chunks, sum.Bytes+g.Bytes
			}
			return sum
		}
		settle(t, l) // the groups are still open
		if got := left(); got.Chunks != 82 || got.Bytes != bytes+6000 || len(order) > 0 {
			t.Fatalf("%+v left, %d proposed", got, len(order))
		}
		w.Update(func(t *topology.Topology) {
			for _, id := range []storage.PGID{one, two} {
				pg := t.PGs[id]
				pg.Closed, pg.Epoch = true, pg.Epoch+1
				t.PGs[id] = pg
			}
		})
		if _, _, err := l.Step(t.Context()); !errs.Is(err, errs.DriveFull) {
			t.Fatal("no room:", err)
		}
		if got := left(); got.Chunks < 80 {
			t.Fatalf("%+v left, and nothing was written anew", got)
		}
		w.full = false
		time.Sleep(time.Minute)
		settle(t, l)
		if got := left(); got != (ReencodeGroup{}) || len(order) != 80 {
			t.Fatalf("%+v left, %d proposed", got, len(order))
		}
		if i := slices.IndexFunc(order, func(k storage.Key) bool { return k[:3] == "two" }); i != 40 {
			t.Errorf("what has a second copy came after %d of those that have none", i)
		}
		if w.holders(young) != 1 || w.holders(old) != 0 {
			t.Errorf("%d drives hold the young orphan, %d the old one", w.holders(young), w.holders(old))
		}
		w.wantWhole(t)
		for key, o := range w.rows {
			if o.data.Chunks[0].Pg != uint32(w.to) {
				t.Errorf("%s lies in group %d", key, o.data.Chunks[0].Pg)
			}
		}
	})
}

// outgrown is a Planner that wants these groups rewritten, and has the space for them.
type outgrown []storage.PGID

func (o outgrown) NeedReencoding(*topology.Topology) []storage.PGID { return o }
func (outgrown) AwaitsSpace(*topology.PG) bool                      { return false }
func (outgrown) Misplaced() placement.Misplaced                     { return nil }
