// Package snapshot copies the rows of a running store into a repository, with the data that they name.
//
// The rows of each group come from one moment, and are divided into pieces. The hash of a key decides whether a piece ends
// there, so a change affects only its own piece, and the others are reused. In a changed piece, each version looks for its
// data in the earlier pieces that cover its key. So nothing needs an index of all chunks, and memory depends only on the
// number of packs.
//
// The data of a row may be deleted before its turn comes. Such a piece is written without that data, so that the next attempt
// reuses the rest, and the range is read again. Each attempt has less to upload than the one before, until one ends
// before the garbage collector's delay.
package snapshot

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

const (
	// longPass is the duration from which the groups are read once more, so that their moments are close to each other.
	longPass = time.Hour
	// A group is read again after failuresMax errors of the store, such as a change of its leader, and mergesMax merges.
	failuresMax, mergesMax = 5, 100
	failurePause           = time.Second
)

// Rows is export.Exporter. It writes only whole rows.
type Rows interface {
	BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error)
}

// Job is one round. Tiers, LeftOut, Keys, Base, Draft, Damaged and Ailing are optional, and in a dry run Rereads and Checkpoint too.
type Job struct {
	Rows       Rows
	Repository *repository.Repository
	Uploader   *repository.Uploader
	Writer     repository.Writer
	// Copies means that all data is copied, from the drives and from other repositories. Otherwise, the rows only name it.
	Copies  bool
	Tiers   []repository.ID // the repositories that have a class
	LeftOut []repository.ID // those whose data is only named even so, in ascending order
	Keys    map[string]bool // the IDs of the KMS keys for Result.KeyUses
	DryRun  bool            // nothing is written, and the result only says which packs the rows name
	Now     func() time.Time

	Base, Draft *repository.Manifest       // the last round, and a checkpoint after it
	Files       repository.Files           // only these are reused
	Damaged     map[repository.FileID]bool // and not these
	// Ailing has the intact files of other repositories that have lost some.
	Ailing map[repository.ID]repository.Files
	// Rereads reports whether a piece is read before it is reused.
	Rereads func(repository.FileID) bool

	Checkpoint func(context.Context, *repository.Manifest) error
	Uploaded   func(bytes int64)       // of data; is called concurrently
	Finished   func(repository.Totals) // of a piece; likewise
	Restarted  func()                  // the calls of Finished begin again
}

// Result is what a Job has written.
type Result struct {
	Manifest *repository.Manifest // without its name and secrets
	// Released has for each range the last garbage row whose data had moved to the repository. The rows name that data.
	Released map[topology.GroupID]storage.Seq
	KeyUses  KeyUses
	// SaveProgress tries to write a checkpoint, for a round that cannot be completed.
	SaveProgress func(context.Context)
}

// run is the state of a Job.
type run struct {
	*Job
	sparse   map[repository.FileID]bool // packs whose data is uploaded again: see findSparsePacks
	known    map[repository.FileID]bool // pieces of Base and Draft
	digests  map[string]*repository.Piece
	checked  map[repository.FileID]bool // pieces that earlier attempts have written or reused
	base     layer
	cache    pieceCache
	released map[topology.GroupID]storage.Seq
	keyUses  map[uint64]KeyUses // by group
	unshared atomic.Bool        // the pieces of this group share no packs, because some of its data is unreadable

	mu           sync.Mutex
	draft        layer               // from earlier attempts
	fresh        []*repository.Piece // finished since then
	uploading    map[*row]uploads    // by their first rows
	checkpointed time.Time
	failed       map[storage.WriteID]bool // could not be read in an earlier attempt
}

// Run writes the pieces and packs of a round. After an error, it tries to leave a checkpoint.
func (j *Job) Run(ctx context.Context) (Result, error) {
	r := &run{Job: j, checkpointed: time.Now(), failed: map[storage.WriteID]bool{}, sparse: j.findSparsePacks()}
	r.uploading, r.checked = map[*row]uploads{}, map[repository.FileID]bool{}
	r.base = newLayer(slices.Collect(j.Base.Pieces()))
	r.draft = newLayer(slices.Collect(j.Draft.Pieces()))
	r.known = map[repository.FileID]bool{}
	for _, piece := range slices.Concat(r.base, r.draft) {
		r.known[piece.ID] = true
	}
	defer r.keepOnlyProgress()
	began := time.Now()
	m, err := r.pass(ctx)
	if err == nil && time.Since(began) > longPass {
		m, err = r.pass(ctx)
	}
	if err != nil {
		r.saveProgress(ctx)
	}
	return Result{Manifest: m, Released: r.released, KeyUses: r.keyUsesOf(m), SaveProgress: r.saveProgress}, err
}

