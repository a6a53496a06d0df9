package testkit

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryExcerptOfTheManualIsComparedOrExcepted(t *testing.T) {
	used, compared, excepted := map[source]bool{}, 0, 0
	for _, page := range ManualPages(t) {
		for _, e := range excerptsOf(t, page) {
			switch used[e.source] = true; {
			case e.test != "":
				compared++
			case e.reason != "":
				excepted++
			default:
				t.Errorf("%s:%d: no test compares this text block: enter its test, or a reason, in excerptSources", page, e.line)
			}
		}
	}
	t.Logf("%d blocks are compared, and %d are excepted", compared, excepted)
	callers := callersOfExcerpts(t)
	for _, s := range excerptSources() {
		if !used[s] {
			t.Errorf("%s has no text block for the row %+v: correct or remove it", s.page, s)
		}
		// A subtest is named after its page, or after a case in the file of its test.
		test, subtest, _ := strings.Cut(s.test, "/")
		quoted := `"` + strings.NewReplacer("-", " ", "_", " ").Replace(subtest) + `"`
		named := subtest == "" || s.page == "docs/"+subtest+".md" || strings.Contains(callers[test], quoted)
		if test != "" && (callers[test] == "" || !named) {
			t.Errorf("%s: want a test %s that calls testkit.Excerpts", s.page, s.test)
		}
	}
}

// callersOfExcerpts returns the tests that call Excerpts, each with the text of its file.
func callersOfExcerpts(t *testing.T) map[string]string {
	callers, function := map[string]string{}, regexp.MustCompile(`(?ms)^func (Test\w+)\(.*?^}`)
	for _, dir := range []string{"cmd", "server", "test"} {
		Must(t, filepath.WalkDir(RepoPath(dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			if file := string(text); strings.Contains(file, "testkit.Excerpts(") {
				for _, m := range function.FindAllStringSubmatch(file, -1) {
					if strings.Contains(m[0], "testkit.Excerpts(") {
						callers[m[1]] = file
					}
				}
			}
			return err
		}))
	}
	return callers
}

func TestExcerptMayDifferOnlyInValues(t *testing.T) {
	const printed = "  stored  2 buckets, 17 B\n! Drive a1:/mnt/a failed at 00:01 UTC. Check its cable.\nkey AKIAABCDEFGHIJKLMNOP\n" +
		`level=WARN error="node c2 exists" try=1`
	for shown, closest := range map[string]string{
		"stored      1 bucket, 2.3 MiB\n...\n\nkey AKIAOPTCB6KWRUND2LB7\n": "",
		"! Drive b1:/mnt/disk1 failed at 12:14 UTC. ...":                   "",
		"node b1 exists":                            "",
		"saved 1 bucket, 2.3 MiB":                   "  stored  2 buckets, 17 B",
		"! Drive b1:/mnt/disk1 failed at 12:14 UTC": "Check its cable.",
		"! Drive ... Check its plug.":               "Check its cable.",
	} {
		got := excerpt{page: "page.md", line: 7, text: shown}.differences([]string{printed})
		names := func(text string) bool {
			return strings.HasPrefix(text, "page.md:7: ") && strings.HasSuffix(text, closest)
		}
		if (closest == "" && got != nil) || (closest != "" && !slices.ContainsFunc(got, names)) {
			t.Errorf("%q: got %q, want the closest line to end with %q", shown, got, closest)
		}
	}
	for shown, same := range map[string]bool{"a 1\n...\nc 3\n": true, "a 1\n...\nc 4\n": false, "a 1\nc 3\n": false, "a 1\n": false} {
		if got := (excerpt{exact: true, text: shown}).differences([]string{"a 1\nb 2\nc 3\n"}); same != (got == nil) {
			t.Errorf("the exact excerpt %q: got %q, want it accepted: %t", shown, got, same)
		}
	}
}
