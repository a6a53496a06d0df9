package offsite

import (
	"context"
	"math"
	"slices"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// fullestMax limits State.Fullest, so that the row stays small.
const fullestMax = 64

// keptFullest returns the rounds of State.Fullest that are still within their retention, and the last one.
func (st *State) keptFullest(listed repository.Rounds) (kept []repository.FullerRound) {
	expired := listed.Expired()
	for _, r := range st.Fullest {
		if listed.Has(r.Name) && !expired[r.Name] {
			kept = append(kept, r)
		}
	}
	if last := st.Backup; last != nil && listed.Has(last.Name) {
		kept = addFullest(kept, repository.FullerRound{Name: last.Name, Began: last.Began, Bytes: last.Totals.HeldBytes()})
	}
	return kept
}

// othersLastRounds returns the last backup round of each other writer. A store that was started instead of a restore must not
// take their place quietly.
func (r *round) othersLastRounds(ctx context.Context, listed repository.Rounds, own repository.Writer) ([]repository.FullerRound, error) {
	var rounds []repository.FullerRound
	for _, other := range otherWriters(listed, own) {
		m, err := r.readIfIntact(ctx, listed.Last(other.Writer, repository.Backup))
		if err != nil && !errs.Is(err, errs.NotImplemented) {
			return nil, err
		}
		if m != nil && len(rounds) < fullestMax {
			rounds = append(rounds, repository.FullerRound{Name: m.Name, Began: m.Began, Bytes: m.Totals.HeldBytes()})
		}
	}
	return rounds, nil
}

// addFullest drops the rounds that a later one can stand for, because it has about as many bytes and stays as long. So neither a
// slow deletion nor a shorter retention hides a loss.
func addFullest(rounds []repository.FullerRound, later repository.FullerRound) []repository.FullerRound {
	const stepsInADoubling = 4
	step := func(r repository.FullerRound) int { return int(stepsInADoubling * math.Log2(float64(r.Bytes+1))) }
	rounds = slices.DeleteFunc(rounds, func(r repository.FullerRound) bool {
		return step(r) <= step(later) && r.Name.KeepDays <= later.Name.KeepDays
	})
	return append(rounds[:min(len(rounds), fullestMax-1)], later)
}

// fullerThan returns the fullest of the rounds if it has over twice these bytes, and otherwise nil.
func fullerThan(rounds []repository.FullerRound, bytes int64) (fullest *repository.FullerRound) {
	least := 2*bytes + 1
	for _, r := range rounds {
		if r.Bytes >= least {
			fullest, least = &r, r.Bytes
		}
	}
	return fullest
}

// reportsFuller reports whether a backup that no longer runs is still said to have shrunk: for as long as a running one would.
func (s *Summary) reportsFuller(now time.Time) bool {
	return s.Fuller != nil && now.Before(s.Ended.AddDate(0, 0, s.Fuller.Name.KeepDays))
}
