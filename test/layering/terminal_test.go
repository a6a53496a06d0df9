package layering

import (
	"go/ast"
	"slices"
	"testing"
)

// TestCommandsEscapeWhatTheyPrint: commands print everything except literals through package terminal.
func TestCommandsEscapeWhatTheyPrint(t *testing.T) {
	variable := func(e ast.Expr) bool { _, literal := e.(*ast.BasicLit); return !literal }
	for _, f := range sources(t) {
		generator := f.name == "manual.go" || f.name == "completion.go" // their only input is the grammar of the commands
		if generator || !slices.Contains([]string{"cmd/cairn/cli", "cmd/cairn/cli/show", "cmd/cairn-minio/mc"}, f.pkg.rel()) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			switch what := called(call); what {
			case "fmt.Fprint", "fmt.Fprintf", "fmt.Fprintln", "io.WriteString", "json.NewEncoder":
				if what == "json.NewEncoder" || slices.ContainsFunc(call.Args[1:], variable) {
					t.Errorf("%s: %s does not escape control characters: use package storage/base/terminal", f.pos(call), what)
				}
			}
			return true
		})
	}
}
