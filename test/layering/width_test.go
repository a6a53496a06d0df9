package layering

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"cairn/test/testkit"
)

var wrap = flag.Bool("wrap", false, "wrap the comments that are too wide, in place")

// commentWidthMax is the maximum number of characters of a line that contains only a comment. A tab counts as one.
const commentWidthMax = 120

// TestCommentWidthIsLimited checks the comments of all Go files, including tests. Preformatted lines and directives may
// be wider.
func TestCommentWidthIsLimited(t *testing.T) {
	top, files := testkit.RepoPath(), 0
	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(top, path)
		switch {
		case err != nil:
			return err
		case d.IsDir() && rel != "." && (d.Name()[0] == '.' || d.Name() == "testdata"):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go"):
			return nil
		}
		files++
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		wrapped, wide, err := wrapComments(string(source))
		if err == nil && *wrap && len(wide) > 0 {
			return os.WriteFile(path, []byte(wrapped), 0o644)
		}
		for _, line := range wide {
			t.Errorf("%s:%d: the comment is wider than %d characters: run 'go test ./test/layering -run TestCommentWidthIsLimited -wrap'", rel, line, commentWidthMax)
		}
		return err
	})
	if err != nil || files < 100 {
		t.Fatalf("%d files: %v", files, err)
	}
}

func TestLongCommentsAreWrapped(t *testing.T) {
	long := strings.Repeat("word ", 30) + "end"
	same := "//\t" + long + "\n//go:generate " + long + "\nconst s = `\n// " + long + "\n` // " + long + "\n"
	got, wide, err := wrapComments("package p\n\n// " + long + "\n// next\n//\n//   - " + long + "\n//   - item\n" + same)
	want := "package p\n\n// " + long[:114] + "\n// " + long[115:] + " next\n//\n//   - " + long[:109] + "\n//     " + long[110:] + "\n//   - item\n" + same
	if err != nil || !slices.Equal(wide, []int{3, 6}) || got != want {
		t.Errorf("%v, lines %v:\n%s", err, wide, got)
	}
}

// wrapComments returns a Go file with its comments wrapped, and the numbers of the lines that were too wide.
func wrapComments(source string) (wrapped string, wide []int, err error) {
	set := token.NewFileSet()
	f, err := parser.ParseFile(set, "", source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(f) {
		return source, nil, err
	}
	lines := strings.Split(source, "\n")
	prefixes := make([]string, len(lines)) // of the lines with only a comment of prose: all before its first word
	for _, group := range f.Comments {
		for _, c := range group.List {
			if i := set.Position(c.Pos()).Line - 1; strings.HasPrefix(c.Text, "// ") && strings.TrimLeft(lines[i], "\t ") == c.Text {
				text := strings.TrimLeft(c.Text[2:], " ")
				if strings.HasPrefix(c.Text, "//  ") {
					text = strings.TrimPrefix(text, "- ")
				}
				prefixes[i] = strings.TrimSuffix(lines[i], text)
			}
		}
	}
	var out []string
	for i := 0; i < len(lines); i++ {
		if prefixes[i] == "" || utf8.RuneCountInString(lines[i]) <= commentWidthMax {
			out = append(out, lines[i])
			continue
		}
		wide = append(wide, i+1)
		line, next := prefixes[i], strings.Replace(prefixes[i], "-", " ", 1)
		words := strings.Fields(lines[i][len(line):])
		for ; i+1 < len(lines) && prefixes[i+1] == next; i++ { // the rest of the paragraph
			words = append(words, strings.Fields(lines[i+1][len(next):])...)
		}
		line += words[0]
		for _, word := range words[1:] {
			if utf8.RuneCountInString(line+" "+word) > commentWidthMax {
				out, line = append(out, line), next+word
			} else {
				line += " " + word
			}
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n"), wide, nil
}
