package layering

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// TestTestsReserveTheirPorts finds tests that listen on port 0 only to learn a free port. Once they close the listener,
// a test of another package can get that port.
func TestTestsReserveTheirPorts(t *testing.T) {
	for _, f := range testFiles(t) {
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			ast.Inspect(fn, func(n ast.Node) bool {
				if name := listenerOnAnyPort(n); name != "" && closesUnused(fn, name) {
					t.Errorf("%s.%s closes the listener %s and keeps its address, want ports.Reserve", f.Name, fn.Name, name)
				}
				return true
			})
		}
	}
}

// listenerOnAnyPort returns the variable to which n assigns a listener on port 0, or "".
func listenerOnAnyPort(n ast.Node) string {
	assign, ok := n.(*ast.AssignStmt)
	if !ok {
		return ""
	}
	if call := types.ExprString(assign.Rhs[0]); !strings.HasPrefix(call, "net.Listen(") || !strings.HasSuffix(call, `:0")`) {
		return ""
	}
	return types.ExprString(assign.Lhs[0])
}

// closesUnused reports whether fn closes a listener before its own end, and uses nothing but its address.
func closesUnused(fn *ast.FuncDecl, listener string) bool {
	var closed, used bool
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.DeferStmt:
			return false
		case *ast.CallExpr:
			callee := types.ExprString(n.Fun)
			closed = closed || callee == listener+".Close"
			used = used || callee == listener+".Accept" || slices.ContainsFunc(n.Args, func(e ast.Expr) bool { return types.ExprString(e) == listener })
			return !strings.HasSuffix(callee, ".Cleanup")
		}
		return true
	})
	return closed && !used
}
