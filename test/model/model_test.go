//go:build integration

package model

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestSavedHistoriesPass runs the scripts of failures that have been fixed.
func TestSavedHistoriesPass(t *testing.T) {
	tier.Integration(t)
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("want scripts in testdata, got %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			for _, f := range runScript(loadScript(t, file)).failures {
				t.Errorf("want no failure, got %s %s", f.Check, f.Detail)
			}
		})
	}
}

// A number stays behind when the next format begins, and the script then no longer guards what a new store runs.
func TestSavedHistoriesRunTheNewestFormatOrSayWhyNot(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	unexplained := regexp.MustCompile(`(?m)^site .* format=\d[^#\n]*$`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if line := unexplained.Find(text); line != nil {
			t.Errorf("%s has %q, want format=newest, or a comment on that line that says why it needs an old format", file, line)
		}
	}
}

func TestSeedsBeginInEverySupportedFormat(t *testing.T) {
	seeds := map[int]int{}
	for seed := range uint64(1000) {
		seeds[Generate(seed).Sites[0].Format]++
	}
	for format := oldestFormat; format <= newestFormat; format++ {
		if seeds[format] == 0 {
			t.Errorf("the numbers of seeds by format are %v, want some for format %d", seeds, format)
		}
	}
}

// TestKnownFailuresStillOccur keeps entries from outliving their faults, because an entry also excuses new faults that
// resemble it. It is a search for an order of goroutines, so it may run a script several times.
func TestKnownFailuresStillOccur(t *testing.T) {
	tier.Release(t)
	const runsMax = 20
	for _, k := range filter(loadKnownFailures(t), func(k knownFailure) bool { return k.script != nil }) {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			for range runsMax {
				if slices.ContainsFunc(runScript(*k.script).failures, k.explains) {
					return
				}
			}
			t.Errorf("the script no longer fails: move it to testdata, and remove the entry from %s", knownFailuresFile)
		})
	}
}

func TestKnownFailuresNameOnlyWhatExists(t *testing.T) {
	for _, k := range loadKnownFailures(t) {
		for _, word := range slices.Concat(k.needs...) {
			_, isOperation := operationNamed(word)
			if _, isLayout := layouts()[word]; !isOperation && !isLayout && word != oldFormat {
				t.Errorf("%s needs %q, want an operation, a layout or %s", k.name, word, oldFormat)
			}
		}
	}
}

func TestListsOfOperationsNameOnlyWhatExists(t *testing.T) {
	for _, name := range append(strings.Fields(singleChanges+" "+longerWork), sortedKeys(expectedRejections())...) {
		if _, ok := operationNamed(name); !ok {
			t.Errorf("want %q to be an operation", name)
		}
	}
}

func TestKnownFailureExcusesOnlyItsOwnKind(t *testing.T) {
	known, err := parseKnownFailures("== x: title\nchecks: lost\nneeds: split merge|restore\n")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		check            Check
		operations, want string
	}{{Lost, "split put merge", "x"}, {Lost, "split restore", "x"}, {Lost, "split put", ""}, {Returned, "split merge", ""}} {
		f := finding{Check: c.check}
		for name := range strings.FieldsSeq(c.operations) {
			f.script.Steps = append(f.script.Steps, Step{Operation: name})
		}
		if got := explanation(known, f); got != c.want {
			t.Errorf("%s after %s is explained by %q, want %q", c.check, c.operations, got, c.want)
		}
	}
	if _, err := parseKnownFailures("== x: title\nchecks: lost\n"); err == nil {
		t.Error("want an error for an entry that excuses every history")
	}
}

func TestSeedsGiveTheSameScriptsAndUseEveryOperationAndLayout(t *testing.T) {
	used := map[string]bool{}
	for seed := range uint64(600) {
		script := Generate(seed)
		for _, word := range traits(script) {
			used[word] = true
		}
		if seed >= 10 {
			continue
		}
		// As an editor on Windows saves it.
		parsed, err := ParseScript("\ufeff" + strings.ReplaceAll(script.String(), "\n", "\r\n"))
		if err != nil || !reflect.DeepEqual(parsed, Generate(seed)) {
			t.Fatalf("want the text of seed %d to give the same script, got %v\n%s", seed, err, parsed)
		}
	}
	ofRestores := slices.Concat(traits(GenerateRestores(1, 1)), traits(GenerateDisasters(1, 4)), traits(GenerateOffsite(1, 200)))
	for _, op := range operations() {
		if !used[op.name] && (op.weight > 0 || !slices.Contains(ofRestores, op.name)) {
			t.Errorf("want some seed to use %s: add its feature to Generate", op.name)
		}
	}
	for name := range layouts() {
		if !used[name] {
			t.Errorf("want some seed to use the layout %s", name)
		}
	}
}

