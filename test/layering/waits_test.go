package layering

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// heldAcrossCalls lists the functions that may pass on a context while they hold a mutex, each with the reason.
func heldAcrossCalls() map[string]string {
	return map[string]string{
		"server/replication/s3dest.run": "a replicate.KeyLock is not a mutex: waiting for it ends with the context",
		"cluster/net/shardrpc.enter":    "ended only reads the context's error",
	}
}

// TestNoWaitingUnderMutex finds functions that hold a mutex until they return, and meanwhile pass their context to a
// call, which therefore may wait. Other callers would wait for the mutex beyond their deadlines, and would stop the
// clock of a simulation. A semaphore has neither problem.
func TestNoWaitingUnderMutex(t *testing.T) {
	excused := heldAcrossCalls()
	for _, f := range sources(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Body == nil || !slices.ContainsFunc(fn.Type.Params.List, isContext) {
				continue
			}
			unlock := slices.IndexFunc(fn.Body.List, defersUnlock)
			if unlock < 0 {
				continue
			}
			call := passesContext(fn.Body.List[unlock:])
			if name := f.pkg.rel() + "." + fn.Name.Name; call != nil && excused[name] != "" {
				delete(excused, name)
			} else if call != nil {
				t.Errorf("%s: %s holds a mutex while %s may wait: use a semaphore", f.pos(call), name, types.ExprString(call.Fun))
			}
		}
	}
	for name := range excused {
		t.Errorf("%s needs no exception: remove it from heldAcrossCalls", name)
	}
}

func isContext(f *ast.Field) bool { return types.ExprString(f.Type) == "context.Context" }

func defersUnlock(s ast.Stmt) bool {
	d, ok := s.(*ast.DeferStmt)
	return ok && strings.HasSuffix(types.ExprString(d.Call.Fun), "Unlock")
}

// passesContext returns a call in these statements that gets the context and runs on the same goroutine, or nil.
func passesContext(list []ast.Stmt) (found *ast.CallExpr) {
	ast.Inspect(&ast.BlockStmt{List: list}, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit, *ast.GoStmt:
			return false
		case *ast.CallExpr:
			if strings.Contains(types.ExprString(n.Fun), ".warner.warn") { // both forms only find their worker in the context
				break
			}
			if len(n.Args) > 0 && types.ExprString(n.Args[0]) == "ctx" && !strings.HasPrefix(called(n), "context.") {
				found = n
			}
		}
		return found == nil
	})
	return found
}
