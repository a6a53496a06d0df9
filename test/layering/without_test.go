package layering

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestRemovalsFitTheCode checks the scripts that remove rules from the code, which take too long for CI: each text that
// they replace and each test that they run still exists. docs/internals/design-rules.md names the tests of the safeguards.
func TestRemovalsFitTheCode(t *testing.T) {
	tier.CI(t)
	index := testIndex{}
	base := testkit.RepoPath()
	check := func(script string) string {
		out, err := exec.CommandContext(t.Context(), "bash", filepath.Join(base, script), "--check").CombinedOutput()
		if err != nil || !strings.Contains(string(out), "found ") {
			t.Errorf("%s --check: %v\n%s", script, err, regexp.MustCompile(`(?m)^found .*\n`).ReplaceAll(out, nil))
		}
		return string(out)
	}
	check("test/scripts/site-rules.sh")
	check("test/scripts/model-coverage.sh") // it also names lines of the code
	found := check("test/scripts/safeguards.sh")

	doc, err := os.ReadFile(filepath.Join(base, "docs", "internals", "design-rules.md"))
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for _, row := range regexp.MustCompile(`(?m)^\| (S\d+) \| .* \| ([^|]+) \|$`).FindAllStringSubmatch(string(doc), -1) {
		rows[row[1]] = row[2]
		checkTests(t, index, row[1], row[2])
		if !strings.Contains(found, " "+row[1]+" ") {
			t.Errorf("test/scripts/safeguards.sh removes nothing of %s", row[1])
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^found +(S\d+) .* (Test\w+)$`).FindAllStringSubmatch(found, -1) {
		if !strings.Contains(rows[m[1]], m[2]) {
			t.Errorf("docs/internals/design-rules.md does not name %s for %s", m[2], m[1])
		}
	}
}
