package testkit

import (
	"io/fs"
	"os"
	"path"
	"testing"
)

// ManualPages returns all pages below docs/ and README.md, by their paths in the repository, such as
// "docs/start/drives.md". It fails if it finds no page, because a test of the pages would then check nothing.
func ManualPages(t testing.TB) []string {
	t.Helper()
	var pages []string
	Must(t, fs.WalkDir(os.DirFS(RepoPath()), "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	}))
	if len(pages) == 0 {
		t.Fatal("docs/ has no pages")
	}
	return append(pages, "README.md")
}

// StartPages returns the pages of docs/start/ whose commands and outputs TestDocsStartPagesWork checks.
func StartPages() []string {
	return []string{
		"install", "clients", "drives", "cluster", "tiering", "events", "status-and-alarms", "backup", "upgrade", "failed-drive", "failed-node",
	}
}

// ReadPage returns the text of a page, by its path in the repository.
func ReadPage(t testing.TB, page string) string {
	t.Helper()
	text, err := os.ReadFile(RepoPath(page))
	Must(t, err)
	return string(text)
}
