package layering

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestRefusalsKeepTheirTexts: a state machine keeps the outcome of a command, with the text of a refusal, as part of
// the replicated state. If a release changes a text, the replicas of two versions differ during an upgrade. So
// testdata/refusals.txt only grows. To say more, add it where the error leaves the state machine.
func TestRefusalsKeepTheirTexts(t *testing.T) {
	file, err := os.ReadFile(filepath.Join("testdata", "refusals.txt"))
	if err != nil {
		t.Fatal(err)
	}
	known, found := strings.Split(strings.TrimSpace(string(file)), "\n"), map[string]bool{}
	refusal := regexp.MustCompile(`refuse\(\s*errs\.\w+,\s*("(?:[^"\\]|\\.)*")`)
	lineBreak := regexp.MustCompile(`"\s*\+\n\s*"`) // inside a text
	for _, dir := range []string{"sysstate", "rangestate"} {
		sources, err := filepath.Glob(testkit.RepoPath("cluster/meta", dir, "*.go"))
		if err != nil || len(sources) == 0 {
			t.Fatalf("want Go files in cluster/meta/%s, found none (%v)", dir, err)
		}
		for _, name := range sources {
			source, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			for _, m := range refusal.FindAllStringSubmatch(lineBreak.ReplaceAllString(string(source), ""), -1) {
				found[dir+" "+m[1]] = true
			}
		}
	}
	for _, text := range known {
		if !found[text] {
			t.Errorf("%s is missing or was changed: restore it", text)
		}
		delete(found, text)
	}
	for text := range found {
		t.Errorf("%s is new: add it to testdata/refusals.txt", text)
	}
	if !slices.IsSorted(known) {
		t.Error("testdata/refusals.txt is not sorted")
	}
}
