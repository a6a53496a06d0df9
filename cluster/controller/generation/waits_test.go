package generation

import "testing"

func TestOnlyAConfirmationEndsWhatARecoveryHolds(t *testing.T) {
	var first Generation
	old := first.Recovered(ID{Number: 1}, 0, Ancestor{})
	majority := old.Recovered(ID{Number: 2}, 0, Ancestor{Waits: Access})
	pair := majority.Recovered(ID{Number: 3}, 0, Ancestor{Waits: Deletions})
	for name, c := range map[string]struct {
		now       Generation
		confirmed ID
		want      Waits
	}{
		"no recovery":                      {first, first.ID, Nothing},
		"recovery by an earlier release":   {old, first.ID, Nothing},
		"unconfirmed":                      {majority, old.ID, Access},
		"confirmed":                        {majority, majority.ID, Nothing},
		"second recovery":                  {pair, majority.ID, Deletions},
		"second recovery, unconfirmed one": {pair, old.ID, Access},
		"confirmation of another history":  {pair, ID{Number: 9}, Access},
	} {
		if got := c.now.Unconfirmed(c.confirmed); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
