package offsite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/repairadapter"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// linksAtOnce is how many rows a relink checks at the same time.
const linksAtOnce = 16

// relink is for a repository what repair.Relink is for the drives. After a restore or recovery, a row can name local chunks
// that were freed when their data moved to a tier. And a store from a tier's round lacks the data that its backup has. The
// rounds that the store does not remember name that data under the same write. Any one of them may be the only one that does,
// because the object may have been deleted before the next.
type relink struct {
	*Service
	repo         *repository.Repository
	files        repository.Files
	searched     map[repository.FileID]bool // pieces, which rounds share
	skipped      error                      // why the first file that may name data is unreadable
	linkedBytes  atomic.Int64
	unfoundBytes *int64 // see State
	// cursor is nil unless the search is one that can be continued.
	cursor *SearchCursor
	// others list the repositories from which data can have moved to this one. A former tier has none, and so takes no data back.
	others map[repository.ID]func() (repository.Files, error)
	// wants reports whether a row should take the saved chunks in place of its data.
	wants func(ctx context.Context, saved *rangestate.DataRow, data *metapb.Data, hasMoved bool) bool
}

// SearchCursor is how far an unfinished search has come.
type SearchCursor struct {
	// Scope is a hash of the era and of the manifests in their order. The search begins again if that has changed.
	Scope       uint64 `json:"scope"`
	Pieces      int    `json:"pieces"`                 // that have been searched
	Skipped     string `json:"skipped,omitempty"`      // why a file among these was unreadable
	LinkedBytes int64  `json:"linked_bytes,omitempty"` // that State.OnlyBytes does not include yet
}

func (s *Service) newRelink() *relink {
	r := &relink{Service: s, searched: map[repository.FileID]bool{}, others: map[repository.ID]func() (repository.Files, error){}}
	r.wants = r.lacks
	return r
}

// runRelink relinks the rows for this era, and records the result. It only reads the repository.
func (s *Service) runRelink(ctx context.Context, all []*Attachment, a *Attachment) error {
	era, r := s.cfg.Meta.Era(), s.newRelink()
	was, err := s.State(ctx, a.ID)
	if err != nil {
		return err
	}
	for _, other := range all {
		if other.ID != a.ID && (a.getsRounds() || was.Last == nil) {
			r.others[other.ID] = sync.OnceValues(func() (repository.Files, error) { return s.intactFiles(ctx, other.ID) })
		}
	}
	if was.Cursor != nil {
		r.linkedBytes.Store(was.Cursor.LinkedBytes)
	}
	err = r.run(ctx, a.ID, era, was)
	if err != nil && ctx.Err() == nil && !a.getsRounds() { // an operator may have deleted the bucket
		r.skipped, err = err, nil
	}
	return errors.Join(err, s.update(ctx, a.ID, func(st *State) {
		now := s.cfg.Now().UTC()
		if st.RoundFailure = st.RoundFailure.after(err, now); err == nil {
			st.Relinked, st.UnfoundBytes = era, r.unfoundBytes
			st.SearchFailure, st.Cursor = st.SearchFailure.after(r.skipped, now), nil
		} else if st.Cursor != nil {
			st.Cursor.LinkedBytes = 0
		}
		if bytes := r.linkedBytes.Load(); bytes > 0 {
			st.OnlyBytes += bytes
			st.Requested++
		}
	}))
}

func (r *relink) run(ctx context.Context, id repository.ID, era topology.Era, st *State) (err error) {
	if r.repo, err = r.Open(ctx, id); err != nil {
		return err
	}
	listed, err := r.repo.Rounds(ctx)
	if err != nil {
		return err
	}
	if r.files, err = r.intactFiles(ctx, id); err != nil {
		return err
	}
	listed = slices.DeleteFunc(listed, func(round repository.Round) bool { return !mayHaveMore(round.RoundName, st.Last) })
	r.resume(st.Cursor, scopeOf(era, listed))
	for _, round := range slices.Backward(listed) {
		if err := r.linkRound(ctx, round.RoundName); err != nil {
			return err
		}
	}
	if len(r.searched) == 0 && (st.Last == nil || st.Last.Totals.Absent == 0) {
		return nil
	}
	// Rounds count it too, but they wait for a confirmation.
	result, err := r.dryRun(ctx, id)
	if err == nil {
		r.unfoundBytes = new(result.Manifest.Totals.UnfoundBytes)
	}
	return err
}

func scopeOf(era topology.Era, rounds repository.Rounds) uint64 {
	text := fmt.Appendln(nil, era)
	for _, round := range rounds {
		text = fmt.Appendln(text, round.RoundName)
	}
	return xxhash.Sum64(text)
}

// resume continues at a saved cursor, which may be nil, if that has the same scope. The manifests before it are read again, which
// tells the searched pieces. If one is readable only now or was so only then, the count is wrong, but the search also ends in doubt.
func (r *relink) resume(saved *SearchCursor, scope uint64) {
	r.cursor = &SearchCursor{Scope: scope}
	if saved == nil || saved.Scope != scope {
		return
	}
	if r.cursor.Pieces = saved.Pieces; saved.Skipped != "" {
		r.skipped = errors.New(saved.Skipped)
	}
}

// saveCursor records that the pieces in r.searched are finished.
func (r *relink) saveCursor(ctx context.Context) error {
	if r.cursor == nil {
		return nil
	}
	r.cursor.Pieces, r.cursor.LinkedBytes = len(r.searched), r.linkedBytes.Load()
	if r.skipped != nil {
		r.cursor.Skipped = errs.Message(r.skipped)
	}
	return r.update(ctx, r.repo.Key.ID, func(st *State) { st.Cursor = r.cursor })
}

