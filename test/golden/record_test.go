//go:build integration

package golden

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit/shellenv"
)

// recordVariable names the release to record.
const recordVariable = "CAIRN_TEST_RECORD"

func TestMain(m *testing.M) {
	shellenv.Clear()
	os.Exit(m.Run())
}

// facts maps subjects to their properties. It is the content of one file of a record.
type facts map[string][]string

func (f facts) add(subject string, properties ...string) {
	all := f[subject]
	for _, p := range properties {
		if !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	f[subject] = all
}

func (f facts) has(subject, property string) bool { return slices.Contains(f[subject], property) }

func (f facts) subjects() []string { return slices.Sorted(maps.Keys(f)) }

func (f facts) String() string {
	var b strings.Builder
	for _, subject := range f.subjects() {
		fmt.Fprintln(&b, strings.Join(append([]string{subject}, f[subject]...), "\t"))
	}
	return b.String()
}

// missingFrom returns a sentence for each subject or property of f that now lacks.
func (f facts) missingFrom(now facts) (missing []string) {
	for _, subject := range f.subjects() {
		if _, ok := now[subject]; !ok {
			missing = append(missing, subject+" is missing")
			continue
		}
		lost := slices.DeleteFunc(slices.Clone(f[subject]), func(p string) bool { return now.has(subject, p) })
		if len(lost) > 0 {
			missing = append(missing, fmt.Sprintf("%s: want %v, got %v", subject, lost, now[subject]))
		}
	}
	return missing
}

// lastRelease returns the directory of the record.
func lastRelease(t *testing.T) string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join("testdata", "*"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("want only the last release in testdata, got %v (error: %v)", dirs, err)
	}
	return dirs[0]
}

// readFacts reads a file of the record, without the removals.
func readFacts(t *testing.T, path string) facts {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f := facts{}
	for line := range strings.Lines(applyRemovals(t, filepath.Base(path), string(text))) {
		fields := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		f.add(fields[0], fields[1:]...)
	}
	if len(f) == 0 {
		t.Fatalf("%s is empty, want the record of a release", path)
	}
	return f
}

// check fails the test for everything that the last release has recorded in a file and that now lacks.
func check(t *testing.T, file string, now facts) {
	t.Helper()
	if release := os.Getenv(recordVariable); release != "" {
		record(t, filepath.Join("testdata", release, file), now)
		return
	}
	path := filepath.Join(lastRelease(t), file)
	want := readFacts(t, path)
	if runtime.GOOS != "linux" { // the Prometheus library reads these metrics from /proc
		maps.DeleteFunc(want, func(subject string, _ []string) bool { return strings.HasPrefix(subject, "process_") })
	}
	for _, missing := range want.missingFrom(now) {
		t.Errorf("want everything that %s records: %s", path, missing)
	}
}

func record(t *testing.T, path string, now facts) {
	t.Helper()
	if _, err := os.Stat(path); err == nil {
		t.Errorf("%s exists, and the record of a release must not change: set %s to a new release", path, recordVariable)
		return
	}
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(now.String()), 0o644))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sources returns the Go files below some directories of the repository, without tests, by path.
func sources(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, dir := range dirs {
		must(t, filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			files[path] = string(text)
			return err
		}))
	}
	return files
}

func TestAdditionsPassAndLossesAreNamed(t *testing.T) {
	released := facts{"--listen": {"value", "short=-l"}}
	for name, c := range map[string]struct {
		now  facts
		want []string
	}{
		"same":    {facts{"--listen": {"short=-l", "value"}}, nil},
		"added":   {facts{"--listen": {"value", "short=-l", "env=L"}, "--new": nil}, nil},
		"removed": {facts{"--new": nil}, []string{"--listen is missing"}},
		"changed": {facts{"--listen": {"value", "short=-L"}}, []string{"--listen: want [short=-l], got [value short=-L]"}},
	} {
		if got := released.missingFrom(c.now); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
