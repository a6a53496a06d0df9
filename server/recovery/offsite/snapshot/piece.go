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
	"cairn/storage"
	"cairn/storage/base/errs"
)

// unreadableMax is how many versions and parts of a range may be unavailable. More mean an outage, which fails the round.
const unreadableMax = 1000

// row is a row of a piece.
type row struct {
	key, value []byte
	data       *rangestate.DataRow // nil: it is no version or part
	uploads    bool                // its data is uploaded
	copy       *repository.Copy    // of that
	earlier    []*metapb.ChunkRef  // where the repository has its data already; nil: nowhere
}

// writePiece sets piece for rows as they are in the store. It is finished when the repository has its packs.
func (a *attempt) writePiece(piece *repository.Piece, raw []byte) error {
	r := a.run
	digest := r.digestOf(raw)
	earlier, err := a.reusePiece(digest)
	if err != nil {
		return err
	}
	if earlier != nil {
		*piece = *earlier
		r.finished(a.ctx, piece)
		return nil
	}
	rows, newBytes, err := a.planRows(raw)
	if err != nil {
		return err
	}
	if newBytes > 0 && newBytes < smallPackBytes && !r.unshared.Load() {
		return a.writeSharing(piece, rows, digest, newBytes)
	}
	packer := a.newPacker()
	addCopies(packer, rows)
	r.beginUploads(a, rows)
	if err := packer.Upload(a.ctx); err != nil {
		return err
	}
	if *piece, err = a.putPiece(a.ctx, rows, digest); err != nil {
		return err
	}
	r.endUploads(rows)
	r.finished(a.ctx, piece)
	return nil
}

// digestOf includes the settings on which the content of a piece depends.
func (r *run) digestOf(rows []byte) []byte {
	h := sha256.New()
	for _, id := range r.LeftOut {
		fmt.Fprintf(h, "without %016x\n", id)
	}
	h.Write(rows)
	return h.Sum(nil)
}

func (a *attempt) newPacker() *repository.Packer {
	r := a.run
	return &repository.Packer{Repository: r.Repository, Uploader: r.Uploader, Writer: r.Writer, Uploaded: func(bytes int64) {
		a.uploaded.Store(true)
		r.Uploaded(bytes)
		r.checkpointIfDue(a.ctx)
	}}
}

