package repository

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"cairn/proto/metapb"
)

// span has small ranges whose originals are neighbors in a pack of another repository, in the order of their offsets. One request
// reads them straight into the new pack, so that needs no further memory.
type span []*plannedRange

// source returns where the original of a range of a span is.
func (r *plannedRange) source() (pack []byte, start, end int64) {
	e := r.ref.Extents[0]
	return e.Pack, int64(e.Offset), int64(e.Offset) + r.n
}

// precedes reports whether no whole segment is between two originals. So a span downloads no more than its ranges would.
func (r *plannedRange) precedes(next *plannedRange) bool {
	pack, _, end := r.source()
	nextPack, start, _ := next.source()
	return bytes.Equal(pack, nextPack) && r.ref.Repository == next.ref.Repository && end <= start && start-end < segmentBytes
}

// spans returns those with at least two ranges.
func (pack *plannedPack) spans() (all []span) {
	var small span
	for i := range pack.ranges {
		r := &pack.ranges[i]
		isOneExtent := r.off == 0 && len(r.ref.Extents) == 1 && r.n == int64(r.ref.Extents[0].Length)
		if isOneExtent && r.n < smallExtentBytes {
			small = append(small, r)
		}
	}
	slices.SortFunc(small, func(a, b *plannedRange) int {
		packA, startA, _ := a.source()
		packB, startB, _ := b.source()
		return cmp.Or(bytes.Compare(packA, packB), cmp.Compare(startA, startB))
	})
	for len(small) > 0 {
		n := 1
		for n < len(small) && small[n-1].precedes(small[n]) {
			n++
		}
		if n > 1 {
			all = append(all, small[:n])
		}
		small = small[n:]
	}
	return all
}

// read fills the ranges in the file of their new pack, as far as it can.
func (s span) read(ctx context.Context, from Source, file []byte) {
	pack, start, _ := s[0].source()
	_, _, end := s[len(s)-1].source()
	extent := &metapb.PackExtent{Pack: pack, Offset: uint32(start), Length: uint32(end - start)}
	ref := &metapb.ChunkRef{Repository: s[0].ref.Repository, Length: uint64(extent.Length), Extents: []*metapb.PackExtent{extent}}
	w := &spanWriter{rest: s, file: file, at: start}
	_ = from.Read(ctx, w, s[0].copy.owner, []*metapb.ChunkRef{ref}, 0, end-start) // the reads of the rest find out which are affected
}

// spanWriter distributes the bytes of a span among its ranges.
type spanWriter struct {
	rest span // not filled yet
	file []byte
	at   int64 // in the pack of the originals
}

// Write implements io.Writer.
func (w *spanWriter) Write(p []byte) (int, error) {
	first := w.at
	w.at += int64(len(p))
	for len(w.rest) > 0 {
		r := w.rest[0]
		_, start, end := r.source()
		if from, to := max(start, first), min(end, w.at); from < to {
			contents := &contentWriter{file: w.file, at: r.at + from - start, end: r.at + r.n}
			if _, err := contents.Write(p[from-first : to-first]); err != nil {
				return 0, err
			}
		}
		if end > w.at {
			break
		}
		r.filled, w.rest = true, w.rest[1:]
	}
	return len(p), nil
}
