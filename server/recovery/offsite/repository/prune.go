package repository

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// deletesAtOnce is how many files are deleted at the same time.
const deletesAtOnce = 8

// refusedRoundsMax is how many manifests the provider may refuse to delete before a pruning leaves the later ones alone. They are
// younger, so the same lock or missing permission applies to them.
const refusedRoundsMax = 16

// now returns a time that the provider's clock has passed.
func (all Rounds) now() time.Time {
	if len(all) == 0 {
		return time.Time{}
	}
	return all[len(all)-1].Written
}

// succeeds reports whether r makes an earlier manifest of its writer unnecessary, once the retention of that has passed.
func (r Round) succeeds(earlier Round) bool {
	switch {
	case r.Writer != earlier.Writer || r.Number <= earlier.Number:
		return false
	case r.Kind == Forgotten:
		return true
	case earlier.Kind == Checkpoint:
		return r.Kind == Checkpoint || r.Kind.Restorable()
	case earlier.Kind == Tier || earlier.Kind == Hold:
		return r.Kind.Restorable()
	}
	return r.Kind == earlier.Kind
}

// withSuccessors yields each manifest with the first successor of each kind. The earliest one starts its retention.
func (all Rounds) withSuccessors() iter.Seq2[Round, Round] {
	return func(yield func(r, successor Round) bool) {
		next := map[Writer]map[Kind]Round{}
		for _, r := range slices.Backward(slices.SortedStableFunc(slices.Values(all), compareNumbers)) {
			for _, later := range next[r.Writer] {
				if later.succeeds(r) && !yield(r, later) {
					return
				}
			}
			if next[r.Writer] == nil {
				next[r.Writer] = map[Kind]Round{}
			}
			next[r.Writer][r.Kind] = r
		}
	}
}

// expiredAt returns the manifests whose retention has passed at a time.
func (all Rounds) expiredAt(now time.Time) map[RoundName]bool {
	expired := map[RoundName]bool{}
	for r, successor := range all.withSuccessors() {
		if successor.Written.Before(now.Add(-r.keep())) {
			expired[r.RoundName] = true
		}
	}
	for _, r := range all {
		if r.Kind == Lease && r.Written.Before(now.Add(-r.keep())) {
			expired[r.RoundName] = true
		}
	}
	return expired
}

// removableAt returns the manifests that have been expired for a day, except for those whose date starts the retention of
// one that has not. If a successor with a shorter retention were deleted first, that retention would begin again and again.
func (all Rounds) removableAt(now time.Time) map[RoundName]bool {
	expired := all.expiredAt(now.Add(-day))
	removable := maps.Clone(expired)
	for r, successor := range all.withSuccessors() {
		if !expired[r.RoundName] {
			delete(removable, successor.RoundName)
		}
	}
	return removable
}

// WouldKeep reports whether a manifest is, or would be, within the retention that a successor has started.
func (all Rounds) WouldKeep(name RoundName, successor Round) bool {
	return !successor.Written.Before(all.now().Add(-name.keep()))
}

// Unused is what no manifest needs.
type Unused struct {
	Rounds Rounds // that have expired, and can be deleted
	Files  Files  // that no other manifest names
	// Due are those of Files that their writers are proved not to need either. The others may belong to work in progress.
	Due Files
	// Needs are Manifest.Others of the remaining backup rounds.
	Needs []Location
}

// FindUnused compares the manifests with the files. It fails if one that has not expired is unreadable. now is from Bucket.Now,
// or zero for the date of the newest manifest.
func (r *Repository) FindUnused(ctx context.Context, now time.Time) (Unused, error) {
	return r.findUnused(ctx, now, Rounds.removableAt)
}

