package layering

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestPictureShowsTheFolders compares the picture in docs/internals/architecture.md with the first two levels of the tree.
func TestPictureShowsTheFolders(t *testing.T) {
	doc, err := os.ReadFile(testkit.RepoPath("docs", "internals", "architecture.md"))
	testkit.Must(t, err)
	_, section, _ := strings.Cut(string(doc), "\n## Folders\n")
	var shown []string
	var top string
	for _, m := range regexp.MustCompile(`(?m)^([├└]─ )?([a-z0-9-]+)/ `).FindAllStringSubmatch(section, -1) {
		if m[1] == "" {
			top = m[2]
			shown = append(shown, top)
		} else {
			shown = append(shown, top+"/"+m[2])
		}
	}
	slices.Sort(shown)
	want := slices.DeleteFunc(productFolders(t), func(folder string) bool {
		return strings.Count(folder, "/") > 1 || strings.HasPrefix(folder, "proto/")
	})
	if !slices.Equal(shown, want) {
		t.Errorf("docs/internals/architecture.md shows the folders\n%v, but the tree has\n%v", shown, want)
	}
}

// TestDocumentedFunctionsExist finds every function that a page names as in `storage/drive/read.go:ReadAt`.
func TestDocumentedFunctionsExist(t *testing.T) {
	base := testkit.RepoPath()
	found := 0
	for _, page := range testkit.ManualPages(t) {
		doc := testkit.ReadPage(t, page)
		for _, m := range regexp.MustCompile("`([a-z0-9_/]+\\.go):([A-Za-z]+)`").FindAllStringSubmatch(doc, -1) {
			found++
			source, err := os.ReadFile(filepath.Join(base, m[1]))
			if err != nil {
				t.Errorf("%s names a file that cannot be read: %v", page, err)
			} else if !regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + m[2] + `\b`).Match(source) {
				t.Errorf("%s names function %s, which is not in %s", page, m[2], m[1])
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d functions were found: the pattern does not fit the pages", found)
	}
}

// TestRulesNameExistingPackages: a rule that compares with the former path of a moved package would pass forever.
func TestRulesNameExistingPackages(t *testing.T) {
	files, err := filepath.Glob("*.go")
	testkit.Must(t, err)
	reference := regexp.MustCompile(`module ?\+ ?"/([a-z0-9/]+)`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		testkit.Must(t, err)
		for _, m := range reference.FindAllStringSubmatch(string(source), -1) {
			if !slices.ContainsFunc(list(t), func(p *goPackage) bool { return p.rel() == m[1] }) {
				t.Errorf("%s names the package %s, which does not exist", file, m[1])
			}
		}
	}
}
