package tier

import "testing"

type outcome struct {
	testing.TB
	result string
}

func (o *outcome) Fatalf(string, ...any) { o.result += "failed" }
func (o *outcome) Skipf(string, ...any)  { o.result += "skipped" }
func (o *outcome) Skip(...any)           { o.result += "skipped" }

func TestEachTierIncludesTheEarlierOnes(t *testing.T) {
	for included, name := range []string{"", "ci", "integration", "release"} {
		t.Setenv(variable, name)
		for i, enter := range []func(testing.TB){CI, Integration, Release} {
			o := &outcome{TB: t}
			if enter(o); (o.result == "") != (i < included) {
				t.Errorf("%s=%s: a test of tier %d has the result %q, want it to run: %t", variable, name, i+2, o.result, i < included)
			}
		}
	}
}

func TestUnavailableFailsAnyTierOfTheReleaseCheck(t *testing.T) {
	t.Setenv(variable, "integration")
	t.Setenv("CAIRN_TEST_REQUIRE_TOOLS", "1")
	o := &outcome{TB: t}
	if Unavailable(o, "no device"); o.result != "failed" {
		t.Errorf("got %q, want a failure", o.result)
	}
}

func TestUnavailableFailsOnlyTheReleaseTier(t *testing.T) {
	t.Setenv("CAIRN_TEST_REQUIRE_TOOLS", "")
	for name, want := range map[string]string{"": "skipped", "integration": "skipped", "release": "failed"} {
		t.Setenv(variable, name)
		o := &outcome{TB: t}
		if Unavailable(o, "no device"); o.result != want {
			t.Errorf("tier %q: got %q, want %q", name, o.result, want)
		}
	}
}
