package offsite

import (
	"math"
	"slices"

	"cairn/server/recovery/offsite/repository"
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
		kept = addFullest(kept, repository.FullerRound{Name: last.Name, Began: last.Began, Bytes: last.Totals.Bytes})
	}
	return kept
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

// fullerThan returns the latest of the rounds that has over twice these bytes, or nil.
func fullerThan(rounds []repository.FullerRound, bytes int64) *repository.FullerRound {
	for _, r := range slices.Backward(rounds) {
		if r.Bytes > 2*bytes {
			return &r
		}
	}
	return nil
}
