package steps

import (
	"path"
	"slices"
	"strings"
)

// GoTest is a command that runs go test, as far as it decides which tests run.
type GoTest struct {
	Tier      string
	Slow      []string // tests that run at least with the tier "integration"
	Tags      []string
	Run, Skip string
	Packages  []string // patterns, relative to the root of the repository
}

// ParseGoTest reads a command of the table. It reports false if the command does not run go test.
func ParseGoTest(command string) (GoTest, bool) {
	before, after, ok := strings.Cut(command, "go test ")
	g := GoTest{Tier: "release"}
	if _, value, found := strings.Cut(before, "CAIRN_TIER="); found {
		g.Tier, _, _ = strings.Cut(value, " ")
	}
	if _, value, found := strings.Cut(before, "CAIRN_TEST_SLOW="); found {
		names, _, _ := strings.Cut(value, " ")
		g.Slow = strings.Split(names, ",")
	}
	dir, previous := "", ""
	for word := range strings.FieldsSeq(strings.NewReplacer("'", "", "=", " ").Replace(after)) {
		switch {
		case previous == "-C":
			dir = word
		case previous == "-tags":
			g.Tags = strings.Split(word, ",")
		case previous == "-run":
			g.Run = word
		case previous == "-skip":
			g.Skip = word
		case strings.HasPrefix(word, "./"):
			g.Packages = append(g.Packages, path.Join(dir, word))
		}
		previous = word
	}
	return g, ok && len(g.Packages) > 0
}

// Covers reports whether one of the command's patterns matches the directory.
func (g GoTest) Covers(dir string) bool {
	return slices.ContainsFunc(g.Packages, func(pattern string) bool {
		return pattern == dir || path.Base(pattern) == "..." && within(dir, path.Dir(pattern))
	})
}
