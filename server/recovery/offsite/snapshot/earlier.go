package snapshot

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
)

// layer has pieces that do not overlap, in the order of their keys.
type layer []*repository.Piece

func newLayer(pieces []*repository.Piece) layer {
	slices.SortFunc(pieces, func(a, b *repository.Piece) int { return bytes.Compare(a.First, b.First) })
	return pieces
}

// firstFrom returns the index of the first piece that has keys from key on.
func (l layer) firstFrom(key []byte) int {
	i, _ := slices.BinarySearchFunc(l, key, func(p *repository.Piece, key []byte) int { return bytes.Compare(p.Last, key) })
	return i
}

// overlapping returns a piece with keys from first to last, or nil.
func (l layer) overlapping(first, last []byte) *repository.Piece {
	if i := l.firstFrom(first); i < len(l) && bytes.Compare(l[i].First, last) <= 0 {
		return l[i]
	}
	return nil
}

// with returns a layer with newer pieces, in place of those that they overlap.
func (l layer) with(newer []*repository.Piece) layer {
	pieces := newLayer(slices.Clone(newer))
	kept := slices.DeleteFunc(slices.Clone(l), func(p *repository.Piece) bool { return pieces.overlapping(p.First, p.Last) != nil })
	return newLayer(append(pieces, kept...))
}

// findCopy returns the chunks in which the repository has the data of a row, or nil.
func (r *run) findCopy(ctx context.Context, row *rangestate.DataRow) ([]*metapb.ChunkRef, error) {
	if len(r.draft)+len(r.base) == 0 {
		return nil, nil
	}
	for _, key := range row.RawKeys() {
		for _, l := range []layer{r.draft, r.base} {
			piece := l.overlapping(key, key)
			if piece == nil || len(piece.Packs) == 0 {
				continue
			}
			values, err := r.cache.values(ctx, r.Repository, piece)
			if err != nil {
				return nil, err
			}
			value, found := values[string(key)]
			if !found {
				continue
			}
			earlier, err := rangestate.DecodeDataRow(key, value)
			if err != nil {
				return nil, err
			}
			if earlier.Owner == row.Owner && r.canStandFor(earlier.Data, row.Data) {
				return earlier.Data.Offsite, nil
			}
		}
	}
	return nil, nil
}

// canStandFor reports whether the data that a write had in an earlier round can replace its present data. The local
// chunks may have been rewritten since. But a stream has one data key forever, however that is sealed, and the counters
// stay right if the footprints are equal.
func (r *run) canStandFor(earlier, now *metapb.Data) bool {
	if earlier.Repository() != uint64(r.Repository.Key.ID) || len(earlier.Offsite[0].Extents) == 0 {
		return false
	}
	intact := true
	eachUse(earlier.Offsite, func(use repository.PackUse) { intact = intact && r.isIntact(use) })
	return intact && earlier.Offsite[0].Stream == now.Refs()[0].Stream && sizesOf(earlier) == sizesOf(now)
}

type sizes struct{ object, footprint uint64 }

func sizesOf(data *metapb.Data) (sum sizes) {
	for _, ref := range data.Refs() {
		sum.object += ref.ObjectBytes()
		sum.footprint += ref.UncompressedBytes()
	}
	return sum
}

// cachedPieces allows for each piece in progress to look at three kinds of rows in two layers.
const cachedPieces = piecesAtOnce * 3 * 2

// pieceCache keeps the earlier pieces that were used last. The zero value is ready to use.
type pieceCache struct {
	mu     sync.Mutex
	pieces []*cachedPiece // the last used one at the end
}

type cachedPiece struct {
	id   repository.FileID
	load func() (map[string][]byte, error)
}

// values returns the rows of a piece by their keys, or none if its file is unusable.
func (c *pieceCache) values(ctx context.Context, from *repository.Repository, piece *repository.Piece) (map[string][]byte, error) {
	c.mu.Lock()
	var entry *cachedPiece
	if i := slices.IndexFunc(c.pieces, func(p *cachedPiece) bool { return p.id == piece.ID }); i >= 0 {
		entry = c.pieces[i]
		c.pieces = slices.Delete(c.pieces, i, i+1)
	} else {
		entry = &cachedPiece{piece.ID, sync.OnceValues(func() (map[string][]byte, error) { return loadValues(ctx, from, piece) })}
		c.pieces = slices.Delete(c.pieces, 0, max(0, len(c.pieces)+1-cachedPieces))
	}
	c.pieces = append(c.pieces, entry)
	c.mu.Unlock()
	return entry.load()
}

func loadValues(ctx context.Context, from *repository.Repository, piece *repository.Piece) (map[string][]byte, error) {
	rows, err := from.Rows(ctx, piece)
	if repository.IsFileFault(err) {
		return nil, nil
	}
	values := map[string][]byte{}
	for key, value, rest, ok := metarpc.CutRow(rows); ok; key, value, rest, ok = metarpc.CutRow(rest) {
		values[string(key)] = value
	}
	return values, err
}
