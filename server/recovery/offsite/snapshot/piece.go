package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

const (
	// sparseBytesMin is the size up to which the dead part of a pack is not worth another upload.
	sparseBytesMin = 1 << 20
	// unreadableMax is how many versions and parts of a range may be unavailable. More mean an outage, which fails the round.
	unreadableMax = 1000
)

// row is a row of a piece.
type row struct {
	key, value []byte
	data       *rangestate.DataRow // nil: it is no version or part
	copy       *repository.Copy    // nil: its data is not uploaded
	earlier    []*metapb.ChunkRef  // where the repository has its data already; nil: nowhere
}

// writePiece returns the piece for rows as they are in the store.
func (a *attempt) writePiece(raw []byte) (repository.Piece, error) {
	digest := sha256.Sum256(raw)
	if piece, err := a.reusePiece(digest[:]); piece != nil || err != nil {
		return *piece, err
	}
	r := a.run
	packer := &repository.Packer{Repository: r.Repository, Uploader: r.Uploader, Writer: r.Writer}
	packer.Uploaded = func(bytes int64) {
		a.uploaded.Store(true)
		r.Uploaded(bytes)
		r.checkpointIfDue(a.ctx)
	}
	var rows []row
	for rest := raw; len(rest) > 0; {
		var next row
		next.key, next.value, rest, _ = metarpc.CutRow(rest) // add has appended it
		if err := a.planRow(&next, packer); err != nil {
			return repository.Piece{}, err
		}
		rows = append(rows, next)
	}
	r.beginUploads(a, rows)
	if err := packer.Upload(a.ctx); err != nil {
		return repository.Piece{}, err
	}
	piece, err := a.putPiece(a.ctx, rows, digest[:])
	if err == nil {
		r.endUploads(rows)
	}
	return piece, err
}

// putPiece writes the piece for rows whose uploads have ended.
func (a *attempt) putPiece(ctx context.Context, rows []row, digest []byte) (repository.Piece, error) {
	r, size := a.run, 0
	for i := range rows {
		size += len(rows[i].key) + len(rows[i].value)
	}
	b := &pieceBuilder{attempt: a, packs: map[repository.FileID]repository.PackUse{}, rows: make([]byte, 0, size+size/4)}
	b.piece = repository.Piece{ID: r.Writer.NewFileID(), First: bytes.Clone(rows[0].key), Last: bytes.Clone(rows[len(rows)-1].key)}
	b.piece.Digest = digest
	for i := range rows {
		if err := b.add(&rows[i]); err != nil {
			return repository.Piece{}, err
		}
	}
	b.piece.Packs = repository.EncodePackUses(maps.Values(b.packs))
	if r.DryRun {
		return b.piece, nil
	}
	err := r.Repository.PutPiece(ctx, &b.piece, b.rows)
	return b.piece, err
}

// reusePiece returns the earlier piece for the same rows, or nil. With an error, it returns any piece.
func (a *attempt) reusePiece(digest []byte) (*repository.Piece, error) {
	r := a.run
	piece := r.digests[string(digest)]
	if piece == nil {
		return nil, nil
	}
	readable := r.Files.HasPiece(piece) && !r.Files.Pieces.Of(piece.ID).Archived
	lacksData := r.Copies && piece.Totals.Absent > 0
	if !readable || lacksData {
		return nil, nil
	}
	for use := range piece.Packs.All() {
		if !use.Only && (!r.Copies || !r.isIntact(use) || r.sparse[use.Pack]) {
			return nil, nil
		}
	}
	if r.DryRun || r.checked[piece.ID] || !r.Rereads(piece.ID) {
		return piece, nil
	}
	_, err := r.Repository.Rows(a.ctx, piece)
	if repository.IsFileFault(err) {
		return nil, nil
	}
	return piece, err
}

func (r *run) isIntact(use repository.PackUse) bool {
	return r.Files.HasPack(use) && !r.Damaged[use.Pack]
}

