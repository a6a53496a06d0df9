package drive

import (
	"slices"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
)

// PutAside sets everything in a directory aside, so that Format can create a drive there. It returns the name of the
// entry, or "" if the directory was empty. If a crash interrupts PutAside, the directory may contain foreign files.
// Then call it again.
func PutAside(fs vfsx.FS, dir string, now time.Time) (string, error) {
	names, err := fs.List(dir)
	if err != nil {
		return "", errs.Wrap(errs.DriveFailed, "drive.aside", dir, err)
	}
	// Drives that were replaced earlier stay. Other entries move, because they need the keys of this drive.
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == "lost+found" || name == ballastName || aside.ReasonOf(name) == aside.Replaced
	})
	entry := aside.Name(aside.Replaced, now)
	// drive.json and its mirror move first: without them, the directory is no longer a drive.
	moved, err := aside.Move(fs, dir, entry, append([]string{mirrorName, identityName}, names...)...)
	if !moved || err != nil {
		return "", err
	}
	return entry, nil
}
