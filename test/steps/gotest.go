package steps

import (
	"path"
	"slices"
	"strings"
)

// GoTest is a command that runs go test, as far as it decides which tests run.
type GoTest struct {
	Tier      string
	Tags      []string
	Run, Skip string
	Packages  []string // patterns, relative to the root of the repository
	Suites    []string // if it is not empty, only the tests of these suites run
}

// A suite consists of the files in suiteDir whose names begin with its name and an underscore.
const (
	suiteDir    = "test/integration"
	suiteScript = "test/scripts/suites.sh"
)

// ParseGoTest reads a command of the table. It reports false if the command runs neither go test nor suites.
func ParseGoTest(command string) (GoTest, bool) {
	g := GoTest{Tier: "release"}
	if _, value, found := strings.Cut(command, "CAIRN_TIER="); found {
		g.Tier, _, _ = strings.Cut(value, " ")
	}
	if _, names, found := strings.Cut(command, suiteScript+" "); found {
		g.Tags = []string{"integration"}
		g.Packages = []string{suiteDir}
		g.Suites = strings.Fields(names)
		return g, true
	}
	_, after, ok := strings.Cut(command, "go test ")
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

// Includes reports whether the command runs tests of a file in a directory that it covers.
func (g GoTest) Includes(file string) bool {
	suite, _, _ := strings.Cut(path.Base(file), "_")
	return len(g.Suites) == 0 || slices.Contains(g.Suites, suite)
}

// suiteFiles returns patterns for the files of the command's suites, and for those that all suites share.
func (g GoTest) suiteFiles() []string {
	if len(g.Suites) == 0 {
		return nil
	}
	patterns := []string{suiteScript, suiteDir + "/shared_*"}
	for _, suite := range g.Suites {
		patterns = append(patterns, suiteDir+"/"+suite+"_*")
	}
	return patterns
}
