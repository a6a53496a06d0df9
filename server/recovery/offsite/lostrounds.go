package offsite

import (
	"context"
	"errors"
	"slices"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// LostRound is a backup round of which the provider has lost a file within its retention.
type LostRound struct {
	Name  repository.RoundName `json:"name"`
	Began time.Time            `json:"began"` // zero: unknown
	Until time.Time            `json:"until"` // when it expires at the latest
}

// isReported reports whether the status mentions the loss. l may be nil.
func (l *LostRound) isReported(now time.Time) bool { return l != nil && now.Before(l.Until) }

// recordLostRound sets State.LostRound, before this round repairs itself, and so hides the loss.
func (r *round) recordLostRound(ctx context.Context, listed repository.Rounds, files repository.Files) error {
	if r.kind != repository.Backup {
		return nil
	}
	lost, last := r.was.LostRound, r.was.Backup
	if r.isOfThisBackup(last) && !hasRoundOrSuccessor(listed, last.Name) {
		lost = r.lostRound(last.Name, last.Began)
	} else if r.mayHaveLostFiles(listed, files) {
		found, err := r.findLostRound(ctx, listed, files)
		if err != nil {
			return err
		}
		lost = laterNews(lost, found, listed)
	}
	if lost == r.was.LostRound {
		return nil
	}
	return r.update(ctx, r.of.ID, func(st *State) { st.LostRound = lost })
}

// isOfThisBackup reports whether a round, which may be nil, is from after the last start. The rounds of a backup that was stopped
// for longer than its alarm lasts are the operator's to delete.
func (r *round) isOfThisBackup(s *Summary) bool {
	return s != nil && !s.Ended.Before(r.of.Backup.Since)
}

// laterNews returns what to report after a check of all kept rounds has found one. Both may be nil.
func laterNews(known, found *LostRound, listed repository.Rounds) *LostRound {
	switch {
	case known == nil:
	case found == nil && !listed.Has(known.Name): // no successor may name it
		return known
	case found != nil && found.Name == known.Name:
		return known
	}
	return found
}

// lostRound reports a loss for the longest retention, because earlier rounds may be lost too.
func (r *round) lostRound(name repository.RoundName, began time.Time) *LostRound {
	keepDays := name.KeepDays
	for _, earlier := range r.was.Fullest {
		keepDays = max(keepDays, earlier.Name.KeepDays)
	}
	return &LostRound{Name: name, Began: began, Until: r.cfg.Now().UTC().AddDate(0, 0, keepDays)}
}

// isWithinRetention reports whether Manifest.Previous should still exist. In a copy of the bucket, the provider's dates are too late,
// so the store's must agree.
func isWithinRetention(m *repository.Manifest, round repository.Round, listed repository.Rounds, now time.Time) bool {
	return listed.WouldKeep(*m.Previous, round) && now.Before(m.Ended.AddDate(0, 0, m.Previous.KeepDays))
}

// mayHaveLostFiles reports whether all manifests are worth reading: once a day, and if the bucket is not as the last round left it.
func (r *round) mayHaveLostFiles(listed repository.Rounds, files repository.Files) bool {
	bytes := files.Bytes()
	hasShrunk := bytes < r.was.StoredBytes || len(listed) < r.was.Manifests
	hasChanged := bytes != r.was.StoredBytes || len(listed) != r.was.Manifests
	mayBeBack := r.was.LostRound != nil && hasChanged
	return r.prunes() || hasShrunk || mayBeBack || r.damageHasChanged
}

// findLostRound returns the latest backup round that lacks a file within its retention, or nil.
func (r *round) findLostRound(ctx context.Context, listed repository.Rounds, files repository.Files) (*LostRound, error) {
	expired, exists := listed.Expired(), map[repository.RoundName]bool{}
	for _, round := range listed {
		exists[round.RoundName] = true
	}
	for _, round := range slices.Backward(listed) {
		if round.Kind != repository.Backup || expired[round.RoundName] {
			continue
		}
		m, err := r.repo.Manifest(ctx, round.RoundName)
		switch {
		case errors.Is(err, repository.ErrArchived), errs.Is(err, errs.NotImplemented): // the pruning reports it
		case repository.IsFileFault(err):
			return r.lostRound(round.RoundName, time.Time{}), nil
		case err != nil:
			return nil, err
		case r.lacksCopies(m, files):
			return r.lostRound(m.Name, m.Began), nil
		case m.Previous != nil && !exists[*m.Previous] && isWithinRetention(m, round, listed, r.cfg.Now()):
			return r.lostRound(*m.Previous, time.Time{}), nil
		}
	}
	return nil, nil
}

// lacksCopies reports whether a piece or pack of a round is missing or damaged. State.LostPacks counts the packs that are no copies.
func (r *round) lacksCopies(m *repository.Manifest, files repository.Files) bool {
	for piece := range m.Pieces() {
		if !files.HasPiece(piece) {
			return true
		}
		for use := range piece.Packs.All() {
			isIntact := files.HasPack(use) && !r.damaged[use.Pack]
			if !use.Only && !isIntact {
				return true
			}
		}
	}
	return false
}

// hasRoundOrSuccessor accepts a successor, because a restored store remembers a round that may have expired since.
func hasRoundOrSuccessor(listed repository.Rounds, name repository.RoundName) bool {
	last := listed.Last(name.Writer, name.Kind, repository.Forgotten)
	return last != nil && last.Number >= name.Number
}
