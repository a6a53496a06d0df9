package rewrite

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/topology"
)

// world is a data plane and the row of one version. It checks that the Rewriter releases the source only when it may.
type world struct {
	t      *testing.T
	chunks map[string][]byte
	unread map[string]uint64 // shards of new chunks that were not read back yet
	ids    uint64
	row    *metapb.Data
	fail   string // the operation that fails
	flip   bool   // written data reads back differently
	moves  bool   // shard 1 of the group moves to another drive after the first copy was verified
	table  *topology.Topology
	freed  int
	staged []*metapb.ChunkRef // written with a staging, which discards them unless a command names them

	shardsFail bool // ReadAllShards does
}

func (w *world) chunk(p []byte) *metapb.ChunkRef {
	w.ids++
	id := storage.NewChunkID(1, w.ids)
	w.chunks[string(id[:])] = p
	return &metapb.ChunkRef{Id: id[:], Pg: 1, K: 2, M: 2, StripeBytes: 1 << 20, Length: uint64(len(p))}
}

func (w *world) err(what string) error {
	if w.fail == what {
		return errs.New(errs.Unavailable, "test", what, "")
	}
	return nil
}

func (w *world) Read(_ context.Context, dst io.Writer, _ storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	var all []byte
	for _, ref := range refs {
		all = append(all, w.chunks[string(ref.Id)]...)
	}
	if _, err := dst.Write(all[off : off+n]); err != nil {
		return err
	}
	return w.err("read")
}

func (w *world) Write(_ context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	p, err := io.ReadAll(req.Body)
	if err != nil {
		return nil, err
	}
	req.Tee(p)
	if w.flip {
		p[0] ^= 1
	}
	var refs []*metapb.ChunkRef
	for part := range slices.Chunk(p, (len(p)+1)/2) { // a group lost its quorum during the write
		ref := w.chunk(part)
		ref.Missing = 0b10
		w.unread[string(ref.Id)] = 0b1111
		refs = append(refs, ref)
	}
	if req.Staging != nil {
		w.staged = append(w.staged, refs...)
	}
	return refs, w.err("write")
}

func (w *world) Rebuild(_ context.Context, _ storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	if err := w.err("rebuild"); err != nil {
		return err
	}
	for _, i := range indexes {
		w.unread[string(ref.Id)] &^= 1 << i
	}
	if slices.Equal(indexes, []int{2, 3}) && ref.Missing == 0 { // correct parity proves the data
		w.verified(ref)
	}
	return nil
}

func (w *world) ReadAllShards(_ context.Context, dst io.Writer, ref *metapb.ChunkRef) error {
	if _, err := dst.Write(w.chunks[string(ref.Id)]); err != nil {
		return err
	}
	if w.shardsFail {
		return errs.New(errs.NotFound, "test", "", "a shard is missing")
	}
	w.verified(ref)
	return nil
}

// verified records that all shards of a chunk were read back.
func (w *world) verified(ref *metapb.ChunkRef) {
	w.unread[string(ref.Id)] = 0
	if w.moves { // the rebuild of the new drive skips chunks without references
		w.moves, w.table = false, table(5)
		w.unread[string(ref.Id)] = 0b10
	}
}

// table returns a topology with group 1, whose shard 1 is on the given drive.
func table(drive byte) *topology.Topology {
	t := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	pg := topology.PG{ID: 1, Scheme: storage.Scheme{K: 2, M: 2}}
	for _, id := range []byte{1, drive, 3, 4} {
		t.Drives[storage.DriveID{id}] = topology.Drive{ID: storage.DriveID{id}, Zone: "z", State: topology.DriveActive}
		pg.Drives = append(pg.Drives, storage.DriveID{id})
	}
	t.PGs[1] = pg
	return t
}

