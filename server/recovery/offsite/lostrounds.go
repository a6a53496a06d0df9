package offsite

import (
	"context"
	"slices"
	"time"

	"cairn/server/recovery/offsite/repository"
)

// LostRound is a backup round that was missing at the provider although it was the last one, which is never pruned.
type LostRound struct {
	Name  repository.RoundName `json:"name"`
	Began time.Time            `json:"began"`
	Until time.Time            `json:"until"` // when it would have expired
}

// isReported reports whether the status mentions the loss. l may be nil.
func (l *LostRound) isReported(now time.Time) bool { return l != nil && now.Before(l.Until) }

// recordLostRound sets State.LostRound, before the round that takes the place of the lost one hides the loss.
func (r *round) recordLostRound(ctx context.Context, listed repository.Rounds) error {
	if r.kind != repository.Backup {
		return nil
	}
	lost, last := r.was.LostRound, r.was.Backup
	if lost != nil && slices.ContainsFunc(listed, func(other repository.Round) bool { return other.RoundName == lost.Name }) {
		lost = nil // an operator has put it back
	}
	// The rounds of a backup that was stopped are the operator's to delete.
	if last != nil && !last.Ended.Before(r.of.Backup.Since) && !hasRoundOrSuccessor(listed, last.Name) {
		lost = &LostRound{Name: last.Name, Began: last.Began, Until: r.cfg.Now().UTC().AddDate(0, 0, last.Name.KeepDays)}
	}
	if lost == r.was.LostRound {
		return nil
	}
	return r.update(ctx, r.of.ID, func(st *State) { st.LostRound = lost })
}

// hasRoundOrSuccessor accepts a successor, because a restored store remembers a round that may have expired since.
func hasRoundOrSuccessor(listed repository.Rounds, name repository.RoundName) bool {
	last := listed.Last(name.Writer, name.Kind, repository.Forgotten)
	return last != nil && last.Number >= name.Number
}
