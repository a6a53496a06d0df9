package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// once says which packages or files may call what there should be one way for, each with what for. Whoever else needs
// it calls these.
func once() map[string]map[string]string {
	return map[string]map[string]string{
		"cipher.NewGCM": {
			"storage/codec/widegcm":  "the reference of its self-test",
			"storage/codec/seal":     "all secrets that are kept",
			"cluster/net/rpc":        "lanes between nodes",
			"s3api/kms":              "what KMS answers to Encrypt, whose form AWS gives",
			"storage/chunkio/crypt":  "the data of objects",
			"s3api/minio/miniocrypt": "bodies of MinIO's admin API, in its format",

			"server/recovery/offsite/repository": "packs, whose ranges are read without the keys of their objects",
		},
		"Rename of a file": { // a file whose old or new content must outlive a power cut goes by vfsx.ReplaceFile
			"storage/drive/vfsx/replace.go":   "vfsx.ReplaceFile",
			"storage/drive/vfsx/rewrite.go":   "a file system",
			"storage/drive/vfsx/around.go":    "a file system",
			"storage/drive/vfsx/seen.go":      "vfsx.ReplaceSeen",
			"storage/drive/vfsx/encrypted.go": "a file system",
			"storage/drive/indexfs.go":        "a file system",
			"cluster/raft/raftlog/guard.go":   "a file system",
			"storage/drive/aside/aside.go":    "aside.Move, for all metadata that is no longer used",
			"cluster/controller/restore.go":   "puts restored stores in their place",
			"cmd/cairn-minio/mc/alias.go":     "a file that the user asked for, which can be made again",
			"cmd/cairn/cli/inventory.go":      "a file that the user asked for, which can be made again",
			"cmd/cairn/cli/salvage.go":        "a file that the user asked for, which can be made again",
		},
		"aside.Free": {"server/recovery/asidefree.go": "only an operator deletes what was set aside, after the replicas were verified"},
		"topology.TimeOf": {
			"cluster/raft/multiraft/sure.go": "the store's time: whatever deletes or expires takes a topology.Time, and no clock can make one",
		},
		"Credentials.Find": {"s3api/authenticate.go": "identify, for every kind of signature"},
		"cfg.Accounts":     {"s3api/authenticate.go": "identify, for every kind of signature"},
		"policy.Decide": {
			"server/migration/settings/publicpolicy.go": "only predicts which reads another store should allow",
			"cmd/cairn/apply/caller.go":                 "only predicts whether a new policy would stop the run",
			"s3api/objects/deniedby.go":                 "only finds a Deny for an admin route, and grants nothing",
			"server/disclosure.go":                      "only finds a Deny for an admin route, and grants nothing",
			"s3api/objects/authorize.go":                "all that is asked of buckets and objects",
			"s3api/auth/iamapi/iamapi.go":               "all that is asked of IAM",
			"s3api/kms/kmsapi/kmsapi.go":                "all that is asked of KMS",
			"s3api/kms/kms.go":                          "the use of one key",
			"s3api/auth/ruleauth/ruleauth.go":           "who may use a site",
			"s3api/auth/sts/sts.go":                     "who may take a role",
			"s3api/minio/minioapi/authorize.go":         "all calls of MinIO's admin API",
			"server/guard.go":                           "all that is asked of the admin endpoint",
			"server/monitoring/audit/lookup.go":         "who may read the audit log",
			"s3api/minio/miniopolicy/conditions.go":     "only evaluates a condition that it translates",
			"s3api/objects/explain.go":                  "only explains what authorize decided",
			"server/explain.go":                         "only explains what others decide",
			"server/consolerights.go":                   "what the console offers, and who manages share links",
			"s3api/auth/iamapi/simulate.go":             "only says what would be decided",
		},
	}
}

// TestOnce: what there is one way for is not done in another one beside it.
func TestOnce(t *testing.T) {
	used := map[string]bool{}
	for _, f := range sources(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			what := called(call)
			places, ok := once()[what]
			if !ok {
				return true
			}
			for _, at := range []string{f.pkg.rel(), f.pkg.rel() + "/" + f.name} {
				if places[at] != "" {
					used[what+at] = true
					return true
				}
			}
			t.Errorf("%s: %s belongs to %v only (test/layering/once_test.go)", f.pos(call), what, places)
			return true
		})
	}
	for what, places := range once() {
		for at := range places {
			if !used[what+at] {
				t.Errorf("%s has no %s any more, and needs no entry in once", at, what)
			}
		}
	}
}

// called names a call as once does.
func called(call *ast.CallExpr) string {
	fun, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if fun.Sel.Name == "Rename" && len(call.Args) == 2 {
		return "Rename of a file"
	}
	switch x := fun.X.(type) {
	case *ast.Ident:
		return x.Name + "." + fun.Sel.Name
	case *ast.SelectorExpr:
		return x.Sel.Name + "." + fun.Sel.Name
	}
	return ""
}

// byLibraries are methods that only libraries call, by an interface of theirs.
const byLibraries = `AppendEntriesPipeline AuthType BeforeResolve Cancel ClientHandshake Consumer CumulativeStats DecodePeer Describe EncodePeer
	Fatalf GetLevel ImpliedArgs Infof IsError IsInfo IsTrace IsWarn Less LogValue MarshalText MarshalXML MeasureCPU OverrideServerName Persist Ping ResetNamed
	ServerHandshake SetHeartbeatHandler SetLevel StandardLogger StandardWriter TrySchedule UnmarshalJSON Unregister UpdateGetAllowedWithoutPermission Visit`

// TestUnused finds functions and methods that nothing calls, tests included. It goes by their names, so one that shares
// its name with another passes.
func TestUnused(t *testing.T) {
	tier.CI(t)
	named := map[string]int{}
	for name := range strings.FieldsSeq(byLibraries) {
		named[name] = 2
	}
	count := func(f *ast.File) {
		ast.Inspect(f, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok {
				named[id.Name]++
			}
			return true
		})
	}
	declared := map[string]int{}
	all := sources(t)
	for _, f := range all {
		count(f.ast)
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				declared[fn.Name.Name]++
			}
		}
	}
	for _, f := range testFiles(t) {
		count(f)
	}
	for _, f := range all {
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.Name != "main" && named[fn.Name.Name] <= declared[fn.Name.Name] {
				t.Errorf("%s: nothing calls %s%s: remove it", f.pos(fn), receiver(fn), fn.Name.Name)
			}
		}
	}
}

// testFiles parses what sources leaves out because it is for tests, whatever its build tags.
func testFiles(t *testing.T) (out []*ast.File) {
	t.Helper()
	base := testkit.RepoPath()
	err := filepath.WalkDir(base, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasSuffix(path, ".go") {
			return err
		}
		rel, err := filepath.Rel(base, path)
		if err != nil {
			return err
		}
		folders := strings.Split(filepath.ToSlash(filepath.Dir(rel)), "/")
		if !strings.HasSuffix(path, "_test.go") && !slices.ContainsFunc(folders, func(s string) bool { return strings.HasSuffix(s, "test") }) {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err == nil {
			out = append(out, f)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
