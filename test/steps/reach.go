package steps

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Reach has the directories of the packages that a change concerns, as in ./server/lifecycle.
type Reach struct {
	Changed []string // they contain a changed file
	// Reached are the others whose tests import a changed package, or read files outside their own directory if such a
	// file may have changed.
	Reached []string
	Others  int // the number of packages with tests that the change cannot reach
}

// listedPackage is what go list reports.
type listedPackage struct {
	ImportPath, Name, ForTest string
	Deps                      []string
	Module                    struct{ Path string }
}

func (p listedPackage) isTestProgram() bool {
	return p.Name == "main" && strings.HasSuffix(p.ImportPath, ".test")
}

// dirOf returns the directory of an import path of the module. The path may be that of a test program, or of a variant
// that is compiled for one, as in "cairn/a [cairn/b.test]".
func (p listedPackage) dirOf(importPath string) string {
	name, _, _ := strings.Cut(importPath, " ")
	name = strings.TrimSuffix(name, ".test")
	return strings.TrimPrefix(name, p.Module.Path+"/")
}

// ReachOf returns the packages that a change of these files concerns.
func ReachOf(files []string) (Reach, error) {
	packages, err := listPackages()
	if err != nil {
		return Reach{}, err
	}
	dirs := map[string]bool{}
	for _, p := range packages {
		if p.ForTest == "" {
			dirs[p.dirOf(p.ImportPath)] = true
		}
	}
	changed, imported := map[string]bool{}, map[string]bool{}
	var libraries, otherFiles bool
	for _, name := range files {
		libraries = libraries || name == "go.mod" || name == "go.sum"
		otherFiles = otherFiles || path.Ext(name) != ".go"
		dir := path.Dir(name)
		for !dirs[dir] && dir != "." { // embedded files and test data are below their package
			dir = path.Dir(dir)
		}
		if dirs[dir] {
			changed["./"+dir] = true
			imported[dir] = imported[dir] || !strings.HasSuffix(name, "_test.go")
		}
	}
	reach := Reach{Changed: slices.Sorted(maps.Keys(changed))}
	for _, p := range packages {
		dir := p.dirOf(p.ImportPath)
		if !p.isTestProgram() || changed["./"+dir] {
			continue
		}
		importsChange := slices.ContainsFunc(p.Deps, func(dep string) bool { return imported[p.dirOf(dep)] })
		if libraries || importsChange || (otherFiles && readsOtherFiles(dir)) {
			reach.Reached = append(reach.Reached, "./"+dir)
		} else {
			reach.Others++
		}
	}
	return reach, nil
}

// listPackages returns the packages of the module and their test programs, also if they do not compile.
func listPackages() ([]listedPackage, error) {
	list := exec.Command("go", "list", "-e", "-test", "-tags", "integration,e2e", "-json=ImportPath,Name,ForTest,Deps,Module", "./...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the packages: %w", err)
	}
	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("cannot read the list of packages: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// readsOtherFiles reports whether a test in the directory may read the manual, or another file that it does not import.
func readsOtherFiles(dir string) bool {
	reads := regexp.MustCompile(`testkit\.(RepoPath|ReadPage|ManualPages|Excerpts)|"\.\./\.\.|"\.\./docs`)
	tests, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // the pattern is valid
	return slices.ContainsFunc(tests, func(name string) bool {
		text, err := os.ReadFile(name)
		return err != nil || reads.Match(text)
	})
}
