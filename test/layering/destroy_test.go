package layering

import (
	"go/ast"
	"testing"
)

// destroys names the calls that take away or overwrite what may be the only copy of something: files, rows, replicas,
// shards. A method is found by its name and number of arguments.
func destroys(call *ast.CallExpr) string {
	name, args := "", len(call.Args)
	switch fun := call.Fun.(type) {
	case *ast.SelectorExpr:
		name = fun.Sel.Name
		if x, ok := fun.X.(*ast.Ident); ok && (x.Name == "maps" || x.Name == "slices") {
			return ""
		}
	case *ast.Ident:
		name = fun.Name
	}
	switch name {
	case "RemoveAll", "DeleteRange", "PunchHole", "DestroyReplica", "RemoveServer", "SingleDelete", "DeleteSized", "Excise",
		"ReplaceFile", "ReplacePrivateFile", "ReplaceSeen", "ReplaceVia":
		return name
	case "Remove", "del": // of a file system, and of rows: other things have a Remove with a context before
		if args == 1 {
			return name
		}
	case "Free": // aside.Free
		if args == 3 {
			return name
		}
	case "Rename", "Delete":
		if args == 2 {
			return name
		}
	}
	return ""
}

// TestProofs holds the code and destroyers together: each function that destroys something is in the list, and each
// test that the list names exists.
func TestProofs(t *testing.T) {
	index := testIndex{}
	listed, used := destroyers(), map[string]bool{}
	for _, f := range sources(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Body == nil {
				continue
			}
			pkg := f.pkg.rel()
			ast.Inspect(fn.Body, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				what := destroys(call)
				if what == "" {
					return true
				}
				for _, at := range []string{pkg + "." + fn.Name.Name, pkg + ".*"} {
					if _, ok := listed[at]; ok {
						used[at] = true
						return true
					}
				}
				t.Errorf("%s: %s calls %s, which may destroy the only copy of something: check there that it may, and enter %s.%s in test/layering/destroy.go with the proof and a test", f.pos(call), fn.Name.Name, what, pkg, fn.Name.Name)
				return true
			})
		}
	}
	for at, p := range listed {
		if !used[at] {
			t.Errorf("%s destroys nothing any more, and needs no entry in test/layering/destroy.go", at)
		}
		if p.destroys == "" || p.because == "" {
			t.Errorf("%s: the entry in test/layering/destroy.go does not say what is destroyed, and why it may be", at)
		}
		if p.test != "" {
			checkTests(t, index, at, p.test)
		}
	}
}

// TestMetadataIsSetAside: recovery code must not delete a store, however sure it is. So only the listed functions may
// remove whole directories, and none of them removes metadata that was ever in use. Renames are limited by TestOnce.
func TestMetadataIsSetAside(t *testing.T) {
	allowed := map[string]string{
		"storage/drive.openIndex":                    "the index of a drive's shards",
		"server/recovery/verify.close":               "the files of a running check",
		"server/recovery/verify.Cleanup":             "the files of a check that has crashed",
		"cluster/raft/multiraft.copyAside":           "an incomplete copy of stores that are still in place",
		"cmd/cairn/cli.drill":                        "the temporary directory of a drill",
		"server/recovery/offsite/restore.removeFrom": "the store of an unfinished restore, which has never served",
		"cluster/controller.clear":                   "the stores that a restore was building",
		"cluster/controller.RemoveStandIn":           "copies in memory of files that the drives have",
		"cluster/controller.swapDrive":               "the empty directory in which a restore has built its stores",
	}
	listed := destroyers()
	for _, f := range sources(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Body == nil {
				continue
			}
			at := f.pkg.rel() + "." + fn.Name.Name
			if why := listed[at].because; allowed[at] != "" || why == fileSystem {
				continue
			}
			ast.Inspect(fn.Body, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok && destroys(call) == "RemoveAll" {
					t.Errorf("%s: %s removes a whole directory: if it may contain metadata, call aside.Move instead", f.pos(call), at)
				}
				return true
			})
		}
	}
}
