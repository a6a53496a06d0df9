//go:build unix

package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const childVariable = "STEPS_TEST_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		main()
		return
	}
	m.Run()
}

func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("bash", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

const commit = "git add -A; git -c user.name=test -c user.email=test@localhost commit -qm change"

// repository enters a new repository with this table, in which "mark WORD" is a command that expect can observe.
func repository(t *testing.T, table string) {
	t.Chdir(t.TempDir())
	t.Setenv("CI_BASE", "")
	t.Setenv("MINUTES", "")
	t.Setenv("CAIRN_TEST_REQUIRE_TOOLS", "")
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	for _, name := range []string{"GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"} { // set in the hooks of another repository
		t.Setenv(name, "")
		testkit.Must(t, os.Unsetenv(name))
	}
	sh(t, "git init -q; mkdir .ci bin a b; echo /bin >.gitignore; touch bin/marks .ci/searches")
	testkit.Must(t, os.WriteFile(".ci/steps", []byte(strings.ReplaceAll(table, "mark ", "echo >>bin/marks ")), 0o644))
	sh(t, commit)
}

// expect calls the runner, and checks its success, the marks of the commands that ran, and patterns in its output.
func expect(t *testing.T, args string, success bool, marks string, patterns ...string) {
	t.Helper()
	var out strings.Builder
	err := run(&out, strings.Fields(args))
	got := strings.Join(strings.Fields(sh(t, "cat bin/marks; : >bin/marks")), " ")
	if (err == nil) != success || got != marks {
		t.Fatalf("%q ran %q with the error %v, want %q and success %t:\n%s", args, got, err, marks, success, &out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out.String()) {
			t.Errorf("%q: want %q in the output:\n%s", args, pattern, &out)
		}
	}
}

func TestFailureHidesNoLaterStepAndIsNotErasedByAPass(t *testing.T) {
	repository(t, `
		step a always,release 1s
		  run test -e bin/lucky | cat
		  run mark a
		step b release 1s
		  run mark b`)
	expect(t, "release", false, "a b", `a +FAILED`, `b +passed`, "1 passed, 1 failed")
	expect(t, "", false, "a")
	sh(t, "touch bin/lucky")
	expect(t, "a", true, "a")
	expect(t, "release", false, "", `a +FAILED`)
	sh(t, "touch a/fix.go")
	expect(t, "release", true, "a b")
}

func TestKilledReleaseCheckEndsItsStepAndResumesThere(t *testing.T) {
	repository(t, `
		step a release 1s
		  run mark a
		step b release 1s
		  run test -e bin/resumed || { echo started; sleep 60; echo survived; } >bin/pipe; mark b
		step c release 1s
		  run mark c`)
	sh(t, "mkfifo bin/pipe")
	self, err := os.Executable()
	testkit.Must(t, err)
	child := exec.CommandContext(t.Context(), self, "release")
	child.Env = append(os.Environ(), childVariable+"=1")
	testkit.Must(t, child.Start())
	pipe, err := os.Open("bin/pipe")
	testkit.Must(t, err)
	defer pipe.Close()
	step := bufio.NewReader(pipe)
	_, err = step.ReadString('\n')
	testkit.Must(t, err)
	testkit.Must(t, child.Process.Kill())
	_ = child.Wait() // reports the kill
	if rest, err := io.ReadAll(step); err != nil || len(rest) > 0 {
		t.Fatalf("want the step to end with the runner, got %q and %v", rest, err)
	}
	expect(t, "results", false, "a", `a +passed`, `b +NOT RUN`, `c +NOT RUN`)
	sh(t, "touch bin/resumed")
	expect(t, "release", true, "b c")
	expect(t, "results", true, "", "3 passed, 0 failed")
}

func TestUnmetNeedIsNeverAPass(t *testing.T) {
	repository(t, `
		need client test -e bin/client
		need docker test -e bin/docker
		step a always,release 1s client
		  run mark a
		step b changed,release 1s docker
		  paths b
		  run mark b`)
	sh(t, "touch b/b.go")
	expect(t, "", false, "", `a +NOT RUN.*needs client`)
	sh(t, "touch bin/client")
	expect(t, "", true, "a", `b +NOT RUN.*needs docker`)
	expect(t, "release", false, "a", `b +NOT RUN.*needs docker`) // the pass of CI does not count
	for _, args := range []string{"release", "results", "b"} {
		expect(t, args, false, "", `b +NOT RUN.*needs docker`)
	}
	sh(t, "touch bin/docker")
	expect(t, "release", true, "b")
}

func TestOnlyTheReleaseCheckReliesOnRecords(t *testing.T) {
	repository(t, `
		step a/1 always,release 1ns
		  run mark a1
		step a/2 fresh 1ns
		  run mark a2
		step ab manual 1h
		  run mark $CAIRN_TIER`)
	expect(t, "release", true, "a1 a2")
	expect(t, "release", true, "a2")
	expect(t, "", true, "a1")
	expect(t, "a", true, "a1 a2")
	expect(t, "ab", true, "release")
	expect(t, "a typo", false, "")
}

func TestEachCommandRunsOnlyTheStepsOfItsGates(t *testing.T) {
	repository(t, `
		step quick always 1s
		  run mark quick
		step both always,release 1s
		  run mark both ${CAIRN_TEST_REQUIRE_TOOLS:+strictly}
		step search explore 1s
		  run mark search`)
	expect(t, "", true, "quick both")
	sh(t, "touch a/a.go")
	expect(t, "release", true, "both strictly")
	expect(t, "explore", true, "search")
}

func TestExploreContinuesWithTheSearchThatHasWaitedLongest(t *testing.T) {
	repository(t, `
		need tool false
		step unavailable explore 1m tool
		  run mark unavailable
		step a explore 1m
		  run mark a
		step b explore 1m
		  run mark b; false
		step long explore 2m
		  run mark long`)
	t.Setenv("MINUTES", "1")
	expect(t, "explore", true, "a", `unavailable +NOT RUN.*needs tool`, `Left for later runs.*\n  b .*\n  long `)
	sh(t, "touch -t 200001010000 bin/steps/a.*.log")
	expect(t, "explore", false, "b", `b +FAILED`)
	t.Setenv("MINUTES", "60")
	expect(t, "explore", false, "long a b")
	for _, minutes := range []string{"0", "-1", "1h"} {
		t.Setenv("MINUTES", minutes)
		expect(t, "explore", false, "")
	}
}

func TestPartsOfASplitStepAreRecordedSeparately(t *testing.T) {
	repository(t, "step a release 1s\nrun mark {}\nsplit x y z")
	expect(t, "a/2", true, "y")
	expect(t, "release", true, "x z")
}

func TestPassCountsOnlyForItsInputs(t *testing.T) {
	tier.CI(t)
	repository(t, `
		step a release 1s
		  run mark a; : go test ./a ${TEST_ARGS:-}
		step script release 1s
		  run mark script`)
	for _, c := range []struct{ change, marks string }{
		{"touch b/b.go", "a script"},
		{commit, ""},
		{"ln -s b link", ""},
		{"echo 1 >b/b.go", "a script"},
		{"rm b/b.go", "a script"},
		{"touch b/b_test.go README.md", "script"},
		{`echo '"README.md"' >a/a_test.go`, "a script"},
		{"echo 1 >README.md", "a script"},
	} {
		sh(t, c.change)
		expect(t, "release", true, c.marks)
	}
	t.Setenv("TEST_ARGS", "-run TestOne")
	expect(t, "release", true, "a")
}

func TestBackgroundStepRunsBesideAllButTheFirstWithLowPriorityAndItsFailureCounts(t *testing.T) {
	repository(t, `
		step first always 1s
		  run sleep 0.1; mark first
		step a always 1h
		  background
		  run test -s bin/marks || mark early
		  run read -r -t 20 theirs <>bin/pipe; test "$(nice)" -gt "$theirs" -o "$theirs" = 19; mark a
		  run echo words of a; false
		step b always 1s
		  run mark b; timeout 20 sh -c 'nice >bin/pipe'`)
	sh(t, "mkfifo bin/pipe")
	expect(t, "", false, "first b a", `\nwords of a\n`, `a +FAILED`)
}

func TestCICountsTestsAndNamesThoseThatNoStepHasPassed(t *testing.T) {
	repository(t, `
		step a always 1s
		  run cat bin/a
		step b always 1s
		  run printf -- '--- PASS: TestLater (0.00s)'`)
	const output = `=== RUN   TestTool
=== PAUSE TestTool
=== RUN   TestLater
    a_test.go:1: release tier
--- SKIP: TestLater (0.00s)
=== CONT  TestTool
=== RUN   TestTool/part
    a_test.go:2: no tool: install it
--- PASS: TestTool (0.00s)
    --- SKIP: TestTool/part (0.00s)
    --- PASS: TestTool/other (0.00s)
PASS
ok  	a	0.1s
`
	testkit.Must(t, os.WriteFile("bin/a", []byte(output), 0o644))
	expect(t, "", true, "", `cat bin/a\nok  `, `\nSkipped \(no tool: install it\): TestTool/part\n\ntests: 2 passed, 0 failed, 1 skipped`)
	expect(t, "a", true, "", `=== RUN   TestTool\n`, `Skipped \(release tier\): TestLater\n`)
}

func TestReleaseCheckRunsNothingInTheBackground(t *testing.T) {
	repository(t, `
		step a release 1s
		  background
		  run mark a
		step b release 1s
		  run mark b`)
	expect(t, "release", true, "a b", `(?s)== a: passed.*== b \(`)
}

func TestInvalidTableIsRejectedWithItsCause(t *testing.T) {
	repository(t, "")
	for table, want := range map[string]string{
		"run true":                           "line 1",
		"step a often 1s":                    "always, changed",
		"step a always soon":                 "invalid duration",
		"step a always 1s":                   "no command",
		"step a always 1s\nrun":              "needs a value",
		"step a always 1s tool":              "tool is unknown",
		"step a always 1s\nstep a always 1s": "exists already",
		"step a changed 1s\nrun true":        "paths",
		"budget 1m":                          "not allowed",
		"step a always, 1s":                  "is unknown",
	} {
		testkit.Must(t, os.WriteFile(".ci/steps", []byte(table), 0o644))
		if err := run(io.Discard, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", table, err, want)
		}
	}
}
