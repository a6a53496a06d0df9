package failover

import "testing"

func TestStandingProblemDoesNotHideUnsentKeys(t *testing.T) {
	problems := []string{"bucket logs does not replicate"}
	for _, c := range []struct {
		round roundResult
		want  bool
	}{
		{roundResult{equal: true}, true},
		{roundResult{}, false},
		{roundResult{problems: problems}, true},
		{roundResult{problems: problems, keysMissing: true}, false},
	} {
		if got := c.round.delivered(); got != c.want {
			t.Errorf("%+v: delivered is %v, want %v", c.round, got, c.want)
		}
	}
}