// pass reads all ranges in the order of their keys, and then the system group, like backup.Write.
func (r *run) pass(ctx context.Context) (*repository.Manifest, error) {
	m := &repository.Manifest{Began: r.Now().UTC()}
	r.released, r.keyUses = map[topology.GroupID]storage.Seq{}, map[uint64]KeyUses{}
	for next, merges := (&backup.Pos{}), 0; ; {
		g, err := r.group(ctx, m, next)
		last := len(m.Groups) - 1
		if err == nil && next != nil && last >= 0 {
			err = backup.Follows(&m.Groups[last].Answer, &g.Answer)
		}
		if errs.Is(err, errs.Conflict) && last >= 0 && merges < mergesMax {
			next, m.Groups = new(m.Groups[last].Start), m.Groups[:last]
			merges++
			continue
		}
		if err != nil {
			return nil, err
		}
		if m.Groups = append(m.Groups, g); next == nil {
			break
		}
		next = g.End
	}
	m.Ended, m.Totals = r.Now().UTC(), totalsOf(m)
	return m, nil
}

func totalsOf(m *repository.Manifest) (sum repository.Totals) {
	for piece := range m.Pieces() {
		sum.Add(piece.Totals)
	}
	return sum
}

// group writes the group that follows those of m.
func (r *run) group(ctx context.Context, m *repository.Manifest, start *backup.Pos) (repository.Group, error) {
	r.unshared.Store(false)
	for failures := 0; ; {
		r.Restarted()
		r.Finished(totalsOf(m))
		r.beginAttempt()
		a := newAttempt(ctx, r)
		answer, readErr := r.Rows.BackupRows(a.ctx, start, a, func() {})
		pieces, err := a.finish(ctx, readErr == nil)
		switch {
		case err != nil:
			return repository.Group{}, err
		case readErr == nil && !a.incomplete.Load():
			if a.released != 0 {
				r.released[topology.GroupID(answer.Group)] = a.released
			}
			r.keyUses[answer.Group] = a.keyUses
			return repository.Group{Answer: answer, Pieces: pieces}, nil
		case readErr != nil && !a.uploaded.Load(): // another node ends its snapshot whenever the uploads keep it waiting
			failures++
		}
		if failures == failuresMax || errs.Is(readErr, errs.Conflict) {
			return repository.Group{}, readErr
		}
		if !retry.Sleep(ctx, failurePause) {
			return repository.Group{}, context.Cause(ctx)
		}
	}
}

// beginAttempt makes the pieces of the last attempt available for reuse. No attempt may be running.
func (r *run) beginAttempt() {
	if r.digests != nil && len(r.fresh) == 0 {
		return
	}
	for _, piece := range r.fresh { // these files are newer than the listing
		r.Files.Pieces.Set(piece.ID, repository.File{Bytes: piece.FileBytes})
		r.checked[piece.ID] = true
		for use := range piece.Packs.All() {
			if file, listed := r.Files.Packs.Get(use.Pack); (!listed && !use.Only) || (listed && file.Written == 0) {
				r.Files.Packs.Set(use.Pack, repository.File{Bytes: max(file.Bytes, repository.FileBytes(use.End))})
			}
		}
	}
	r.draft, r.fresh = r.draft.with(r.fresh), nil
	r.digests = map[string]*repository.Piece{}
	for _, piece := range slices.Concat(r.base, r.draft) {
		r.digests[string(piece.Digest)] = piece
	}
}

// finished records a piece.
func (r *run) finished(ctx context.Context, piece *repository.Piece) {
	r.Finished(piece.Totals)
	r.mu.Lock()
	r.fresh = append(r.fresh, piece)
	r.mu.Unlock()
	r.checkpointIfDue(ctx)
}
