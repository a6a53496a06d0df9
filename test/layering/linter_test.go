package layering

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestLinterRejectsNewMixedConditions runs the linter of .ci/steps with the project's configuration on a small repository.
func TestLinterRejectsNewMixedConditions(t *testing.T) {
	tier.Integration(t)
	cases := []struct {
		condition string
		rejected  bool
	}{
		{"a || b && c", true},
		{"a && b || c", true},
		{"a || b && c || d", true},
		{"a && (b || c && d)", true},
		{"a ||\n\t\tb && c", true},
		{"a || (b && c)", false},
		{"(a && b) || c", false},
		{"(a || b) && c", false},
		{"a || !(b && c)", false},
		{"a || Old(b && c, b, c, d)", false},
		{"a && b && c", false},
		{"a || b || c", false},
	}
	dir := t.TempDir()
	write := func(name, content string) {
		path := filepath.Join(dir, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testkit.Must(t, os.WriteFile(path, []byte(content), 0o644))
	}
	read := func(name string) string {
		content, err := os.ReadFile(testkit.RepoPath(name))
		testkit.Must(t, err)
		return string(content)
	}
	git := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), "git", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
	}
	const source = "package sample\n\nfunc %s(a, b, c, d bool) bool {\n\treturn %s\n}\n"

	for _, name := range []string{"go.mod", "go.sum", ".golangci.yml", "test/layering/ruleguard.go"} {
		write(name, read(name))
	}
	write("sample/old.go", fmt.Sprintf(source, "Old", "a || b && c"))
	git("init")
	git("add", ".")
	git("-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false", "commit", "-m", "baseline")
	for i, c := range cases {
		write(fmt.Sprintf("sample/new%d.go", i), fmt.Sprintf(source, fmt.Sprint("New", i), c.condition))
	}

	linter := regexp.MustCompile(`\S+/golangci-lint@\S+`).FindString(read(".ci/steps"))
	if linter == "" {
		t.Fatal(".ci/steps does not name a version of golangci-lint")
	}
	cmd := exec.CommandContext(t.Context(), "go", "run", linter, "run", "--new-from-rev=HEAD", "--allow-parallel-runners", "./sample")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOLANGCI_LINT_CACHE="+t.TempDir()) // cached results would hide a change of the rule
	out, err := cmd.CombinedOutput()
	if _, failed := errors.AsType[*exec.ExitError](err); !failed {
		t.Fatalf("got %v, want the linter to fail:\n%s", err, out)
	}

	if strings.Contains(string(out), "old.go") {
		t.Error("the linter reports a condition that is older than its baseline")
	}
	for i, c := range cases {
		finding := regexp.MustCompile(fmt.Sprintf(`new%d\.go:.*mixes && and \|\|`, i))
		if got := finding.Match(out); got != c.rejected {
			t.Errorf("%q: rejected is %v, want %v", c.condition, got, c.rejected)
		}
	}
	if t.Failed() {
		t.Logf("output of the linter:\n%s", out)
	}
}
