//go:build integration

package integration

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// compare compares the stores, which must find these problems.
func (w *importWorld) compare(problems ...string) *importer.Report {
	w.Helper()
	report, err := w.new.core().Imports.Compare(w.Context(), nil)
	testkit.Must(w.T, err)
	wantProblems(w.T, report.Problems, problems...)
	return report
}

// TestLateChangesNeedARequest makes every kind of change in the old store after clients have switched. Neither
// requests, the write-back nor a comparison merge or destroy any of them.
func TestLateChangesNeedARequest(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 42, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		for _, path := range []string{"history/emptied", "history/expired", "history/retagged", "plain/replaced", "plain/covered"} {
			w.old.put(path, []byte("old"))
		}
		w.start()
		w.switched()
		w.copied()
		w.new.put("history/expired", []byte("new"))
		w.new.put("plain/own", []byte("new"))
		time.Sleep(time.Minute)
		w.old.delete("history/emptied", "")
		w.old.delete("history/expired", "")
		w.old.tag("history/retagged", "", "late")
		for _, path := range []string{"plain/own", "plain/replaced", "plain/added", "plain/covered"} {
			w.old.put(path, []byte("late"))
		}
		w.old.do("PUT", "plain", "lifecycle=", []byte(expireAfterADay))
		time.Sleep(time.Minute)
		w.new.put("plain/covered", []byte("new"))
		time.Sleep(time.Minute)

		late := []string{"late history/emptied", "differs history/expired", "late history/retagged", "late plain/own", "late plain/replaced", "late plain/added", "late plain/covered", "late plain/"}
		before := slices.Concat(w.new.view("plain"), w.new.view("history"))
		w.compare(late...)
		w.finish(importer.FinishOptions{}, importer.Blocked, late...)
		same(t, "after the comparisons", slices.Concat(w.new.view("plain"), w.new.view("history")), before)
		for path, text := range map[string]string{"history/emptied": "old", "history/expired": "new", "plain/own": "new", "plain/replaced": "old", "plain/added": absent} {
			w.new.want(path, "", text)
		}
		w.old.want("plain/covered", "", "late")

		w.finish(importer.FinishOptions{MergeLate: true}, importer.Blocked, "differs history/expired")
		w.new.want("history/expired", "", "new")
		w.new.put("history/expired", []byte("again"))
		w.finish(importer.FinishOptions{MergeLate: true}, importer.Finished)
		w.new.want("history/expired", "", "again")
		for path, text := range map[string]string{"history/emptied": absent, "plain/own": "late", "plain/replaced": "late", "plain/added": "late", "plain/covered": "new"} {
			w.new.want(path, "", text)
		}
		if _, doc := w.new.do("GET", "history/retagged", "tagging=", nil); !bytes.Contains(doc, []byte("late")) || !w.new.expires("plain") {
			t.Errorf("tags %s, rules %v", doc, w.new.expires("plain"))
		}
		w.sound()
	})
}

// TestAcceptedLateChangesStayOut empties the old store with a delete and a rule, and finishes in spite of that.
func TestAcceptedLateChangesStayOut(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 43, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("data"))
		w.start()
		w.switched()
		w.copied()
		w.old.delete("history/k", "")
		w.old.do("PUT", "history", "lifecycle=", []byte(expireAfterADay))
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "late history/k", "late history/")
		if w.new.want("history/k", "", "data"); w.new.expires("history") {
			t.Error("the late rule is in force")
		}
	})
}

// TestCutoffPrecedesTheLastPass checks that the time of the command decides what is late, however long the last
// pass takes to reach a key.
func TestCutoffPrecedesTheLastPass(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 44, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/retagged", []byte("data"))
		w.start()
		w.copied()
		release := w.old.holding(isPass)
		w.old.put("history/early", []byte("data"))
		w.old.tag("history/retagged", "", "early")
		testkit.Must(t, w.new.core().Imports.Switched(t.Context()))
		w.old.put("history/late", []byte("data"))
		w.old.delete("history/early", "")
		w.new.want("history/late", "", absent)
		w.new.want("history/early", "", "data")
		release()
		w.finish(importer.FinishOptions{}, importer.Blocked, "late history/late", "late history/early")
		w.new.want("history/early", "", "data")
	})
}

func TestRuleAfterSwitchedIsLate(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 93, 1)
		for _, b := range []string{"early", "late"} {
			w.old.makeBucket(b, unversioned)
		}
		w.start()
		w.copied()
		release := w.old.holding(isPass) // as if the first bucket were large
		w.old.do("PUT", "early", "lifecycle=", []byte(expireAfterADay))
		testkit.Must(t, w.new.core().Imports.Switched(t.Context()))
		w.old.do("PUT", "late", "lifecycle=", []byte(expireAfterADay))
		release()
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "late late/")
		if early, late := w.new.expires("early"), w.new.expires("late"); !early || late {
			t.Errorf("the early rule is in force: %t, the late one: %t; want only the early one", early, late)
		}
	})
}
