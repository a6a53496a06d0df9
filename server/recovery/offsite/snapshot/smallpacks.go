package snapshot

import (
	"context"
	"maps"
	"sync"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
)

// The number of packs follows the bytes of the store, and not its rounds or pieces: pieces with little new data share a pack, and
// small packs are merged when there are many.
const (
	smallPackBytes = repository.PackBytes / 2
	// Small packs stay up to smallPacksMin, one for each group, and one in smallPacksShare of all packs.
	smallPacksMin, smallPacksShare = 8, 8
	// sparseBytesMin is the size up to which the dead part of a pack is not worth another upload.
	sparseBytesMin = 1 << 20
)

// findSparsePacks returns the packs of the last round that are mostly dead, or small and too many. It omits those that would
// stay even so, because some of their data is not on the drives.
func (j *Job) findSparsePacks() map[repository.FileID]bool {
	sparse, small := map[repository.FileID]bool{}, map[repository.FileID]bool{}
	uses := j.Base.Packs()[j.Repository.Key.ID]
	for use := range uses.All() {
		switch file := j.Files.Packs.Of(use.Pack); {
		case use.Bytes < file.Bytes/2 && file.Bytes > sparseBytesMin:
			sparse[use.Pack] = true
		case file.Bytes < smallPackBytes && !file.Archived: // providers bill archives for months
			small[use.Pack] = true
		}
	}
	for piece := range j.Base.Pieces() {
		for use := range piece.Packs.All() {
			if use.Only || use.Tiered {
				delete(sparse, use.Pack)
				delete(small, use.Pack)
			}
		}
	}
	if len(small) > 0 && len(small) > smallPacksMin+len(j.Base.Groups)+uses.Len()/smallPacksShare {
		maps.Copy(sparse, small)
	}
	return sparse
}

// sharedPack has the new data of several pieces. They are written before it, as if all their data were readable.
type sharedPack struct {
	packer  *repository.Packer
	bytes   int64
	pieces  []sharingPiece
	writing sync.WaitGroup // the pieces
}

type sharingPiece struct {
	piece  *repository.Piece
	copies map[*repository.Copy]storage.WriteID
}

// writeSharing is writePiece for rows with little new data.
func (a *attempt) writeSharing(piece *repository.Piece, rows []row, digest []byte, newBytes int64) error {
	pack, full := a.joinShared(piece, rows, newBytes)
	written, err := a.putPiece(a.ctx, rows, digest)
	if err == nil {
		*piece = written
	}
	pack.writing.Done()
	if err != nil {
		return err
	}
	return a.uploadShared(a.ctx, full)
}

// joinShared plans the copies of rows in a shared pack. The caller must upload full, which may be nil.
func (a *attempt) joinShared(piece *repository.Piece, rows []row, newBytes int64) (pack, full *sharedPack) {
	a.sharedMu.Lock()
	defer a.sharedMu.Unlock()
	if a.shared == nil || a.shared.bytes+newBytes > repository.PackBytes {
		full, a.shared = a.shared, &sharedPack{packer: a.newPacker()}
	}
	pack = a.shared
	addCopies(pack.packer, rows)
	copies := map[*repository.Copy]storage.WriteID{}
	for i := range rows {
		if rows[i].copy != nil {
			copies[rows[i].copy] = rows[i].data.Owner.Write
		}
	}
	pack.bytes += newBytes
	pack.pieces = append(pack.pieces, sharingPiece{piece, copies})
	pack.writing.Add(1)
	return pack, full
}

// uploadShared uploads a pack, which may be nil, and finishes its pieces. A piece with unreadable data is wrong, so the next attempt
// writes it again, after a pack of its own.
func (a *attempt) uploadShared(ctx context.Context, pack *sharedPack) error {
	if pack == nil {
		return nil
	}
	if err := pack.packer.Upload(ctx); err != nil {
		return err
	}
	pack.writing.Wait()
	for _, sharing := range pack.pieces {
		isRight := sharing.piece.FileBytes > 0 // otherwise, its own goroutine fails the attempt
		for c, write := range sharing.copies {
			if c.Err() != nil {
				isRight = false
				a.run.noteFailed(write)
			}
		}
		if isRight {
			a.run.finished(ctx, sharing.piece)
			continue
		}
		a.run.unshared.Store(true)
		a.incomplete.Store(true)
	}
	return nil
}