// mayHaveMore reports whether a manifest can name data that the rows lack. After a recovery, they can be older than last,
// which may be nil.
func mayHaveMore(name repository.RoundName, last *Summary) bool {
	if !name.Kind.Restorable() && name.Kind != repository.Checkpoint {
		return false
	}
	if last == nil || name.Writer != last.Name.Writer || name.Number >= last.Name.Number {
		return true
	}
	return name.Kind != repository.Tier && last.Totals.Absent > 0 // an earlier backup has copies
}

func (r *relink) linkRound(ctx context.Context, name repository.RoundName) error {
	m, err := r.repo.Manifest(ctx, name)
	if err != nil {
		return r.skipFaultOfFile(err)
	}
	for piece := range m.Pieces() {
		if r.searched[piece.ID] {
			continue
		}
		r.searched[piece.ID] = true
		if r.cursor != nil && len(r.searched) <= r.cursor.Pieces {
			continue
		}
		if err := r.linkPiece(ctx, piece); err != nil {
			return err
		}
		if err := r.saveCursor(ctx); err != nil {
			return err
		}
	}
	return nil
}

// skipFaultOfFile notes the error of one file instead of returning it, so that it blocks neither the others nor the next round.
func (r *relink) skipFaultOfFile(err error) error {
	if !repository.IsFileFault(err) && !errs.Is(err, errs.NotImplemented) {
		return err
	}
	if r.skipped == nil {
		r.skipped = err
	}
	return nil
}

func (r *relink) linkPiece(ctx context.Context, piece *repository.Piece) error {
	intact := map[repository.FileID]repository.PackUse{}
	for use := range piece.Packs.All() {
		if use.Repository == r.repo.Key.ID && r.files.HasPack(use) {
			intact[use.Pack] = use
		}
	}
	if len(intact) == 0 {
		return nil
	}
	rows, err := r.repo.Rows(ctx, piece)
	if err != nil {
		return r.skipFaultOfFile(err)
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(linksAtOnce)
	for key, value, rest, ok := metarpc.CutRow(rows); ok && running.Err() == nil; key, value, rest, ok = metarpc.CutRow(rest) {
		if rangestate.CanHaveData(key) {
			group.Go(func() error { return r.linkRow(running, key, value, intact) })
		}
	}
	return errors.Join(group.Wait(), ctx.Err())
}

// linkRow gives the data in a row of a round to the store's row of the same write, if that lacks it.
func (r *relink) linkRow(ctx context.Context, key, value []byte, intact map[repository.FileID]repository.PackUse) error {
	saved, err := rangestate.DecodeDataRow(key, value)
	if err != nil {
		return err
	}
	refs := saved.Data.GetOffsite()
	packs := repository.PacksOf(refs)
	if len(packs) == 0 || slices.ContainsFunc(packs, func(pack repository.FileID) bool { return intact[pack].Bytes == 0 }) {
		return nil
	}
	w, err := repairadapter.Meta{Client: r.cfg.Meta}.Written(ctx, saved.Owner)
	if err != nil || w.Row == nil {
		return ignoreFaultOfRow(err)
	}
	// A stream has one data key forever, so the row's seal opens these chunks too.
	sameStream := len(w.Data.Refs()) > 0 && w.Data.Refs()[0].Stream == refs[0].Stream
	if !sameStream || !r.wants(ctx, saved, w.Data, intact[packs[0]].Only) {
		return nil
	}
	for _, ref := range refs { // ranges reject old IDs, to keep out packs that no manifest protects
		id := storage.NewChunkID(r.cfg.Meta.NowMS(), r.cfg.Meta.Random64())
		ref.Id = id[:]
	}
	err = r.cfg.Meta.Rewrite(ctx, &metapb.RewriteDataOp{
		Bucket: uint64(saved.Owner.Bucket), Key: []byte(saved.Owner.Key), WriteId: w.Row.WriteId,
		VersionSeq: w.Row.VersionSeq, UploadSeq: w.Row.UploadSeq, Part: w.Row.Part,
		Generation: w.Data.Generation, Release: w.Data.Chunks, Data: &metapb.Data{Offsite: refs, Seal: w.Data.Seal},
	})
	if err == nil {
		r.linkedBytes.Add(int64(w.Size))
	}
	return ignoreFaultOfRow(err)
}

// lacks reports whether a row is without its data. Chunks and packs are in doubt only if their data has moved.
func (r *relink) lacks(ctx context.Context, saved *rangestate.DataRow, data *metapb.Data, hasMoved bool) bool {
	if data.Repository() != 0 {
		return len(data.Offsite[0].Extents) == 0 || (hasMoved && r.isMissingInOther(data))
	}
	isUnreadable := func(ref *metapb.ChunkRef) bool { return r.cfg.Chunks.CheckReadable(ctx, saved.Owner, ref) != nil }
	return hasMoved && slices.ContainsFunc(data.Chunks, isUnreadable)
}

// isMissingInOther reports whether a row names packs in one of r.others that its provider does not list.
func (r *relink) isMissingInOther(data *metapb.Data) bool {
	list := r.others[repository.ID(data.Repository())]
	if list == nil {
		return false
	}
	files, err := list()
	isMissing := func(pack repository.FileID) bool { return files.Packs.Of(pack).Bytes == 0 }
	return err != nil || slices.ContainsFunc(repository.PacksOf(data.Offsite), isMissing)
}

// ignoreFaultOfRow drops the errors of a row that was changed, deleted or damaged, so that the others get their turn.
func ignoreFaultOfRow(err error) error {
	switch errs.KindOf(err) {
	case errs.Conflict, errs.Gone, errs.NotFound, errs.NoSuchBucket, errs.NoSuchUpload, errs.InvalidArgument, errs.Corrupt:
		return nil
	default:
		return err
	}
}
