package tier

import "testing"

type outcome struct {
	testing.TB
	result string
}

func (o *outcome) Fatalf(string, ...any) { o.result += "failed" }
func (o *outcome) Skipf(string, ...any)  { o.result += "skipped" }

func TestUnavailableFailsOnlyTheReleaseTier(t *testing.T) {
	for name, want := range map[string]string{"": "skipped", "integration": "skipped", "release": "failed"} {
		t.Setenv(variable, name)
		o := &outcome{TB: t}
		if Unavailable(o, "no device"); o.result != want {
			t.Errorf("tier %q: got %q, want %q", name, o.result, want)
		}
	}
}
