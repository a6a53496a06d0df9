package snapshot

import (
	"context"
	"hash/fnv"
	"math"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// On average, a piece ends after pieceRowBytes of rows, or after the rows of pieceDataBytes.
const (
	pieceRowBytes    = 2 << 20
	pieceRowBytesMax = 4 * pieceRowBytes
	pieceDataBytes   = 512 << 20
	piecesAtOnce     = 2
)

// attempt receives the rows of one snapshot of a group, and writes their pieces.
type attempt struct {
	run   *run
	ctx   context.Context
	group *errgroup.Group

	rows     []byte // of the current piece
	kind     byte   // the first byte of their keys
	pieces   []*repository.Piece
	released storage.Seq // see Result
	keyUses  KeyUses

	sharedMu sync.Mutex
	shared   *sharedPack // takes further data; may be nil

	uploaded   atomic.Bool  // some data
	incomplete atomic.Bool  // some data could not be read, and may be readable or deleted in another attempt
	unreadable atomic.Int64 // versions and parts that the store cannot read for now
}

func newAttempt(ctx context.Context, r *run) *attempt {
	a := &attempt{run: r, keyUses: KeyUses{}}
	a.group, a.ctx = errgroup.WithContext(ctx)
	a.group.SetLimit(piecesAtOnce)
	return a
}

// Write implements io.Writer for whole rows.
func (a *attempt) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		key, value, after, ok := metarpc.CutRow(rest)
		if !ok || len(key) == 0 {
			return 0, errs.New(errs.Corrupt, "backup", "", "the metadata ends within a row")
		}
		a.add(key, value)
		rest = after
	}
	return len(p), context.Cause(a.ctx)
}

func (a *attempt) add(key, value []byte) {
	if rangestate.ConcernsOnlyThisStore(key) {
		if seq, to := rangestate.ReleasedBy(key, value); repository.ID(to) == a.run.Repository.Key.ID {
			a.released = seq
		}
		return
	}
	a.countKey(key, value)
	if key[0] != a.kind { // so that the pieces of different ranges never overlap
		a.endPiece()
	}
	a.rows, a.kind = metarpc.AppendRow(a.rows, key, value), key[0]
	if len(a.rows) >= pieceRowBytesMax || endsPiece(key, value) {
		a.endPiece()
	}
}

// endsPiece depends only on the row, so that the same rows are divided in the same way.
func endsPiece(key, value []byte) bool {
	chance := float64(len(key)+len(value))/pieceRowBytes + float64(rangestate.SizeOfDataRow(key, value))/pieceDataBytes
	h := fnv.New64a()
	h.Write(key)
	sum := h.Sum64()
	sum = (sum ^ sum>>32) * 0x9e3779b97f4a7c15 // FNV leaves the high bits of similar keys similar
	return float64(sum) < chance*math.MaxUint64
}

func (a *attempt) endPiece() {
	if len(a.rows) == 0 {
		return
	}
	piece, rows := &repository.Piece{}, a.rows
	a.pieces, a.rows = append(a.pieces, piece), nil
	a.group.Go(func() error { return a.writePiece(piece, rows) })
}

// finish waits for the pieces, and uploads their last pack. complete means that all rows have arrived.
func (a *attempt) finish(ctx context.Context, complete bool) (pieces []*repository.Piece, err error) {
	if complete {
		a.endPiece()
	}
	if err = a.group.Wait(); err == nil {
		err = a.uploadShared(ctx, a.shared)
	}
	return a.pieces, err
}
