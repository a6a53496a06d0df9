package steps

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// git returns the lines or names that a git command prints.
func git(args ...string) ([]string, error) {
	out, err := exec.Command("git", args...).Output()
	if err != nil {
		return nil, fmt.Errorf("git %s failed: %w", args[0], err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 || r == '\n' }), nil
}

type file struct {
	path       string
	sum        [sha256.Size]byte
	readsPages bool
}

// tree has the files of the working directory that git does not ignore, whether they are committed or not.
type tree []file

func readTree() (files tree, err error) {
	names, err := git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
	slices.Sort(names)
	for _, name := range names {
		data, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) { // deleted, a link or another repository
			continue
		} else if err != nil {
			return nil, err
		}
		files = append(files, file{name, sha256.Sum256(data), bytes.Contains(data, []byte(`.md"`)) || bytes.Contains(data, []byte(`"docs`))})
	}
	return files, err
}

// key returns a hash of a step's commands, their variables, the version of Go and the files that the step may read.
// Imports do not show these files, because tests also build binaries and run scripts. So all files count, except that
// go test depends neither on the table, nor on the tests of other packages, nor on pages if its packages name none.
func (files tree) key(s Step) string {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q %s\n", s.Commands, runtime.Version())
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "CAIRN_") || name == "GOFLAGS" || name == "CGO_ENABLED" || strings.Contains(strings.Join(s.Commands, " "), "${"+name) {
			fmt.Fprintln(hash, variable)
		}
	}
	var tests GoTest
	for _, command := range s.Commands {
		g, ok := ParseGoTest(command)
		if !ok {
			g.Packages = []string{"..."}
		}
		tests.Packages = append(tests.Packages, g.Packages...)
	}
	pages := slices.ContainsFunc(files, func(f file) bool { return f.readsPages && tests.Covers(path.Dir(f.path)) })
	for _, f := range files {
		private := strings.HasSuffix(f.path, "_test.go") || slices.Contains(tableFiles(), f.path) ||
			(!pages && strings.HasSuffix(f.path, ".md"))
		if !private || tests.Covers(path.Dir(f.path)) {
			fmt.Fprintf(hash, "%q %x\n", f.path, f.sum)
		}
	}
	return fmt.Sprintf("%.12x", hash.Sum(nil))
}