func addCopies(packer *repository.Packer, rows []row) {
	for i := range rows {
		if next := &rows[i]; next.uploads {
			next.copy = packer.Add(next.data.Owner, next.data.Data)
		}
	}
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

// reusePiece returns the earlier piece for the same rows, or nil.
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
		if !r.canReuse(use) {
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

// canReuse reports whether this round would name the same pack as an earlier piece.
func (r *run) canReuse(use repository.PackUse) bool {
	if use.Only {
		return !r.copiesFrom(use.Repository)
	}
	return r.Copies && r.isIntact(use) && !r.sparse[use.Pack]
}

// copiesFrom reports whether the round needs its own copy of the data in a repository, or with 0 on the drives.
func (r *run) copiesFrom(id repository.ID) bool {
	return r.Copies && id != r.Repository.Key.ID && !slices.Contains(r.LeftOut, id)
}

func (r *run) isIntact(use repository.PackUse) bool {
	return r.Files.HasPack(use) && !r.Damaged[use.Pack]
}

// planRows returns the rows of a piece, and how many bytes they upload.
func (a *attempt) planRows(raw []byte) (rows []row, newBytes int64, err error) {
	for rest := raw; len(rest) > 0; {
		var next row
		next.key, next.value, rest, _ = metarpc.CutRow(rest) // add has appended it
		if err := a.planRow(&next); err != nil {
			return nil, 0, err
		}
		if next.uploads {
			newBytes += storedBytes(next.data.Data)
		}
		rows = append(rows, next)
	}
	return rows, newBytes, nil
}

func storedBytes(data *metapb.Data) (sum int64) {
	for _, ref := range data.Refs() {
		sum += int64(ref.Length)
	}
	return sum
}

// isUnfound reports whether data is in no place, because the store was restored without it.
func isUnfound(data *metapb.Data) bool {
	return len(data.Offsite) > 0 && len(data.Offsite[0].Extents) == 0
}

// planRow decodes a row, and decides where its data comes from.
func (a *attempt) planRow(next *row) (err error) {
	if !rangestate.CanHaveData(next.key) {
		return nil
	}
	if next.data, err = rangestate.DecodeDataRow(next.key, next.value); err != nil {
		return err
	}
	r, data := a.run, next.data.Data
	if len(data.Refs()) == 0 || isUnfound(data) || !r.copiesFrom(repository.ID(data.Repository())) {
		return nil
	}
	if next.earlier, err = r.findCopy(a.ctx, next.data); err != nil || r.DryRun {
		return err
	}
	isSparse := slices.ContainsFunc(repository.PacksOf(next.earlier), func(p repository.FileID) bool { return r.sparse[p] })
	repacks := isSparse && data.Repository() == 0 // free space is not worth a download
	next.uploads = (next.earlier == nil && !r.lacksAPack(data)) || repacks
	return nil
}

// lacksAPack reports whether data is known to have lost one of several packs. Each round would transfer the others in vain.
func (r *run) lacksAPack(data *metapb.Data) bool {
	files, isAiling := r.Ailing[repository.ID(data.Repository())]
	if !isAiling {
		return false
	}
	packs := repository.PacksOf(data.Offsite)
	return len(packs) > 1 && slices.ContainsFunc(packs, func(pack repository.FileID) bool { return files.Packs.Of(pack).Bytes == 0 })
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
			b.piece.Totals.LackingBytes += int64(v.Size)
		}
	}
	data := next.data.Data
	if len(data.Refs()) == 0 {
		return nil
	}
	from, only := repository.ID(data.Repository()), false
	switch {
	case next.copy != nil && next.copy.Err() == nil:
		data.Offsite = next.copy.Offsite
	case next.earlier != nil:
		data.Offsite = next.earlier
	case from != 0:
		only = true
		b.countNamed(next)
	default:
		for _, chunk := range data.Chunks {
			data.Offsite = append(data.Offsite, repository.Absent(b.attempt.run.Repository.Key.ID, chunk))
		}
		b.piece.Totals.Absent++
		b.piece.Totals.LackingBytes += int64(sizesOf(data).object)
		if next.copy != nil {
			if err := b.attempt.noteUnreadable(next); err != nil {
				return err
			}
		}
	}
	data.Chunks = nil
	tiered := from != 0 && !only
	if tiered && slices.Contains(b.attempt.run.Tiers, from) {
		b.piece.Totals.TierBytes += storedBytes(data)
		b.piece.Totals.TierFootprint += int64(sizesOf(data).footprint)
	}
	eachUse(data.Offsite, func(use repository.PackUse) {
		sum := b.packs[use.Pack]
		use.Bytes, use.End = use.Bytes+sum.Bytes, max(use.End, sum.End)
		use.Only, use.Tiered = only || sum.Only, tiered || sum.Tiered
		b.packs[use.Pack] = use
	})
	return nil
}

// countNamed counts a row that keeps the off-site chunks that it has in the store. A provider that fails must not prevent the backup.
func (b *pieceBuilder) countNamed(next *row) {
	totals, data := &b.piece.Totals, next.data.Data
	from := repository.ID(data.Repository())
	switch {
	case isUnfound(data):
		totals.Absent++
		totals.UnfoundBytes += int64(sizesOf(data).footprint)
	case b.attempt.run.copiesFrom(from):
		totals.Absent++
		totals.Uncopied++
	case slices.Contains(b.attempt.run.LeftOut, from):
		totals.LeftOut++
	default:
		return
	}
	totals.LackingBytes += int64(sizesOf(data).object)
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
	if r.noteFailed(next.data.Owner.Write) {
		a.incomplete.Store(true)
	}
	return nil
}

// noteFailed records that the data of a write was unreadable, and reports whether that is news.
func (r *run) noteFailed(write storage.WriteID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	isNew := !r.failed[write]
	r.failed[write] = true
	return isNew
}
