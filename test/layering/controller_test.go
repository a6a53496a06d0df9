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

// controllerPart is a type of cluster/controller, with the number of methods that it may declare.
type controllerPart struct {
	name       string
	methodsMax int
}

// controllerParts are in the order of the package's documentation.
var controllerParts = []controllerPart{
	{"env", 5}, {"clusterView", 35}, {"lease", 20},
	{"speedMonitor", 10}, {"prover", 10}, {"suspension", 10}, {"localDrives", 62}, {"restManager", 15}, {"slotWatcher", 20}, {"hardwareReporter", 5}, {"reconciler", 15},
	{"linkWatcher", 10}, {"excluder", 10},
	{"histories", 10}, {"quarantine", 20}, {"sessions", 45}, {"witnesses", 10},
	{"placer", 40}, {"replicaManager", 30}, {"membership", 20},
	{"Controller", 20},
}

func TestControllerPartsStaySmallAndLayered(t *testing.T) {
	rank := func(name string) int {
		return slices.IndexFunc(controllerParts, func(p controllerPart) bool { return p.name == name })
	}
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
	for _, p := range controllerParts {
		if n := methods[p.name]; n == 0 || n > p.methodsMax {
			t.Errorf("controller.%s has %d methods, want 1 to %d: give a new job a type of its own", p.name, n, p.methodsMax)
		}
	}
}
