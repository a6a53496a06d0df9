package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// checkFirst finds typing mistakes that would create a new, empty store instead of opening the intended one. If the
// data directory is not empty, no check is needed: a start compares its records with the configuration.
func (c *Config) checkFirst() error {
	entries, err := os.ReadDir(c.DataDir)
	missing := errors.Is(err, fs.ErrNotExist)
	store := func(e fs.DirEntry) bool { // these exist before a store is created
		return !slices.Contains([]string{"lost+found", CredentialsFile, FoundingFile}, e.Name())
	}
	if err != nil && !missing || slices.ContainsFunc(entries, store) {
		return nil
	}
	var all []error
	if missing && c.DataDir != "" && c.DataDir != Default().DataDir {
		all = append(all, checkNewFolder(c.DataDir))
	}
	if c.File.empty {
		all = append(all, fmt.Errorf("the configuration file %s is empty: without settings this makes a new store in %s. If that is meant, write a comment into the file", c.File.path, c.DataDir))
	}
	if c.Drives != nil && len(c.Drives) == 0 {
		all = append(all, errors.New("drive is given, but names none: leave it out to have the drives in the data directory"))
	}
	if c.ClusterInit && c.Join != nil && len(c.Join) == 0 {
		all = append(all, errors.New("join is given, but names no node: leave it out to create a new cluster"))
	}
	return errors.Join(append(all, checkVariables(os.Environ()))...)
}

// unlikely matches text that is rare in directory names, but common in values that were not expanded or kept their
// quotes. The last alternative is the parser's result for -data-dir.
const unlikely = "^[\\s\"'~=“”‘’]|[\\s\"'“”‘’]$|[$%{]|://|^ata-dir"

// checkNewFolder refuses to create a data directory whose name looks like a mistake. An operator who wants that name
// can create the directory.
func checkNewFolder(path string) error {
	if regexp.MustCompile(unlikely).MatchString(path) {
		return fmt.Errorf("data-dir is %q, which does not exist and looks like a mistake: write --data-dir with two dashes and the whole path without quotes, ~ or variables, or create the directory first if it is correct", path)
	}
	path = filepath.Clean(path)
	dir, name := filepath.Split(path)
	beside, err := os.ReadDir(filepath.Clean(dir))
	if err != nil {
		return nil // the parent directory must be created as well
	}
	for _, e := range beside {
		if e.IsDir() && mistyped(name, e.Name()) {
			return fmt.Errorf("data-dir is %s, which does not exist, but %s does: name that one, or create the new directory first if you want a new store", path, filepath.Join(dir, e.Name()))
		}
	}
	return nil
}

// mistyped reports whether two names differ only by letter case, the kind of dash, or two swapped letters. Digits count
// as a difference, so that the directories of several nodes can be side by side.
func mistyped(a, b string) bool {
	even := strings.NewReplacer("_", "-", " ", "-", ".", "-")
	a, b = even.Replace(strings.ToLower(a)), even.Replace(strings.ToLower(b))
	if a == b {
		return true
	}
	for i := 1; i < len(a) && len(a) == len(b); i++ {
		if a[i] != b[i-1] || a[i-1] != b[i] || a[:i-1] != b[:i-1] || a[i+1:] != b[i+1:] {
			continue
		}
		return unicode.IsLetter(rune(a[i])) && unicode.IsLetter(rune(a[i-1]))
	}
	return false
}

// checkVariables finds variables that are no setting but nearly one. Others with the prefix are left alone: Kubernetes
// makes some for each service, named after it.
func checkVariables(environ []string) error {
	known := []string{"CAIRN_ROOT_ACCESS_KEY", "CAIRN_ROOT_SECRET_KEY", RootDirVariable}
	for field := range reflect.TypeFor[Config]().Fields() {
		if env := field.Tag.Get("env"); env != "" {
			known = append(known, env)
		}
	}
	var all []error
	for _, v := range environ {
		name, _, _ := strings.Cut(v, "=")
		if !strings.HasPrefix(strings.ToUpper(name), "CAIRN_") {
			continue
		}
		k := nearest(name, known, 1)
		switch strings.ToUpper(name) { // as other stores and tools call them
		case "CAIRN_ACCESS_KEY", "CAIRN_ROOT_USER":
			k = "CAIRN_ROOT_ACCESS_KEY"
		case "CAIRN_SECRET_KEY", "CAIRN_ROOT_PASSWORD":
			k = "CAIRN_ROOT_SECRET_KEY"
		}
		if k != "" && k != name {
			all = append(all, fmt.Errorf("the variable %s is not known: %s is", name, k))
		}
	}
	return errors.Join(all...)
}

// plain is a name without letter case and dashes.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == ' ' {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// nearest is the known name that takes the fewest changes to get to, up to most; "" if there is none.
func nearest(name string, known []string, most int) (found string) {
	for _, k := range known {
		if k == name {
			return k
		}
		if d := distance(plain(name), plain(k)); d <= most {
			found, most = k, d-1
		}
	}
	return found
}

// distance is how many letters are missing, too many, wrong or have changed places with their neighbour.
func distance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		d[i][0] = i
	}
	for j := range d[0] {
		d[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			wrong := 1
			if a[i-1] == b[j-1] {
				wrong = 0
			}
			d[i][j] = min(d[i-1][j]+1, d[i][j-1]+1, d[i-1][j-1]+wrong)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}