func TestSeedsMixMergesWithEveryAccidentOnSmallAndLargeStores(t *testing.T) {
	met := map[[2]string]bool{}
	for seed := range uint64(500) {
		if script := mixedHistory(seed); len(script.Sites) == 1 && slices.Contains(traits(script), "merge") {
			for _, name := range operationsIn(script) {
				met[[2]string{script.Sites[0].Layout, name}] = true
			}
		}
	}
	for layout, accidents := range map[string]string{
		"one-drive":    "restore revert-data-dir revert-site",
		"two-drives":   "restore recover revert-data-dir revert-drive revert-site clone-drive",
		"three-drives": "restore recover revert-data-dir revert-drive revert-site clone-drive",
		"three-zones":  "restore recover revert-data-dir revert-drive revert-node revert-site clone-drive clone-node",
	} {
		for name := range strings.FieldsSeq(accidents) {
			if !met[[2]string{layout, name}] {
				t.Errorf("want one of 500 seeds to have both merge and %s on %s", name, layout)
			}
		}
	}
}

func TestInvalidScriptsAreRejectedWithTheirCause(t *testing.T) {
	const site = "site west layout=one-drive format=7 encrypted-metadata=true\n"
	for text, want := range map[string]string{
		"":                                    "has no site",
		strings.Replace(site, "one", "no", 1): "no layout",
		strings.Replace(site, "7", "99", 1):   "the format must be",
		strings.Replace(site, "7", "6", 1):    "the format must be",
		site + site:                           "defined twice",
		site + "put west docs a":              "want the form",
		site + "jump west docs a variant=1 pause=0s":                    "no operation",
		site + "put east docs a variant=1 pause=0s":                     `defines site "east"`,
		site + "put west docs a variant=-1 pause=0s":                    "negative",
		site + "put west docs a variant=1 pause=soon":                   "duration",
		site + "put west docs a variant=1 pause=0s during=flood@disk:1": "one of the faults",
		site + "put west docs a variant=1 pause=0s during=kill@disk:0":  "one of the faults",
		site + "put west docs a variant=1 pause=0s twice":               "either durable or",
		site + "limits page-rows=0":                                     "positive number",
		site + "limits rows=1":                                          "one of the limits",
	} {
		if _, err := ParseScript(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parsing %q returns %v, want an error with %q", text, err, want)
		}
	}
}

func TestShrinkingKeepsOnlyTheStepsThatCauseAFailure(t *testing.T) {
	script := Generate(1)
	causes := []Step{script.Steps[7], script.Steps[31]}
	run := func(s Script) *result {
		if slices.Contains(s.Steps, causes[0]) && slices.Contains(s.Steps, causes[1]) {
			return &result{failures: []finding{{Failure{Check: Lost}, s}}}
		}
		return &result{failures: []finding{{Failure{Check: Crash}, s}}}
	}
	if got := shrink(finding{Failure{Check: Lost}, script}, run, shrinkRunsMax); !slices.Equal(got.script.Steps, causes) {
		t.Errorf("want the steps %v, got\n%s", causes, got.script)
	}
}

func TestReportNamesOperationsThatNeverMet(t *testing.T) {
	e := &exploration{met: map[[2]string]bool{}}
	e.addRun(&result{ran: Script{Steps: []Step{{Operation: "put"}, {Operation: "delete"}}}})
	if report := e.String(); !strings.Contains(report, "  put: delete-version ") {
		t.Errorf("want put to have met only delete, got\n%s", report)
	}
}

func TestReferenceRequiresAVersionUntilSomethingMayRemoveIt(t *testing.T) {
	rule := func(r *reference, noncurrent time.Duration) {
		r.rules = append(r.rules, &lifecycleRule{from: time.Now(), bucket: "b", noncurrent: noncurrent})
	}
	for name, c := range map[string]struct {
		change   func(r *reference, old, current *version)
		required bool // the old version, at west
	}{
		"nothing":                    {func(*reference, *version, *version) {}, true},
		"a delete without response":  {func(r *reference, old, _ *version) { r.recordDelete(old, "west", false) }, false},
		"a delete at another site":   {func(r *reference, old, _ *version) { r.recordDelete(old, "east", true) }, true},
		"a rule that is not due":     {func(r *reference, _, _ *version) { rule(r, 2*time.Hour) }, true},
		"a rule that is due":         {func(r *reference, _, _ *version) { rule(r, time.Minute) }, false},
		"a restore to a later time":  {func(r *reference, _, _ *version) { r.rollBack("west", time.Now(), false) }, true},
		"a restore to an older time": {func(r *reference, old, _ *version) { r.rollBack("west", old.at, false) }, false},
		"a restore of another site":  {func(r *reference, old, _ *version) { r.rollBack("east", old.at, false) }, true},
		"a replicated delete": {func(r *reference, old, _ *version) {
			r.recordDelete(old, "east", true)
			r.addFlow("east", "west", "b", true)
		}, false},
		"a rule after it became current again": {func(r *reference, _, current *version) {
			rule(r, time.Minute)
			r.recordDelete(current, "west", true)
		}, true},
		"a rule against a lock": {func(r *reference, old, _ *version) {
			rule(r, time.Minute)
			old.on("west").hold = known(true)
		}, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newReference()
			for _, id := range []string{"old", "current"} {
				r.recordWrite(&version{bucket: "b", key: "k", origin: "west", at: time.Now()}, id)
				time.Sleep(time.Second)
			}
			c.change(r, r.versions[0], r.versions[1])
			time.Sleep(time.Hour)
			if got := r.required(r.versions[0], "west"); got != c.required {
				t.Errorf("after %s, required is %t, want %t", name, got, c.required)
			}
		})
	}
}
