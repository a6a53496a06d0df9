package layering

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestOtherSystems: the command has no type errors on the systems that releases are made for and tests do not run on.
// Nothing is compiled, and of libraries only the declarations are read: that takes seconds where a build takes minutes.
func TestOtherSystems(t *testing.T) {
	tier.Integration(t)
	c := &checker{set: token.NewFileSet(), parsed: map[string]*ast.File{}} // most files are the same everywhere
	for _, system := range []string{"windows/amd64", "darwin/arm64"} {     // TestClocks has a look at linux/arm64
		t.Run(system, func(t *testing.T) { c.check(t, system, nil) })
	}
}

// checker finds type errors, and what types things have.
type checker struct {
	set    *token.FileSet
	parsed map[string]*ast.File // by path
}

// check returns the files of the module that the command is made of on a system, by their packages, but for generated
// ones. info gets what is known of them, unless it is nil.
func (c *checker) check(t *testing.T, system string, info *types.Info) map[string][]*ast.File {
	goos, goarch, _ := strings.Cut(system, "/")
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Standard", "./cmd/cairn")
	cmd.Dir = testkit.RepoPath()
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.Bytes())
	}
	checked, written := imported{"unsafe": types.Unsafe}, map[string][]*ast.File{}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; { // what is imported comes first
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			ImportMap       map[string]string
		}
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		pkg, own := strings.CutPrefix(p.ImportPath, module+"/")
		var files []*ast.File
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			if c.parsed[path] == nil {
				if c.parsed[path], err = parser.ParseFile(c.set, path, nil, parser.SkipObjectResolution); err != nil {
					t.Fatal(err)
				}
			}
			files = append(files, c.parsed[path])
			if own && !strings.HasSuffix(name, ".pb.go") {
				written[pkg] = append(written[pkg], c.parsed[path])
			}
		}
		conf := types.Config{Importer: renamed{checked, p.ImportMap}, Sizes: types.SizesFor("gc", goarch), IgnoreFuncBodies: !own, Error: func(err error) {
			if own {
				t.Error(err)
			}
		}}
		about := info
		if !own {
			about = nil
		}
		checked[p.ImportPath], _ = conf.Check(p.ImportPath, c.set, files, about)
	}
	if len(checked) < 300 || checked[module+"/cmd/cairn"] == nil {
		t.Errorf("only %d packages were checked", len(checked))
	}
	return written
}

// imported are the packages that were checked, by path.
type imported map[string]*types.Package

// renamed finds them by what a package calls them: the standard library has other packages in it under paths of their
// own.
type renamed struct {
	packages imported
	names    map[string]string
}

func (r renamed) Import(path string) (*types.Package, error) {
	if to := r.names[path]; to != "" {
		path = to
	}
	if p := r.packages[path]; p != nil {
		return p, nil
	}
	return nil, errors.New("not there: " + path)
}
