package layering

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"testing"

	"cairn/test/testkit/tier"
)

// holdsKey reports whether a value of a type contains the bytes of a key itself, and not only their address.
func holdsKey(t types.Type) bool {
	switch types.Unalias(t).String() {
	case module + "/storage/codec/seal.Key",
		module + "/s3api/kms.secret",
		module + "/s3api/objects.CustomerKey",
		module + "/storage/chunkio/crypt.Key",
		module + "/storage/chunkio/crypt.RecoveryKey",
		module + "/storage/codec/widegcm.schedule":
		return true
	}
	switch u := t.Underlying().(type) {
	case *types.Array:
		return holdsKey(u.Elem())
	case *types.Struct:
		for f := range u.Fields() {
			if holdsKey(f.Type()) {
				return true
			}
		}
	}
	return false
}

// oneCall reports whether a body is a single call without further calls in its arguments, which the compiler inlines.
func oneCall(body *ast.BlockStmt) bool {
	calls := 0
	ast.Inspect(body, func(n ast.Node) bool {
		if _, ok := n.(*ast.CallExpr); ok {
			calls++
		}
		return true
	})
	return len(body.List) == 1 && calls == 1
}

// TestKeysArePassedByAddress keeps keys out of stack traces, which print the arguments of calls that are not inlined.
func TestKeysArePassedByAddress(t *testing.T) {
	tier.Integration(t)
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	c := &checker{set: token.NewFileSet(), parsed: map[string]*ast.File{}}
	for pkg, files := range c.check(t, "linux/amd64", info) {
		check := func(body *ast.BlockStmt, list *ast.FieldList) {
			if body == nil || list == nil || oneCall(body) {
				return
			}
			for _, f := range list.List {
				if typ := info.TypeOf(f.Type); typ != nil && holdsKey(typ) {
					p := c.set.Position(f.Pos())
					t.Errorf("%s/%s:%d: a stack trace would print a part of the key in %s: pass its address", pkg, filepath.Base(p.Filename), p.Line, typ)
				}
			}
		}
		for _, f := range files {
			ast.Inspect(f, func(n ast.Node) bool {
				switch fn := n.(type) {
				case *ast.FuncDecl:
					check(fn.Body, fn.Recv)
					check(fn.Body, fn.Type.Params)
				case *ast.FuncLit:
					check(fn.Body, fn.Type.Params)
				}
				return true
			})
		}
	}
}
