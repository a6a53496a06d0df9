package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

func TestControllerPartsAreLayered(t *testing.T) {
	parts := []string{ // in the order of the package's documentation
		"env", "clusterView", "lease",
		"speedMonitor", "generations", "prover", "localDrives", "restManager", "slotWatcher", "hardwareReporter", "reconciler",
		"linkWatcher", "excluder",
		"histories", "sessions", "witnesses",
		"placer", "replicaManager", "membership",
		"Controller",
	}
	rank := func(name string) int { return slices.Index(parts, name) }
	typeOf := func(f *ast.Field) string { return strings.TrimPrefix(types.ExprString(f.Type), "*") }
	checkUses := func(part string, declaration ast.Node) {
		ast.Inspect(declaration, func(n ast.Node) bool {
			if f, ok := n.(*ast.Field); ok && rank(part) >= 0 && rank(typeOf(f)) > rank(part) {
				t.Errorf("%s refers to %s, but may refer only to the parts before it: see cluster/controller/doc.go", part, typeOf(f))
			}
			return true
		})
	}
	paths, err := filepath.Glob(testkit.RepoPath("cluster", "controller", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	methods := map[string]int{}
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				checkUses(spec.Name.Name, spec)
			} else if fn, ok := n.(*ast.FuncDecl); ok && fn.Recv != nil {
				methods[typeOf(fn.Recv.List[0])]++
				checkUses(typeOf(fn.Recv.List[0]), fn)
			}
		}
	}
	for _, part := range parts {
		if methods[part] == 0 {
			t.Errorf("controller.%s has no methods: correct the list of parts", part)
		}
	}
}
