package layering

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestPackageMapMatchesTheLayers compares the map of packages in docs/architecture.md with the table of layers: each
// package is in the map once, in its layer.
func TestPackageMapMatchesTheLayers(t *testing.T) {
	doc, err := os.ReadFile(testkit.RepoPath("docs", "architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(doc), "\n## Packages\n")
	documented := map[string]string{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d) \| ([^|]+) \|`).FindAllStringSubmatch(table, -1) {
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[2], -1) {
			if _, twice := documented[name[1]]; twice {
				t.Errorf("docs/architecture.md has package %s twice", name[1])
			}
			documented[name[1]] = row[1]
		}
	}
	for name, want := range layers() {
		switch layer, ok := documented[name]; {
		case !ok:
			t.Errorf("docs/architecture.md does not have package %s: enter it in layer %s", name, want[:1])
		case layer != want[:1]:
			t.Errorf("docs/architecture.md has package %s in layer %s, but test/layering/layers.go in %s", name, layer, want)
		}
		delete(documented, name)
	}
	for name := range documented {
		t.Errorf("docs/architecture.md has package %s, which does not exist", name)
	}
}

// TestDocumentedFunctionsExist finds every function that a page names as in `storage/drive/read.go:ReadAt`.
func TestDocumentedFunctionsExist(t *testing.T) {
	base := testkit.RepoPath()
	pages, err := filepath.Glob(filepath.Join(base, "docs", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, page := range pages {
		doc, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("`([a-z0-9_/]+\\.go):([A-Za-z]+)`").FindAllStringSubmatch(string(doc), -1) {
			found++
			source, err := os.ReadFile(filepath.Join(base, m[1]))
			if err != nil {
				t.Errorf("%s names a file that cannot be read: %v", filepath.Base(page), err)
			} else if !regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + m[2] + `\b`).Match(source) {
				t.Errorf("%s names function %s, which is not in %s", filepath.Base(page), m[2], m[1])
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d functions were found: the pattern does not fit the pages", found)
	}
}
