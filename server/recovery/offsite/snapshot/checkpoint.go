package snapshot

import (
	"context"
	"maps"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/recovery/offsite/repository"
)

// checkpointEvery limits the uploads that a crash loses.
const checkpointEvery = 5 * time.Minute

// uploads are the rows of a piece that is not written yet. On a slow link, its data can take an hour.
type uploads struct {
	attempt *attempt
	rows    []row
}

func (r *run) beginUploads(a *attempt, rows []row) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.uploading[&rows[0]] = uploads{a, rows}
}

func (r *run) endUploads(rows []row) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.uploading, &rows[0])
}

// putDraft writes a piece with only the rows whose data the repository has by now. It has no digest, so a later attempt uses
// it only to find that data. It returns nil if nothing was uploaded.
func (u uploads) putDraft(ctx context.Context) (*repository.Piece, error) {
	var done []row
	var isNew bool
	for _, r := range u.rows {
		uploaded := r.copy != nil && r.copy.IsDone()
		if !uploaded && r.earlier == nil {
			continue
		}
		var err error
		if r.data, err = rangestate.DecodeDataRow(r.key, r.value); err != nil { // the real piece changes the decoded one
			return nil, err
		}
		if !uploaded {
			r.copy = nil
		}
		done, isNew = append(done, r), isNew || uploaded
	}
	if !isNew {
		return nil, nil
	}
	piece, err := u.attempt.putPiece(ctx, done, nil)
	return &piece, err
}

func (r *run) checkpointIfDue(ctx context.Context) {
	r.mu.Lock()
	due := time.Since(r.checkpointed) >= checkpointEvery
	if due {
		r.checkpointed = time.Now()
	}
	r.mu.Unlock()
	if due {
		_ = r.checkpoint(ctx) // the round's own requests report the cause
	}
}

// checkpoint writes one, unless nothing is new.
func (r *run) checkpoint(ctx context.Context) error {
	if r.DryRun {
		return nil
	}
	r.mu.Lock()
	finished, unfinished := r.draft.with(r.fresh), slices.Collect(maps.Values(r.uploading))
	r.mu.Unlock()
	var drafts []*repository.Piece
	for _, u := range unfinished {
		piece, err := u.putDraft(ctx)
		if err != nil {
			return err
		}
		if piece != nil {
			drafts = append(drafts, piece)
		}
	}
	g := repository.Group{Pieces: finished.with(drafts)}
	if !slices.ContainsFunc(g.Pieces, func(p *repository.Piece) bool { return !r.known[p.ID] && len(p.Packs) > 0 }) {
		return nil
	}
	return r.Checkpoint(ctx, &repository.Manifest{Groups: []repository.Group{g}})
}

// saveProgress writes a last checkpoint, even while the server stops.
func (r *run) saveProgress(ctx context.Context) {
	const patience = 3 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	_ = r.checkpoint(ctx) // without it, the next round uploads more
}

// keepOnlyProgress frees what no checkpoint needs. Result.SaveProgress keeps the run, whose lists grow with the store.
func (r *run) keepOnlyProgress() {
	r.Job = &Job{DryRun: r.DryRun, Checkpoint: r.Checkpoint}
	r.base, r.digests, r.checked, r.sparse = nil, nil, nil, nil
	r.cache.pieces = nil
}
