package layering

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownDelays lists the functions that compute a delay without package retry, each with the reason.
func ownDelays() map[string]string {
	return map[string]string{
		"cluster/metaclient.retry":           "its loop proves whether a command may have been applied, and is read as a whole",
		"server/events/delivery.run":         "a polling interval, which also grows by half while a range is idle",
		"server/migration/importer.copyLoop": "a polling interval, whose limit depends on the last round",
	}
}

// TestSleepAndBackoffUsePackageRetry recognizes delays by their names, so it finds the usual forms only.
func TestSleepAndBackoffUsePackageRetry(t *testing.T) {
	unused := ownDelays()
	for _, f := range sources(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := f.pkg.rel() + "." + fn.Name.Name
			for n := range ast.Preorder(fn) {
				if !onlySleeps(n) && !doublesDelay(n) {
					continue
				}
				if delete(unused, name); ownDelays()[name] == "" {
					t.Errorf("%s: %s has its own sleep or backoff: use package storage/retry", f.pos(n), name)
				}
			}
		}
	}
	for name := range unused {
		t.Errorf("%s needs no exception: remove it from ownDelays", name)
	}
}

var (
	delayName  = regexp.MustCompile(`(?i)pause|delay|backoff|wait|retry|\brest\b|time\.\w*(second|minute)`)
	timerFired = regexp.MustCompile(`^<-(time\.After\(.*|(t|timer)\.C)$`)
)

// doublesDelay reports whether n shifts a delay, or assigns its double to it.
func doublesDelay(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return n.Op == token.SHL && delayName.MatchString(types.ExprString(n.X))
	case *ast.AssignStmt:
		for i, right := range n.Rhs {
			name, value := types.ExprString(n.Lhs[i]), types.ExprString(right)
			grows := n.Tok == token.MUL_ASSIGN || n.Tok == token.SHL_ASSIGN
			if (grows || strings.Contains(value, "2 * "+name) || strings.Contains(value, name+" * 2")) && delayName.MatchString(name) {
				return true
			}
		}
	}
	return false
}

// onlySleeps reports whether n is a select that waits only for a timer and a context.
func onlySleeps(n ast.Node) bool {
	s, ok := n.(*ast.SelectStmt)
	if !ok || len(s.Body.List) != 2 {
		return false
	}
	var cases []string
	for _, c := range s.Body.List {
		if receive, ok := c.(*ast.CommClause).Comm.(*ast.ExprStmt); ok {
			cases = append(cases, types.ExprString(receive.X))
		}
	}
	return slices.ContainsFunc(cases, timerFired.MatchString) &&
		slices.ContainsFunc(cases, func(c string) bool { return strings.HasSuffix(c, ".Done()") })
}
