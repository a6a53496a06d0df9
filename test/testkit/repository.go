package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// RepoPath returns the absolute path of a file in the repository, or of its root without arguments. It panics if the
// working directory is outside the repository.
func RepoPath(elements ...string) string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, filepath.Join(elements...))
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			panic("no go.mod above the working directory: run the test in the directory of its package")
		}
		dir = parent
	}
}

// FreshClone returns a temporary directory with the files of a new clone, and the changes of the work tree. It lacks
// what git ignores, such as the logs that grow while a test runs.
func FreshClone(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "cairn")
	files, err := exec.CommandContext(t.Context(), "git", "-C", RepoPath(), "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	Must(t, err)
	for name := range strings.SplitSeq(strings.TrimSuffix(string(files), "\x00"), "\x00") {
		info, err := os.Stat(RepoPath(name))
		if os.IsNotExist(err) {
			continue
		}
		Must(t, err)
		data, err := os.ReadFile(RepoPath(name))
		Must(t, err)
		path := filepath.Join(dir, name)
		Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		Must(t, os.WriteFile(path, data, info.Mode().Perm()|0o200))
	}
	return dir
}
