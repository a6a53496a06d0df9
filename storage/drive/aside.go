package drive

import (
	"errors"
	"os"
	"strings"

	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// asidePrefix is the prefix of the subdirectories of a drive to which PutAside moves existing files.
const asidePrefix = "replaced-"

// AsideName returns the name of the subdirectory for files that were put aside with the given mark.
func AsideName(mark string) string { return asidePrefix + mark }

// PutAside moves everything in a directory to a new subdirectory, named asidePrefix plus mark, so that Format can
// create a drive in the directory. It returns the name of the subdirectory, or "" if the directory was empty. If a
// crash interrupts PutAside, the directory may contain foreign files. Then call PutAside again with another mark.
func PutAside(fs vfsx.FS, dir, mark string) (string, error) {
	const op = "drive.aside"
	names, err := fs.List(dir)
	if err != nil {
		return "", errs.Wrap(errs.DriveFailed, op, dir, err)
	}
	var old []string
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, asidePrefix), name == "lost+found":
		case name == identityName:
			old = append([]string{name}, old...) // move it first: without it, the directory is no longer a drive
		default:
			old = append(old, name)
		}
	}
	if len(old) == 0 {
		return "", nil
	}
	aside := asidePrefix + mark
	if _, err := fs.Stat(fs.PathJoin(dir, aside)); !errors.Is(err, os.ErrNotExist) {
		return "", errs.Newf(errs.Conflict, op, dir, "there is a directory %s already", aside)
	}
	if err := fs.MkdirAll(fs.PathJoin(dir, aside), 0o755); err != nil {
		return "", errs.Wrap(errs.DriveFailed, op, dir, err)
	}
	for _, name := range old {
		if err := fs.Rename(fs.PathJoin(dir, name), fs.PathJoin(dir, aside, name)); err != nil {
			return "", errs.Wrap(errs.DriveFailed, op, dir, err)
		}
	}
	err = errors.Join(vfsx.SyncDir(fs, fs.PathJoin(dir, aside)), vfsx.SyncDir(fs, dir))
	return aside, errs.Wrap(errs.DriveFailed, op, dir, err)
}
