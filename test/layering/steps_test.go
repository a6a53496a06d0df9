package layering

import (
	"go/build/constraint"
	"io/fs"
	"os"
	"os/exec"
	"path"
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
	text, err := os.ReadFile(testkit.RepoPath(".ci", "steps"))
	if err != nil {
		return nil, err
	}
	const script = "test/scripts/design-rules.sh"
	rules, err := exec.Command("bash", testkit.RepoPath(script), "--print").Output()
	if err != nil {
		return nil, err
	}
	table, err := steps.Parse(strings.ReplaceAll(string(text), script, strings.TrimSpace(string(rules))))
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
	if test.constraint != "" {
		tags := append([]string{"linux", "unix", "amd64"}, c.Tags...)
		expression, err := constraint.Parse("//go:build " + test.constraint)
		if err != nil || !expression.Eval(func(tag string) bool { return slices.Contains(tags, tag) }) {
			return false
		}
	}
	return c.Tier == "release" || !test.calls("tier.Release") && (c.Tier == "integration" || !test.calls("tier.Integration"))
}

// outsideCI returns the reason why .ci/run may not run the test, or "".
func (s testSource) outsideCI(t *testing.T, dir string) string {
	t.Helper()
	commands, err := stepCommands()
	testkit.Must(t, err)
	switch {
	case !slices.ContainsFunc(commands, func(c stepCommand) bool { return c.step.Gate == steps.Always && c.selects(dir, s) }):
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
			found := false
			for i, c := range commands {
				// A manual step counts only for tests that it names, so that none leaves the release check by accident.
				if c.selects(dir, test) {
					used[i], found = true, found || c.step.Gate != steps.Manual || c.Run != ""
				}
			}
			if !found {
				t.Errorf("no step runs %s %s: add it to .ci/steps", dir, name)
			}
		}
		return nil
	}))
	for i, c := range commands {
		if !used[i] {
			t.Errorf("step %s selects no test with %+v: correct .ci/steps", c.step.Name, c.GoTest)
		}
		for _, name := range c.step.Paths {
			if _, err := os.Stat(testkit.RepoPath(name)); err != nil {
				t.Errorf("step %s depends on %s, which does not exist: correct .ci/steps", c.step.Name, name)
			}
		}
	}
}

// An interrupted release check repeats a whole step, so long steps must remain the exception.
func TestOnlyOneStepRunsTheSoakAndOnlyItIsLong(t *testing.T) {
	const soak, dir, name = "cluster-soak", "test/e2e", "TestSoakLosesNothingAndLeaksNothing"
	text, err := os.ReadFile(testkit.RepoPath(".ci", "steps"))
	testkit.Must(t, err)
	table, err := steps.Parse(string(text))
	testkit.Must(t, err)
	for _, step := range table.ForRelease() {
		if step.Reason != "" && step.Name != soak {
			t.Errorf("step %s has a reason to be long, want that only for %s: split it", step.Name, soak)
		}
	}
	test, ok := testIndex{}.in(t, dir)[name]
	if !ok {
		t.Fatalf("%s has no %s", dir, name)
	}
	commands, err := stepCommands()
	testkit.Must(t, err)
	for _, c := range commands {
		if got, want := c.selects(dir, test), c.step.Name == soak; got != want {
			t.Errorf("step %s selects %s: got %t, want %t", c.step.Name, name, got, want)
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
		{"test/integration/crash", "TestPowerCutsUnencrypted", false},
		{"test/integration/splits", "TestSeeds", false},
		{"test/e2e", "TestBoto3", false},
		{"test/integration/crash", "TestPowerCuts", true},     // by its tier
		{"test/e2e", "TestTorture", true},                     // by its tier
		{"test/e2e", "TestRollingUpgrade", true},              // by -skip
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
