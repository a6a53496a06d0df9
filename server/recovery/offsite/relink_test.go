package offsite

import (
	"testing"

	"cairn/server/recovery/offsite/repository"
)

// A recovery can leave a range older than the state in the system group.
func TestSearchIncludesTheLastRoundThatTheStoreRemembers(t *testing.T) {
	last := &Summary{Name: repository.RoundName{Writer: repository.NewWriter(), Number: 7, Kind: repository.Tier}}
	if !mayHaveMore(last.Name, last) {
		t.Error("the search omits the round")
	}
}