// planRow decodes a row, and decides where its data comes from.
func (a *attempt) planRow(next *row, packer *repository.Packer) (err error) {
	if !rangestate.CanHaveData(next.key) {
		return nil
	}
	if next.data, err = rangestate.DecodeDataRow(next.key, next.value); err != nil {
		return err
	}
	r, data := a.run, next.data.Data
	if len(data.GetChunks()) == 0 || !r.Copies {
		return nil
	}
	if next.earlier, err = r.findCopy(a.ctx, next.data); err != nil {
		return err
	}
	if next.earlier == nil || slices.ContainsFunc(repository.PacksOf(next.earlier), func(p repository.FileID) bool { return r.sparse[p] }) {
		next.copy = packer.Add(next.data.Owner, data)
	}
	return nil
}

// pieceBuilder encodes the rows of a piece after their uploads.
type pieceBuilder struct {
	attempt *attempt
	piece   repository.Piece
	packs   map[repository.FileID]repository.PackUse
	rows    []byte
}

func (b *pieceBuilder) add(next *row) (err error) {
	var value []byte
	if next.data == nil {
		value, err = rangestate.OffsiteCounters(next.key, next.value)
	} else if err = b.placeData(next); err == nil {
		value, err = next.data.EncodeOffsite()
	}
	b.rows = metarpc.AppendRow(b.rows, next.key, value)
	return err
}

// placeData replaces the chunks of a row with off-site ones, and counts it.
func (b *pieceBuilder) placeData(next *row) error {
	if v := next.data.Version(); v != nil && !v.DeleteMarker {
		b.piece.Totals.Versions++
		b.piece.Totals.Bytes += int64(v.Size)
		if rangestate.Remote(v) {
			b.piece.Totals.Importing++
		}
	}
	data, only := next.data.Data, false
	switch {
	case len(data.Refs()) == 0:
		return nil
	case next.copy != nil && next.copy.Err() == nil:
		data.Offsite = next.copy.Offsite
	case next.earlier != nil:
		data.Offsite = next.earlier
	case data.Repository() != 0:
		only = true
		if len(data.Offsite[0].Extents) == 0 {
			b.piece.Totals.UnfoundBytes += int64(sizesOf(data).footprint)
		}
	default:
		for _, chunk := range data.Chunks {
			data.Offsite = append(data.Offsite, repository.Absent(b.attempt.run.Repository.Key.ID, chunk))
		}
		if next.copy != nil {
			if err := b.attempt.noteUnreadable(next); err != nil {
				return err
			}
		}
	}
	data.Chunks = nil
	if len(data.Offsite[0].Extents) == 0 {
		b.piece.Totals.Absent++
	}
	eachUse(data.Offsite, func(use repository.PackUse) {
		sum := b.packs[use.Pack]
		use.Bytes, use.End, use.Only = use.Bytes+sum.Bytes, max(use.End, sum.End), only || sum.Only
		b.packs[use.Pack] = use
	})
	return nil
}

// eachUse calls fn for each extent of chunks.
func eachUse(refs []*metapb.ChunkRef, fn func(repository.PackUse)) {
	for _, ref := range refs {
		for _, e := range ref.Extents {
			use := repository.PackUse{Repository: repository.ID(ref.Repository), Bytes: int64(e.Length), End: int64(e.Offset + e.Length)}
			copy(use.Pack[:], e.Pack)
			fn(use)
		}
	}
}

// noteUnreadable asks for another attempt, unless the data has failed in an earlier one too. Then the round goes without it:
// one lost object must not prevent the backup of all others.
func (a *attempt) noteUnreadable(next *row) error {
	r, err := a.run, next.copy.Err()
	if !errs.Is(err, errs.Gone) && !errs.Is(err, errs.Corrupt) && a.unreadable.Add(1) > unreadableMax {
		return errs.Wrap(errs.Unavailable, "backup", "", fmt.Errorf("over %d objects cannot be read from the drives: %w", unreadableMax, err))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.failed[next.data.Owner.Write] {
		r.failed[next.data.Owner.Write] = true
		a.incomplete.Store(true)
	}
	return nil
}
