package layering

import (
	"go/ast"
	"go/types"
	"strconv"
	"strings"
	"testing"

	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// mayNameOldFormats lists the packages and files that may name a format up to topology.FormatOldest by its number, each
// with the reason. All other code runs only on a converted store.
func mayNameOldFormats() map[string]string {
	return map[string]string{
		"storage/topology/format.go": "defines them",
		"cluster/upgrade":            "converts old stores, and reads what their recoveries have left",
		"cluster/meta/rangestate":    "replays old logs, which must give the same state as before",
		"cluster/meta/sysstate":      "replays old logs, which must give the same state as before",
	}
}

func TestOnlyTheConversionAndTheStateMachinesNameOldFormats(t *testing.T) {
	tier.CI(t)
	allowed, used := mayNameOldFormats(), map[string]bool{}
	for _, f := range sources(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if !namesOldFormat(n) {
				return true
			}
			pkg, file := f.pkg.rel(), f.pkg.rel()+"/"+f.name
			used[pkg], used[file] = true, true
			if allowed[pkg] == "" && allowed[file] == "" {
				t.Errorf("%s names an old format, but every store has at least format %d here: see package upgrade",
					f.pos(n), topology.FormatOldest)
			}
			return false
		})
	}
	for place := range allowed {
		if !used[place] {
			t.Errorf("%s names no old format: remove it from mayNameOldFormats", place)
		}
	}
}

// namesOldFormat reports whether n is the constant of such a format, or compares the store's format with such a number.
func namesOldFormat(n ast.Node) bool {
	isOld := func(text string) bool {
		number, err := strconv.Atoi(text)
		return err == nil && number > 0 && number <= int(topology.FormatOldest)
	}
	switch n := n.(type) {
	case *ast.Ident:
		number, isFormat := strings.CutPrefix(n.Name, "Format")
		return isFormat && isOld(number)
	case *ast.BinaryExpr:
		if literal, ok := n.Y.(*ast.BasicLit); !ok || !isOld(literal.Value) {
			return false
		}
		left := types.ExprString(n.X)
		for _, suffix := range []string{"CommandVersion()", "StoreFormat", "StoreFormat()", "Topology().Format", "Format.Store"} {
			if strings.HasSuffix(left, suffix) {
				return true
			}
		}
		return left == "t.Format"
	}
	return false
}