func (w *world) propose(_ context.Context, op *metapb.RewriteDataOp) error {
	w.staged = slices.DeleteFunc(w.staged, func(ref *metapb.ChunkRef) bool { return slices.Contains(op.Data.Chunks, ref) })
	if op.Generation != w.row.Generation {
		for _, ref := range op.Data.Chunks {
			if !slices.ContainsFunc(op.Kept, func(id []byte) bool { return bytes.Equal(id, ref.Id) }) {
				delete(w.chunks, string(ref.Id))
			}
		}
		return errs.New(errs.Conflict, "test", "", "")
	}
	for _, ref := range op.Data.Chunks {
		if ref.Missing != 0 || w.unread[string(ref.Id)] != 0 {
			w.t.Errorf("the source is released for a copy of which shards %04b were not read back, and %04b are missing", w.unread[string(ref.Id)], ref.Missing)
		}
	}
	for _, ref := range op.Release {
		delete(w.chunks, string(ref.Id))
		w.freed++
	}
	w.row = op.Data
	w.row.Generation = op.Generation + 1
	return nil
}

// TestDo checks that the source is released only if the copy is complete and was read back, chunk by chunk and in
// order. Otherwise, everything stays unchanged, and nothing is left of the copy.
func TestDo(t *testing.T) {
	for _, shards := range []string{"absent", "work", "fail"} {
		t.Run("Shards "+shards, func(t *testing.T) { testDo(t, shards) })
	}
}

func testDo(t *testing.T, shards string) {
	for _, c := range []struct {
		name   string
		change func(*world)
		moves  string // the chunks to move, by their first byte
		want   string
		ok     bool
	}{
		{"all", nil, "abcd", "4 freed", true},
		{"some in the middle", nil, "bc", "2 freed", true},
		{"apart", nil, "ad", "2 freed", true},
		{"none", nil, "", "0 freed", true},
		{"changed meanwhile", func(w *world) { w.row.Generation = 9 }, "ab", "0 freed", false},
		{"the copy can't be completed", func(w *world) { w.fail = "rebuild" }, "ab", "0 freed", false},
		{"a place moves meanwhile", func(w *world) { w.moves = true }, "ad", "2 freed", true},
		{"can't be written", func(w *world) { w.fail = "write" }, "ab", "0 freed", false},
		{"can't be read", func(w *world) { w.fail = "read" }, "ab", "0 freed", false},
		{"reads back differently", func(w *world) { w.flip = true }, "ab", "0 freed", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &world{t: t, chunks: map[string][]byte{}, unread: map[string]uint64{}, row: &metapb.Data{Generation: 3}, table: table(2)}
			var want []byte
			for i := range 4 {
				p := bytes.Repeat([]byte{byte('a' + i)}, 1000+i)
				want = append(want, p...)
				w.row.Chunks = append(w.row.Chunks, w.chunk(p))
			}
			read := proto.CloneOf(w.row)
			if c.change != nil {
				c.change(w)
			}
			r := Rewriter{Plane: w, Topology: func() *topology.Topology { return w.table }, Propose: w.propose, BirthMS: func() int64 { return 1 }}
			if w.shardsFail = shards == "fail"; shards != "absent" {
				r.Shards = w
			}
			_, ok, err := r.Do(t.Context(), &Job{
				Data: read, Op: &metapb.RewriteDataOp{}, Class: storage.Standard,
				Moves: func(ref *metapb.ChunkRef) bool {
					p := w.chunks[string(ref.Id)]
					return len(p) > 0 && bytes.IndexByte([]byte(c.moves), p[0]) >= 0
				},
			})
			if ok != c.ok || (err != nil) != (w.fail != "" || w.flip) {
				t.Errorf("ok %v, %v", ok, err)
			}
			var got bytes.Buffer
			w.fail = ""
			if err := w.Read(t.Context(), &got, storage.Owner{}, w.row.Chunks, 0, int64(len(want))); err != nil || !bytes.Equal(got.Bytes(), want) {
				t.Errorf("%d bytes, %v", got.Len(), err)
			}
			if s := fmt.Sprint(w.freed, " freed"); s != c.want {
				t.Errorf("%s, want %s", s, c.want)
			}
			if n := len(w.row.Chunks); len(w.chunks)-len(w.staged) != n {
				t.Errorf("%d chunks are there, the row names %d", len(w.chunks), n)
			}
		})
	}
}
