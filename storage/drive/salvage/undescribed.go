package salvage

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio/crypt"
)

// This file handles the writes from before 0.7.0, whose IDs say neither how large they are, nor whether they are parts.

// contradicts reports whether the chunks of a write prove that its ID is a random one that only looks like a description.
// Lost chunks must never have this effect, because the remaining ones could then pass for an object.
func (f *Found) contradicts(ctx context.Context, w *Write, info storage.WriteInfo, keys Keys) bool {
	limit := sizeLimit(info.Kind, info.Size)
	storedMax := limit + limit/1000 + 2*metapb.SpareBytes // with encryption
	if info.Size == 0 || slices.ContainsFunc(w.Chunks, func(c Chunk) bool { return c.Layout.Length > storedMax }) {
		return true
	}
	chunk := &w.Chunks[0]
	if keys == nil || len(w.Chunks) > 1 || chunk.Layout.Length >= info.Size || chunk.ID.Hint() < storedMax {
		return false
	}
	// The only chunk is a first one, and too short. That needs an explanation: compression, or a next chunk.
	got := f.load(ctx, crypt.NewSalvage(w.Owner, keys), chunk)
	return !got.mayBeCompressed() && got.where.At() == 0 && !got.isCut(chunk, 0)
}

// mayBeParts reports whether such writes of one key may be the parts of an upload. Every upload of several parts has one
// of at least PartBytesMin, which compression can reduce to almost nothing.
func (f *Found) mayBeParts(ctx context.Context, writes []*Write, keys Keys) bool {
	if slices.ContainsFunc(writes, func(w *Write) bool { return w.storedBytes() >= storage.PartBytesMin }) {
		return true
	}
	return keys != nil && slices.ContainsFunc(writes, func(w *Write) bool {
		open := f.opener(ctx, w.Owner, w.Chunks, keys)
		return slices.ContainsFunc(w.Chunks, func(c Chunk) bool {
			got := f.load(ctx, open, &c)
			return got.mayBeCompressed()
		})
	})
}

// undescribed returns what can be said about such writes of one key.
func undescribed(writes []*Write, mayBeParts bool) (objects []Object) {
	for _, w := range writes {
		w.endEarly()
		runs := w.runs()
		for i, run := range runs {
			piece := Write{Owner: w.Owner, Chunks: run, all: w.Chunks}
			o := Object{Owner: w.Owner, TimeMS: w.Chunks[0].ID.BirthMS(), Writes: []Write{piece}}
			switch {
			case len(runs) > 1:
				o.Kind, o.Number, o.Pieces = Piece, i+1, len(runs)
			case mayBeParts || len(run) > 1:
				o.Kind = Unproven
			}
			objects = append(objects, o)
		}
	}
	return objects
}

// runs returns the chunks in runs that certainly belong together. If a chunk before the last one is not full, a move may
// have rewritten it, and two chunks can have the same bytes.
func (w *Write) runs() (runs [][]Chunk) {
	if !slices.ContainsFunc(w.Chunks[:len(w.Chunks)-1], func(c Chunk) bool { return c.Layout.Length != storage.ChunkBytesMax }) {
		return [][]Chunk{w.Chunks}
	}
	for i := range w.Chunks {
		runs = append(runs, w.Chunks[i:i+1])
	}
	return runs
}

// endEarly corrects the length of chunks that ended early because their placement group lost its quorum. Their frames
// contain the planned length, but the remaining data is in the next chunk. For full-size chunks before the last one,
// this case cannot be distinguished from damage, so endEarly does not change them.
func (w *Write) endEarly() {
	for i := range len(w.Chunks) - 1 {
		l, next := &w.Chunks[i].Layout, w.Chunks[i+1].Layout.Length
		kept := l.Length - next
		wholeStripes := kept > 0 && kept%int64(l.StripeBytes) == 0
		fullBeforeLast := l.Length == storage.ChunkBytesMax && i+2 == len(w.Chunks)
		if !wholeStripes || fullBeforeLast {
			continue
		}
		if s, _ := w.Chunks[i].lacking(); int64(s) >= kept/int64(l.StripeBytes) {
			l.Length = kept
		}
	}
}
