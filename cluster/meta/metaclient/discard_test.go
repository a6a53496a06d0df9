package metaclient

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// failingWrite is a write of one chunk whose proposals can fail.
type failingWrite struct {
	*localRanges
	owner   storage.Owner
	ref     *metapb.ChunkRef
	fail    error  // the result of proposals, which are then not applied
	delayed []byte // the last of them
}

func newFailingWrite(t *testing.T) *failingWrite {
	l := newLocalRanges(t)
	id, drive := storage.NewChunkID(l.now, 1), storage.DriveID{1}
	w := &failingWrite{
		localRanges: l, owner: storage.Owner{Bucket: 1, Key: "k", Write: l.client.NewWriteID()},
		ref: &metapb.ChunkRef{Id: id[:], Pg: 1, K: 1, StripeBytes: 1, Length: 1},
	}
	cfg := &l.client.cfg
	cfg.Staged = w
	l.client.groups.(*viewer).Groups = w
	cfg.Topology().Drives = map[storage.DriveID]topology.Drive{drive: {State: topology.DriveActive}}
	cfg.Topology().PGs = map[storage.PGID]topology.PG{1: {Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{drive}}}
	return w
}

func (w *failingWrite) EnsureDurable(context.Context, []*metapb.ChunkRef) (*topology.Topology, error) {
	return w.client.cfg.Topology(), nil
}

func (w *failingWrite) HandOver(refs []*metapb.ChunkRef) (storage.Owner, []*metapb.ChunkRef) {
	return w.owner, refs
}

func (w *failingWrite) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	if w.fail != nil {
		w.delayed = data
		return nil, w.fail
	}
	return w.localRanges.Propose(ctx, g, data)
}

func (w *failingWrite) command(kind string) *metapb.RangeCommand {
	key, write, data := []byte("k"), w.owner.Write[:], &metapb.Data{Chunks: []*metapb.ChunkRef{w.ref}}
	put := &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
		Bucket: 1, Key: key, Row: &metapb.ObjectRow{WriteId: write, Size: 1, Data: data},
	}}}
	do := func(cmd *metapb.RangeCommand) uint64 {
		res, err := w.client.Do(w.t.Context(), 1, "k", cmd)
		testkit.Must(w.t, err)
		return res.VersionSeq
	}
	switch kind {
	case "put whose row is its outcome":
		put.Id = write
	case "part":
		seq := do(&metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{
			Bucket: 1, Key: key, Row: &metapb.UploadRow{WriteId: make([]byte, 16)},
		}}})
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_PutPart{PutPart: &metapb.PutPartOp{
			Bucket: 1, Key: key, UploadSeq: seq, Row: &metapb.PartRow{Number: 1, WriteId: write, Size: 1, Data: data},
		}}}
	case "rewrite":
		put.GetPutObject().Row.Data = &metapb.Data{Inline: []byte("x")}
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_RewriteData{RewriteData: &metapb.RewriteDataOp{
			Bucket: 1, Key: key, VersionSeq: do(put), WriteId: write, Generation: 1, Data: data,
		}}}
	}
	return put
}

// discard runs the worker, first while the range is busy.
func (w *failingWrite) discard() {
	worker := Discarder{w.client, slog.New(slog.DiscardHandler)}
	for _, w.fail = range []error{errs.New(errs.Busy, "test", "", ""), nil} {
		_, _, err := worker.Step(w.t.Context())
		if left, _ := worker.Left(); (err == nil) != (w.fail == nil) || (left == 0) != (w.fail == nil) {
			w.t.Fatalf("got %v and %d queued chunks, want %v, and a queue only after an error", err, left, w.fail)
		}
	}
}

func (w *failingWrite) want(committed bool, garbage int) {
	w.t.Helper()
	testkit.Must(w.t, w.client.Read(w.t.Context(), 1, "k", func(r rangestate.Reader) error {
		ref, err := r.FindChunk(w.owner, storage.ChunkID(w.ref.Id))
		if err != nil {
			return err
		}
		rows, err := r.Garbage(0, 0, 10)
		if (ref != nil) != committed || len(rows) != garbage {
			w.t.Errorf("committed: %t, garbage rows: %d; want %t and %d", ref != nil, len(rows), committed, garbage)
		}
		return err
	}))
}

func TestChunksOfAFailedCommandAreFreedUnlessItWasApplied(t *testing.T) {
	for _, kind := range []string{"put", "put whose row is its outcome", "part", "rewrite"} {
		for _, fate := range []string{"not proposed", "no space", "applied", "delayed"} {
			for _, meanwhile := range []string{"nothing", "overwrite", "split", "outcome expires"} {
				t.Run(fmt.Sprint(kind, "/", fate, "/", meanwhile), func(t *testing.T) { testFailedCommand(t, kind, fate, meanwhile) })
			}
		}
	}
}

func testFailedCommand(t *testing.T, kind, fate, meanwhile string) {
	w := newFailingWrite(t)
	cmd, unknown := w.command(kind), fate == "applied" || fate == "delayed"
	if w.fail = errs.New(errs.NotLeader, "test", "", ""); unknown {
		w.fail = errs.New(errs.OutcomeUnknown, "test", "", "")
	} else if fate == "no space" {
		w.fail = errs.New(errs.DriveFull, "test", "", "")
	}
	ctx, hangUp := context.WithCancel(t.Context())
	hangUp()
	if _, err := w.client.Do(ctx, 1, "k", cmd); err == nil {
		t.Fatal("want an error")
	}
	entry, group := w.delayed, topology.GroupID(2)
	if w.fail = nil; fate == "applied" {
		w.apply(group, entry, false)
	}
	switch meanwhile {
	case "overwrite":
		w.write("k", 1)
	case "split":
		w.splitAt, group = "c", 3
	case "outcome expires":
		w.now += time.Hour.Milliseconds()
	}
	if w.discard(); fate == "delayed" {
		w.apply(group, entry, false)
	}
	if fate == "applied" || unknown && meanwhile == "outcome expires" {
		w.want(fate == "applied", 0)
	} else {
		w.want(false, 1)
	}
}

func TestDiscardFreesChunksWithoutACommand(t *testing.T) {
	w := newFailingWrite(t)
	w.client.Discard(w.owner, []*metapb.ChunkRef{w.ref})
	w.discard()
	w.want(false, 1)
}

func TestDiscardQueueIsLimited(t *testing.T) {
	c := newLocalRanges(t).client
	c.Discard(storage.Owner{}, make([]*metapb.ChunkRef, 2*discardChunksMax))
	if left, _ := (Discarder{Client: c}).Left(); left != discardChunksMax {
		t.Errorf("%d chunks are queued, want %d", left, discardChunksMax)
	}
}
