package testkit

import (
	"os"
	"path/filepath"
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
