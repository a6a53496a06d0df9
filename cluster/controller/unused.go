package controller

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"cairn/cluster/upgrade"
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
)

// IsArchived reports whether ArchiveUnusedStore has moved the drives of this store, the first of its names, so that
// only the rest is left to do. Until then the store may still be started and used, and needs a new proof.
func IsArchived(fsys vfsx.FS, dataDir, storeID, drives string) (bool, error) {
	for _, look := range []struct {
		name  string
		there bool
	}{{aside.UnusedName(storeID), true}, {drives, false}} {
		_, err := fsys.Stat(filepath.Join(dataDir, look.name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, errs.Wrap(errs.DriveFailed, "start", dataDir, err)
		}
		if (err == nil) != look.there {
			return false, nil
		}
	}
	return true, nil
}

// HasDriveIn reports whether the store in a data directory has recorded a drive in one of these directories. It reads
// no drive.
func HasDriveIn(fsys vfsx.FS, dataDir string, dirs []string) (bool, error) {
	reg, err := readRegistry(fsys, dataDir)
	if err != nil || reg == nil {
		return false, err
	}
	cfg := &Config{DataDir: dataDir}
	return slices.ContainsFunc(dirs, func(dir string) bool { return reg.hasSlot(cfg.slotName(dir)) }), nil
}

// ArchiveUnusedStore moves a single-node store into a subdirectory of the data directory, and returns its path. The
// caller has proven that nothing is stored there, that no process uses it, and that names lists all its files and
// directories except the controller's own. The drives move first, so that the store cannot be used from then on.
// drives.json moves last: until then, a repeated call continues.
func ArchiveUnusedStore(fsys vfsx.FS, dataDir, storeID string, names []string) (string, error) {
	entry := aside.UnusedName(storeID)
	_, err := aside.Move(
		fsys,
		dataDir,
		entry,
		slices.Concat(names, []string{upgrade.CopiesName, registryName + mirrored.Suffix, registryName})...)
	return filepath.Join(dataDir, entry), err
}
