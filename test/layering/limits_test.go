package layering

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// TestErrorsNameTheirLimit finds errors of the APIs that say that something is too large, but not what would fit.
func TestErrorsNameTheirLimit(t *testing.T) {
	code := regexp.MustCompile(`^s3err\.(New|Explain)\(s3err\.\w*(TooLarge|TooLong|TooMany|Exceeded)\w*, "`)
	complaint := regexp.MustCompile(`(?i)too (long|large|big|deep|many)|exceed`)
	number := regexp.MustCompile(`(?i)\b\d|%d|itoa\(|WithLimit|errs\.Busy`) // limits of capacity change with the load
	for _, f := range sources(t) {
		if !strings.HasPrefix(f.pkg.rel(), "s3api") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				text := types.ExprString(n)
				if code.MatchString(text) {
					t.Errorf("%s: the message of this code names no limit: use s3err.Exceeded", f.pos(n))
				}
				return !number.MatchString(text)
			case *ast.BinaryExpr:
				return !number.MatchString(types.ExprString(n))
			case *ast.BasicLit:
				if f.pkg.rel() != "s3api/wire/s3err" && strings.Contains(n.Value, " ") && complaint.MatchString(n.Value) &&
					!number.MatchString(n.Value) {
					t.Errorf("%s: %s names no limit: add the number", f.pos(n), n.Value)
				}
			}
			return true
		})
	}
}
