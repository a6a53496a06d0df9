package layering

import (
	"go/ast"
	"slices"
	"testing"

	"cairn/test/testkit/tier"
)

// TestDeferredResults finds deferred code that uses a named result which some return statement sets to nil: "return
// nil, err" runs first, and then the deferred call crashes on it.
func TestDeferredResults(t *testing.T) {
	tier.CI(t)
	for _, f := range sources(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch fn := n.(type) {
			case *ast.FuncDecl:
				checkDeferred(t, f, fn.Type, fn.Body)
			case *ast.FuncLit:
				checkDeferred(t, f, fn.Type, fn.Body)
			}
			return true
		})
	}
}

func checkDeferred(t *testing.T, f *file, typ *ast.FuncType, body *ast.BlockStmt) {
	if typ.Results == nil || body == nil {
		return
	}
	var results []string
	for _, field := range typ.Results.List {
		for _, name := range field.Names {
			results = append(results, name.Name)
		}
	}
	var cleared []string
	var deferred []*ast.DeferStmt
	ast.Inspect(body, func(n ast.Node) bool {
		switch s := n.(type) {
		case *ast.FuncLit:
			return false // has results of its own
		case *ast.DeferStmt:
			deferred = append(deferred, s)
			return false
		case *ast.ReturnStmt:
			for i, e := range s.Results {
				if id, ok := e.(*ast.Ident); ok && id.Name == "nil" && len(s.Results) == len(results) {
					cleared = append(cleared, results[i])
				}
			}
		}
		return true
	})
	for _, d := range deferred {
		ast.Inspect(d, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if id, ok := s.X.(*ast.Ident); ok && id.Name != "err" && slices.Contains(cleared, id.Name) {
					t.Errorf("%s: %s is nil here after a 'return nil, ...': keep it in a variable that is no result", f.pos(s), id.Name)
				}
			}
			return true
		})
	}
}
