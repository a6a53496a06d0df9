package layering

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// anchor is the fragment by which GitHub and others link to a heading.
func anchor(heading string) string {
	heading = strings.ToLower(strings.ReplaceAll(strings.TrimSpace(heading), " ", "-"))
	return regexp.MustCompile(`[^\p{L}\p{N}_-]`).ReplaceAllString(heading, "")
}

// sourceTexts returns the text files of the repository by their paths. It omits test data, which can record what an
// earlier release has cited.
func sourceTexts(t *testing.T) map[string]string {
	t.Helper()
	dirs := []string{".", ".ci", "cluster", "cmd", "docs", "packaging", "proto", "s3api", "server", "storage", "test"}
	root, texts := os.DirFS(testkit.RepoPath()), map[string]string{}
	testkit.Must(t, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(name, "/")
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "testdata" || !slices.Contains(dirs, top)):
			return fs.SkipDir
		case !d.Type().IsRegular():
			return nil
		}
		data, err := fs.ReadFile(root, name)
		if bytes.IndexByte(data, 0) < 0 {
			texts[name] = string(data)
		}
		return err
	}))
	return texts
}

// link is a path in the repository, with an optional fragment.
type link struct{ file, fragment string }

// pageLinks returns the targets of a page's links and pictures within the repository.
func pageLinks(page, text string) (links []link) {
	for _, m := range regexp.MustCompile(`(?:\]\(|\bsrc(?:set)?=")([^)"\s]+)`).FindAllStringSubmatch(text, -1) {
		switch target, fragment, _ := strings.Cut(m[1], "#"); {
		case target == "":
			links = append(links, link{page, fragment})
		case !strings.Contains(target, ":"):
			links = append(links, link{path.Join(path.Dir(page), target), fragment})
		}
	}
	return links
}

// citations returns the pages that code or packaging names. A section is a fragment, or precedes the page as in
// "see HEADING in PAGE".
func citations(text string) (links []link) {
	if !strings.Contains(text, ".md") {
		return nil
	}
	cited := regexp.MustCompile(`(?:[Ss]ee [\\"]*([A-Z][a-z ]+)[\\"]* in )?\bdocs/([\w/-]+\.md)(?:#([\w-]+))?`)
	for _, m := range cited.FindAllStringSubmatch(text, -1) {
		links = append(links, link{"docs/" + m[2], anchor(m[1] + m[3])})
	}
	return links
}

func TestLinksAndCitedPagesResolve(t *testing.T) {
	headings, links := map[link]bool{}, map[string][]link{}
	for name, text := range sourceTexts(t) {
		if path.Ext(name) != ".md" {
			links[name] = citations(text)
			continue
		}
		prose := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(text, "")
		for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(prose, -1) {
			headings[link{name, anchor(m[1])}] = true
		}
		links[name] = pageLinks(name, prose)
	}
	for name, targets := range links {
		for _, l := range targets {
			if _, err := os.Stat(testkit.RepoPath(l.file)); err != nil {
				t.Errorf("%s refers to %s, which does not exist", name, l.file)
			} else if l.fragment != "" && !headings[l] {
				t.Errorf("%s refers to %s#%s, and there is no such heading", name, l.file, l.fragment)
			}
		}
		const index = "docs/README.md"
		page := strings.HasPrefix(name, "docs/") && path.Ext(name) == ".md"
		if page && name != index && !slices.Contains(links[index], link{file: name}) {
			t.Errorf("want a link to %s in %s", name, index)
		}
	}
	for _, name := range []string{"README.md", "packaging/helm/cairn/values.yaml", "storage/topology/format.go"} {
		if len(links[name]) == 0 {
			t.Errorf("want references to the manual in %s, found none: the patterns do not fit", name)
		}
	}
}
