package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestManualIsPackaged: messages name pages of the manual, so those must be installed.
func TestManualIsPackaged(t *testing.T) {
	b := build{goos: "linux", goarch: "amd64", tree: "..", binary: "cairn", extras: t.TempDir()}
	installed := map[string]bool{}
	for _, format := range []string{"deb", "rpm"} {
		contents, err := b.contents(format)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range contents {
			if page, ok := strings.CutPrefix(c.Destination, "/usr/share/doc/cairn/"); ok {
				installed[format+" "+page] = true
			}
		}
	}
	if !installed["deb docs/pictures/shards.svg"] {
		t.Error("the package lacks the pictures of the manual")
	}
	named := 0
	for _, dir := range []string{"cmd", "server", "cluster", "storage", "s3api", "packaging"} {
		err := filepath.WalkDir(filepath.Join("..", dir), func(path string, d os.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, page := range regexp.MustCompile(`docs/[\w/-]+\.md`).FindAllString(string(text), -1) {
				named++
				for _, format := range []string{"deb", "rpm"} {
					if !installed[format+" "+page] {
						t.Errorf("%s names %s, which the %s package does not contain", path, page, format)
					}
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if named < 10 {
		t.Errorf("only %d mentions of pages were found", named)
	}
}
