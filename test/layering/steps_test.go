package layering

import (
	"go/build/constraint"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"cairn/test/steps"
	"cairn/test/testkit"
)

// stepCommand is a go test command of .ci/steps.
type stepCommand struct {
	steps.GoTest
	step      steps.Step
	run, skip *regexp.Regexp // for the names of top-level tests
}

var stepCommands = sync.OnceValues(func() (all []stepCommand, err error) {
	table, err := steps.Load(testkit.RepoPath())
	if err != nil {
		return nil, err
	}
	for _, step := range table.Steps {
		for _, command := range step.Commands {
			if g, ok := steps.ParseGoTest(command); ok {
				run, _, _ := strings.Cut(g.Run, "/")
				all = append(all, stepCommand{g, step, regexp.MustCompile(run), regexp.MustCompile(g.Skip)})
			}
		}
	}
	return all, nil
})

// selects reports whether the command runs the test on Linux.
func (c stepCommand) selects(dir string, test testSource) bool {
	name := test.decl.Name.Name
	inPackaging := func(dir string) bool { return strings.HasPrefix(dir, "packaging") } // ./... omits this module
	if !c.Covers(dir) || inPackaging(dir) != inPackaging(c.Packages[0]) || !c.run.MatchString(name) || c.Skip != "" && c.skip.MatchString(name) {
		return false
	}
	if !c.Includes(test.file) {
		return false
	}
	if test.constraint != "" {
		tags := append([]string{"linux", "unix", "amd64"}, c.Tags...)
		expression, err := constraint.Parse("//go:build " + test.constraint)
		if err != nil || !expression.Eval(func(tag string) bool { return slices.Contains(tags, tag) }) {
			return false
		}
	}
	return test.runsIn(c.Tier)
}

// outsideCI returns the reason why .ci/run may not run the test, or "".
func (s testSource) outsideCI(t *testing.T, dir string) string {
	t.Helper()
	commands, err := stepCommands()
	testkit.Must(t, err)
	switch {
	case !slices.ContainsFunc(commands, func(c stepCommand) bool { return c.step.HasGate(steps.Always) && c.selects(dir, s) }):
		return "no step with the gate always selects it"
	case s.calls("t.Skip", "t.Skipf", "t.SkipNow"):
		return "it can skip itself"
	}
	return ""
}

func TestEveryTestHasAStepAndEveryStepHasTests(t *testing.T) {
	commands, err := stepCommands()
	testkit.Must(t, err)
	used := make([]bool, len(commands))
	testkit.Must(t, fs.WalkDir(os.DirFS(testkit.RepoPath()), ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if dir == ".git" || dir == "bin" || dir == "data" || path.Base(dir) == "testdata" {
			return fs.SkipDir
		}
		for name, test := range (testIndex{}).in(t, dir) {
			var found, released, always bool
			for i, c := range commands {
				// A manual step counts only for tests that it names, so that none stops running by accident.
				if c.selects(dir, test) {
					used[i], found = true, found || !c.step.HasGate(steps.Manual) || c.Run != ""
					released = released || c.step.HasGate(steps.Release)
					always = always || c.step.HasGate(steps.Always)
				}
			}
			needsOnlyGo := test.constraint == "" || strings.HasPrefix(test.constraint+" ||", "integration ||")
			isRoutine := (needsOnlyGo || test.constraint == "e2e") && test.runsIn("integration")
			switch {
			case !found:
				t.Errorf("no step runs %s %s: add it to .ci/steps or .ci/searches", dir, name)
			case !always && isRoutine && !strings.HasPrefix(dir, "packaging"):
				t.Errorf("CI does not run %s %s for every change: add its package or suite to a step of .ci/steps", dir, name)
			case !released && isRoutine:
				t.Errorf("the release check does not run %s %s: add its package to a step of .ci/steps", dir, name)
			}
		}
		return nil
	}))
	for i, c := range commands {
		if !used[i] {
			t.Errorf("step %s selects no test with %+v: correct .ci/steps", c.step.Name, c.GoTest)
		}
	}
}

func TestPathsOfStepsExist(t *testing.T) {
	table, err := steps.Load(testkit.RepoPath())
	testkit.Must(t, err)
	for _, step := range table.Steps {
		for _, pattern := range step.Paths {
			if found, err := filepath.Glob(testkit.RepoPath(pattern)); err != nil || len(found) == 0 {
				t.Errorf("step %s covers %s, which does not exist: correct its paths", step.Name, pattern)
			}
		}
	}
}

// Every suite imports the whole store, so only the paths can tell the check of a change which ones to run.
func TestEveryFileOfTheProductSelectsASuite(t *testing.T) {
	commands, err := stepCommands()
	testkit.Must(t, err)
	for _, f := range sources(t) {
		name := path.Join(f.pkg.rel(), f.name)
		if !slices.ContainsFunc(commands, func(c stepCommand) bool { return len(c.Suites) > 0 && c.step.Covers(name) }) {
			t.Errorf("no suite covers %s: add it to the paths of a step integration/NAME in .ci/steps", name)
		}
	}
}

// TestDesignRules and TestRemovalsFitTheCode rely on this.
func TestEveryWayToLeaveCIIsRecognized(t *testing.T) {
	index := testIndex{}
	for _, c := range []struct {
		dir, test string
		outside   bool
	}{
		{"test/integration", "TestPowerCuts", false},
		{"test/e2e", "TestBoto3", false},
		{"test/e2e", "TestRollingUpgrade", false},
		{"test/e2e", "TestTorture", true},                     // by its tier
		{"test/e2e", "TestTerraform", true},                   // by its build tag
		{"test/store", "TestManyUsers", true},                 // by its build tag
		{"server/core", "TestFailedSelfTestIsReported", true}, // by t.Skip
	} {
		test, ok := index.in(t, c.dir)[c.test]
		if !ok {
			t.Errorf("%s has no %s", c.dir, c.test)
		} else if why := test.outsideCI(t, c.dir); (why != "") != c.outside {
			t.Errorf("%s %s: outside CI is %t (%s), want %t", c.dir, c.test, !c.outside, why, c.outside)
		}
	}
}
