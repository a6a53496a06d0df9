package apply

import (
	"fmt"
	"strings"
	"testing"

	"cairn/test/testkit"
)

func TestFileWithoutANameDisablesItsRemovedUsersAndNeverGuesses(t *testing.T) {
	const both = "users: {bob: {}, ann: {policies: [ReadOnlyAccess], keys: {annkey: {secret: {env: SECRET}}}}}"
	s := startStore(t)
	s.apply(both)
	for _, c := range []struct {
		fileName, text string
		prune          bool
		want           string
	}{
		{"store.yaml", "users: {bob: {}}", false, "disabled"},
		{"store.yaml", "users: {}", false, "rejected"},
		{"store.yaml", "buckets: {}", false, "rejected"},
		{"store.yaml", "buckets: {}", true, "disabled"},
		{"renamed.yaml", "users: {bob: {}}", false, "rejected"},
		{"renamed.yaml", "users: {bob: {}}", true, "disabled"},
		{"other.yaml", "users: {eve: {}}", true, "kept"},
		{"other.yaml", "name: other", true, "kept"},
		{"store.yaml", "name: new\nusers: {dan: {}}", false, "rejected"},
		{"moved/store.yaml", "name: new\nusers: {dan: {}}", false, "rejected"},
		{"renamed.yaml", "name: new\nusers: {bob: {}}", false, "rejected"},
		{"b/store.yaml", "users: {bob: {}, fay: {}}", false, "rejected"},
		{"moved/store.yaml", "users: {bob: {}}", true, "disabled"},
		{"store.yaml", "name: new\nusers: {bob: {}}", false, "disabled"},
	} {
		s.apply(both) // enables the users again
		plan, err := s.tryPlanOf(c.fileName, c.text, c.prune)
		if rejected := strings.Contains(fmt.Sprint(err), "add --prune"); rejected != (c.want == "rejected") {
			t.Fatalf("%+v: got the error %v", c, err)
		} else if rejected {
			continue
		}
		testkit.Must(t, err)
		testkit.Must(t, plan.Run(t.Context()))
		shown := strings.Contains(compactJSON(plan.Changes), "users.ann.disabled")
		works := s.as("annkey", testSecret).allowed("GET", "", "")
		if shown == works || works != (c.want == "kept") {
			t.Errorf("%+v: the plan shows the user: %t, and its key works: %t", c, shown, works)
		}
	}
}

func TestFileWithoutANameLearnsTheUsersThatItDidNotCreate(t *testing.T) {
	s := startStore(t)
	for _, name := range []string{"ann", "bob", "manual"} {
		_, err := s.iam(t.Context(), "CreateUser", "UserName", name)
		testkit.Must(t, err)
	}
	s.apply("users: {ann: {}, bob: {}}")
	if got := s.plan("users: {bob: {}}").Changes; len(got) != 1 || got[0].Path != "users.ann.disabled" {
		t.Errorf("the plan is %s, want it to disable only ann", compactJSON(got))
	}
}

func TestPipedFilesWithACommonUserDoNotDisableEachOthersUsers(t *testing.T) {
	s := startStore(t)
	plan := func(text string) (*Plan, error) {
		f, err := Parse("-", []byte(text))
		testkit.Must(t, err)
		return NewPlan(t.Context(), s.Store, f, false)
	}
	first, err := plan("users: {eve: {}, mon: {}}")
	testkit.Must(t, err)
	testkit.Must(t, first.Run(t.Context()))
	if _, err := plan("users: {fay: {}, mon: {}}"); !strings.Contains(fmt.Sprint(err), "add --prune") {
		t.Errorf("got the error %v, want a rejection", err)
	}
}

func TestRenamedFileStillDisablesItsRemovedUsers(t *testing.T) {
	s := startStore(t)
	s.apply("users: {ann: {}}")
	renamed, err := s.tryPlanOf("prod.yaml", "users: {ann: {}, bob: {}}", false)
	testkit.Must(t, err)
	testkit.Must(t, renamed.Run(t.Context()))
	plan, err := s.tryPlanOf("prod.yaml", "users: {bob: {}}", false)
	testkit.Must(t, err)
	if got := compactJSON(plan.Changes); !strings.Contains(got, "users.ann.disabled") {
		t.Errorf("the plan is %s, want it to disable ann", got)
	}
}

func TestPlanNamesUsersWhoseFileItCannotRecognize(t *testing.T) {
	s := startStore(t)
	s.apply("name: before\nusers: {ann: {}, bob: {}}")
	if got := s.plan("name: after\nusers: {bob: {}}").Unlisted; fmt.Sprint(got) != "[ann]" {
		t.Errorf("the plan names %v, want ann", got)
	}
}