// findUnused is FindUnused for a function that chooses the manifests that protect no files.
func (r *Repository) findUnused(
	ctx context.Context, now time.Time, choose func(Rounds, time.Time) map[RoundName]bool,
) (unused Unused, err error) {
	// A manifest that is written between the two listings protects its files, and files are due only after more than a day.
	if unused.Files, err = r.Files(ctx); err != nil {
		return unused, err
	}
	all, err := r.Rounds(ctx)
	if err != nil {
		return unused, err
	}
	if now.IsZero() {
		now = all.now()
	}
	removable := choose(all, now)
	for _, round := range all {
		if removable[round.RoundName] {
			unused.Rounds = append(unused.Rounds, round)
			continue
		}
		m, err := r.Manifest(ctx, round.RoundName)
		if err != nil {
			return Unused{}, err
		}
		for use := range m.Pinned.All() {
			unused.Files.Packs.Delete(use.Pack)
		}
		for piece := range m.Pieces() {
			unused.Files.Pieces.Delete(piece.ID)
			for use := range piece.Packs.All() {
				unused.Files.Packs.Delete(use.Pack)
			}
		}
		for _, at := range m.Others {
			if !slices.Contains(unused.Needs, at) {
				unused.Needs = append(unused.Needs, at)
			}
		}
	}
	covered, err := r.coveredUntil(ctx, all, now)
	due := func(files FileTable) FileTable {
		old := FileTable{}
		for id, f := range files.All() {
			if time.Unix(f.Written, 0).Before(covered[id.Writer()]) {
				old.Set(id, f)
			}
		}
		return old
	}
	unused.Due = Files{Packs: due(unused.Files.Packs), Pieces: due(unused.Files.Pieces)}
	return unused, err
}

// coveredUntil returns for each writer the time before which all of its files that no manifest names are dead. The proof is a
// round that began a day later, because rows accept only younger packs, and that has existed for the longest retention of the writer.
func (r *Repository) coveredUntil(ctx context.Context, all Rounds, now time.Time) (map[Writer]time.Time, error) {
	keep := map[Writer]time.Duration{}
	for _, round := range all {
		if round.Kind.Restorable() || round.Kind == Forgotten {
			keep[round.Writer] = max(keep[round.Writer], round.keep())
		}
	}
	covered := map[Writer]time.Time{}
	for _, round := range slices.Backward(all) {
		_, known := covered[round.Writer]
		switch {
		case known || round.Written.After(now.Add(-keep[round.Writer])):
		case round.Kind == Forgotten:
			covered[round.Writer] = round.Written
		case round.Kind.Restorable():
			m, err := r.Manifest(ctx, round.RoundName)
			if err != nil {
				return nil, err
			}
			covered[round.Writer] = round.Written.Add(-m.Ended.Sub(m.Began).Abs() - day)
		}
	}
	return covered, nil
}

// Prune deletes the expired manifests, and then the files that are due. It returns the result of FindUnused. It calls
// allowed before each deletion, and stops if that fails. now is as for FindUnused.
//
// If the provider refuses a deletion, as it does for a locked file, Prune deletes the rest, and then returns the first refusal.
// A manifest that stays keeps all its files.
func (r *Repository) Prune(ctx context.Context, now time.Time, allowed func(context.Context) error) (Unused, error) {
	unused, err := r.FindUnused(ctx, now)
	if err != nil {
		return Unused{}, err
	}
	var refusal atomic.Pointer[error]
	var refusals atomic.Int64
	remove := func(ctx context.Context, name string) error {
		if err := allowed(ctx); err != nil {
			return err
		}
		err := r.remove(ctx, name)
		if !isRefusal(err) {
			return err
		}
		refusal.CompareAndSwap(nil, &err)
		refusals.Add(1)
		return nil
	}
	var deleted int64
	for i, round := range unused.Rounds {
		if err := remove(ctx, roundsFolder+round.String()); err != nil {
			return Unused{}, err
		}
		if deleted = int64(i+1) - refusals.Load(); refusals.Load() == refusedRoundsMax {
			break
		}
	}
	if refusal.Load() != nil && deleted == 0 { // nothing new is free, so spare the download of all manifests
		return Unused{}, *refusal.Load()
	}
	if refusal.Load() != nil {
		none := func(Rounds, time.Time) map[RoundName]bool { return nil }
		if unused, err = r.findUnused(ctx, now, none); err != nil {
			return Unused{}, err
		}
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(deletesAtOnce)
	for folder, files := range map[string]FileTable{packsFolder: unused.Due.Packs, piecesFolder: unused.Due.Pieces} {
		for id := range files.All() {
			group.Go(func() error { return remove(running, folder+id.String()) })
		}
	}
	if err := group.Wait(); err != nil || refusal.Load() == nil {
		return unused, err
	}
	return unused, *refusal.Load()
}
