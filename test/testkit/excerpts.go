package testkit

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// excerpt is a text block of the manual.
type excerpt struct {
	line   int // of the first line of text
	text   string
	source // zero if the table has no row for the block
}

// Excerpts returns a function that compares the manual with the outputs of commands. It checks the text blocks that
// excerptSources assigns to the running test. Call Excerpts before the test changes its working directory.
func Excerpts(t testing.TB) (compare func(outputs ...string)) {
	t.Helper()
	var own []excerpt
	for _, s := range excerptSources() {
		if s.test == t.Name() {
			own = append(own, slices.DeleteFunc(excerptsOf(t, s.page), func(e excerpt) bool { return e.source != s })...)
		}
	}
	return func(outputs ...string) {
		t.Helper()
		for _, e := range own {
			for _, difference := range e.differences(outputs) {
				t.Error(difference)
			}
		}
	}
}

// excerptsOf returns the text blocks of a page, each with the first row of excerptSources that fits it.
func excerptsOf(t testing.TB, page string) (all []excerpt) {
	t.Helper()
	text, err := os.ReadFile(RepoPath(page))
	Must(t, err)
	sources := excerptSources()
	for _, at := range regexp.MustCompile("(?s)```text\n(.*?) *```").FindAllSubmatchIndex(text, -1) {
		e := excerpt{line: 1 + bytes.Count(text[:at[2]], []byte("\n")), text: string(text[at[2]:at[3]])}
		if i := slices.IndexFunc(sources, func(s source) bool { return s.page == page && strings.Contains(e.text, s.with) }); i >= 0 {
			e.source = sources[i]
		}
		all = append(all, e)
	}
	return all
}

// differences describes each line of the excerpt that no output has. "..." stands for any text.
func (e excerpt) differences(outputs []string) (all []string) {
	if e.exact {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(e.text), regexp.QuoteMeta("...\n"), `(?:.*\n)*`)
		if slices.ContainsFunc(outputs, regexp.MustCompile("^"+pattern+"$").MatchString) {
			return nil
		}
	}
	mask := masker()
	printed := strings.FieldsFunc(strings.Join(outputs, "\n"), func(r rune) bool { return r == '\n' || r == '\r' })
	masked := make([]string, len(printed))
	for i, line := range printed {
		masked[i] = mask(line)
	}
	for i, line := range strings.Split(e.text, "\n") {
		parts := strings.Split(line, "...")
		for j, part := range parts {
			parts[j] = regexp.QuoteMeta(mask(part))
		}
		pattern := strings.Join(parts, ".*")
		whole := regexp.MustCompile(`^` + pattern + `$|="` + pattern + `"`) // a line, or a value in a line of the log
		if pattern == "" || pattern == ".*" || slices.ContainsFunc(masked, whole.MatchString) {
			continue
		}
		all = append(all, fmt.Sprintf("%s:%d: no command printed this line of the manual:\n%s\nThe closest printed line is:\n%s",
			e.page, e.line+i, line, closest(mask(line), masked, printed)))
	}
	if e.exact && all == nil {
		all = append(all, fmt.Sprintf("%s:%d: want exactly this output, with its figures:\n%sgot:\n%s",
			e.page, e.line, e.text, strings.Join(outputs, "\n")))
	}
	return all
}

// masker returns a function that replaces the values that differ between runs with #, and removes the widths of columns.
func masker() func(string) string {
	values := regexp.MustCompile(strings.Join([]string{
		// URLs, and paths with or without their node
		`(?:\b[a-z]+://|\b[a-z]\d:|\B/)[\w.:/-]*\w`,
		// versions
		`\bv\d\S*(?: \(go[^)]*\))?`,
		// IDs
		`\b(?:(?:AKIA|MAP)[A-Z0-9]{9,}|[A-Z0-9]{4}(?:-[A-Z0-9]{4})+|[0-9a-f]{8,}|[0-9A-F]{16})\b`,
		// numbers, sizes, times, addresses and nodes, and the dash for a missing value
		`\b(?:[a-z]|node-)?\d(?:[\w.:+µ-]*\w)?(?: (?:[KMGTP]iB|B|ms)\b)?|\B-\B`,
	}, "|"))
	plural := regexp.MustCompile(`(# [a-z]+)s\b`)
	return func(line string) string {
		return plural.ReplaceAllString(values.ReplaceAllString(strings.Join(strings.Fields(line), " "), "#"), "$1")
	}
}

// closest returns the printed line whose masked form shares the largest part of its words with a masked line.
func closest(line string, masked, printed []string) string {
	found, best, want := "(none)", 0.0, strings.Fields(line)
	for i, candidate := range masked {
		words := strings.Fields(candidate)
		shared := slices.DeleteFunc(slices.Clone(want), func(w string) bool { return !slices.Contains(words, w) })
		if score := float64(len(shared)) / float64(len(want)+len(words)); score > best {
			found, best = printed[i], score
		}
	}
	return found
}
