package layering

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestDesignRules holds the comments that cite a design rule and the list of them in docs/internals/design-rules.md together:
// each rule that is cited is in the list, and each test that the list names exists and runs in CI.
func TestDesignRules(t *testing.T) {
	index := testIndex{}
	base := testkit.RepoPath()
	doc, err := os.ReadFile(filepath.Join(base, "docs", "internals", "design-rules.md"))
	if err != nil {
		t.Fatal(err)
	}
	list, _, _ := strings.Cut(string(doc), "\n## ")
	rules := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \| .* \| ([^|]+) \|$`).FindAllStringSubmatch(list, -1) {
		rules[row[1]] = true
		checkTests(t, index, row[1], row[2])
	}
	cited := regexp.MustCompile(`design rules? (\d+)(?:(?:,| and) (\d+))?`)
	seen := 0
	for _, f := range sources(t) {
		for _, group := range f.ast.Comments {
			for _, m := range cited.FindAllStringSubmatch(strings.ReplaceAll(group.Text(), "\n", " "), -1) {
				seen++
				for _, n := range m[1:] {
					if n != "" && !rules[n] {
						t.Errorf("%s cites design rule %s, which docs/internals/design-rules.md does not have", f.pos(group), n)
					}
				}
			}
		}
	}
	if seen < 10 {
		t.Errorf("only %d comments cite a design rule: the pattern does not fit them any more", seen)
	}
}

// checkTests checks that CI runs the tests that are named as in "folder TestOne, TestTwo, other/folder TestThree".
func checkTests(t *testing.T, index testIndex, rule, named string) {
	t.Helper()
	dir, found := "", 0
	for _, word := range strings.FieldsFunc(named, func(r rune) bool { return r == ' ' || r == ',' }) {
		if !strings.HasPrefix(word, "Test") {
			dir = word
			continue
		}
		found++
		if test, ok := index.in(t, dir)[word]; !ok {
			t.Errorf("design rule %s names %s %s, which does not exist", rule, dir, word)
		} else if why := test.outsideCI(t, dir); why != "" {
			t.Errorf("design rule %s names %s %s, which CI must run, but %s", rule, dir, word, why)
		}
	}
	if found == 0 {
		t.Errorf("design rule %s names no test", rule)
	}
}
