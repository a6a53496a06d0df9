package offsite

import (
	"testing"

	"cairn/server/recovery/offsite/repository"
)

func TestCursorIsValidOnlyForItsEraAndRounds(t *testing.T) {
	rounds := repository.Rounds{{RoundName: repository.RoundName{Number: 1}}, {RoundName: repository.RoundName{Number: 2}}}
	saved := &SearchCursor{Scope: scopeOf(1, rounds), Pieces: 5, Skipped: "damaged"}
	for scope, want := range map[uint64]int{scopeOf(1, rounds): 5, scopeOf(2, rounds): 0, scopeOf(1, rounds[1:]): 0} {
		r := &relink{}
		if r.resume(saved, scope); r.cursor.Pieces != want || (r.skipped != nil) != (want > 0) {
			t.Errorf("the search continues at %+v with %v, want piece %d", r.cursor, r.skipped, want)
		}
	}
}

// A recovery can leave a range older than the state in the system group.
func TestSearchIncludesTheLastRoundThatTheStoreRemembers(t *testing.T) {
	last := &Summary{Name: repository.RoundName{Writer: repository.NewWriter(), Number: 7, Kind: repository.Tier}}
	if !mayHaveMore(last.Name, last) {
		t.Error("the search omits the round")
	}
}
