package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// testSource is a test function with the other functions of its directory.
type testSource struct {
	file       string
	constraint string // of its file, without "//go:build "
	decl       *ast.FuncDecl
	helpers    map[string]*ast.FuncDecl
}

// testIndex contains the tests of the directories that were parsed so far.
type testIndex map[string]map[string]testSource

// in returns the tests of a directory of the module by name, whatever their build tags.
func (x testIndex) in(t *testing.T, dir string) map[string]testSource {
	t.Helper()
	if tests, ok := x[dir]; ok {
		return tests
	}
	files, err := filepath.Glob(testkit.RepoPath(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	tests, helpers := map[string]testSource{}, map[string]*ast.FuncDecl{}
	for _, file := range files {
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		constraint := ""
		for _, group := range f.Comments {
			if text, ok := strings.CutPrefix(group.List[0].Text, "//go:build "); ok && group.Pos() < f.Package {
				constraint = text
			}
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil {
				helpers[fn.Name.Name] = fn
				if strings.HasPrefix(fn.Name.Name, "Test") && fn.Name.Name != "TestMain" {
					tests[fn.Name.Name] = testSource{file, constraint, fn, helpers}
				}
			}
		}
	}
	x[dir] = tests
	return tests
}

// calls reports whether the test calls one of these functions, directly or through functions of its directory.
func (s testSource) calls(names ...string) (found bool) {
	seen := map[*ast.FuncDecl]bool{}
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			name := types.ExprString(call.Fun)
			found = found || slices.Contains(names, name)
			if fn := s.helpers[name]; fn != nil && !seen[fn] {
				seen[fn] = true
				ast.Inspect(fn, visit)
			}
		}
		return !found
	}
	ast.Inspect(s.decl, visit)
	return found
}

// runsIn reports whether the test runs with this value of CAIRN_TIER.
func (s testSource) runsIn(tier string) bool {
	included := slices.Index([]string{"ci", "integration", "release"}, tier) + 1
	return !s.calls([]string{"tier.CI", "tier.Integration", "tier.Release"}[included:]...)
}

// TestDocumentedTestsRun checks that a go test command in the documentation sets CAIRN_TIER if it names a test that
// would otherwise be skipped.
func TestDocumentedTestsRun(t *testing.T) {
	index := testIndex{}
	pages := append(testkit.ManualPages(t), "test/bench/README.md")
	commands := regexp.MustCompile(`(?:CAIRN_TIER=(\w+) (?:\w+=\S+ )*)?go test [^\n\x60]*-run '?([^' ]+)'? [^\n\x60]*?\./([\w/]+)`)
	found := 0
	for _, page := range pages {
		for _, m := range commands.FindAllStringSubmatch(testkit.ReadPage(t, page), -1) {
			found++
			tier, named := m[1], regexp.MustCompile(m[2])
			for name, test := range index.in(t, m[3]) {
				if named.MatchString(name) && strings.HasPrefix(test.constraint, "integration") && !strings.Contains(m[0], "-tags integration") {
					t.Errorf("docs/%s: %s does not compile %s: add -tags integration", filepath.Base(page), m[0], name)
				}
				if named.MatchString(name) && !test.runsIn(tier) {
					t.Errorf("docs/%s: %s skips %s: set CAIRN_TIER", filepath.Base(page), m[0], name)
				}
			}
		}
	}
	if found < 10 {
		t.Errorf("only %d commands were found: the pattern does not fit the pages", found)
	}
}
