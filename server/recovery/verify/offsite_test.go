package verify

import (
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
)

// moveOffsite does what the mover does: the off-site chunk keeps its ID, and a garbage row names the local one.
func (w *world) moveOffsite(it *rangestate.Item) *metapb.ChunkRef {
	released, local := *it, it.Object.Data.Chunks[0]
	w.garbage(&released)
	released.Garbage.Repository = 1
	w.items = append(w.items, &released)
	ref := &metapb.ChunkRef{Id: local.Id, Length: local.Length, Repository: 1, Extents: []*metapb.PackExtent{{Length: uint32(local.Length)}}}
	it.Object.Data = &metapb.Data{Offsite: []*metapb.ChunkRef{ref}}
	return ref
}

func TestOffsiteDataNeedsNoShardsAndItsLocalCopyAwaitsRemoval(t *testing.T) {
	w := newWorld()
	w.moveOffsite(w.put("moved", w.copied, 700, 0))
	rep := w.check(t)
	wantClean(t, rep)
	if chunks, waiting := countOf(rep, "chunks"), countOf(rep, "shards awaiting removal"); chunks != 0 || waiting != 3 {
		t.Errorf("%d chunks and %d shards awaiting removal, want 0 and 3", chunks, waiting)
	}
}

func TestOffsiteExtentsMustCoverTheirChunk(t *testing.T) {
	w := newWorld()
	w.moveOffsite(w.put("moved", w.copied, 700, 0)).Extents[0].Length--
	wantOnly(t, w.check(t), "moved", KindRow)
}
