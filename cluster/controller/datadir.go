package controller

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
)

// The disk of a single-node store's data directory can be exchanged under the running server, like that of any drive.
// Nothing is written below its mount point while it is away, and the directory on the new disk is locked before it is filled.

// unmountedAt returns why the file system that had its mount point at point is missing, or "".
func unmountedAt(fsys vfsx.FS, point string) string {
	if point == "" || point == "/" || vfsx.IsMountPoint(fsys, point) {
		return ""
	}
	return "nothing is mounted at " + point
}

// CheckDataDir returns an error if the disk that had the data directory at the start is not mounted, or if the data
// directory of another store has taken its place.
func (c *Controller) CheckDataDir() error { return c.checkDataDir(c.Topology().StoreID) }

func (e *env) checkDataDir(storeID string) error {
	if e.dataDirMount == "" {
		return nil
	}
	if why := unmountedAt(e.cfg.FS, e.dataDirMount); why != "" {
		return errs.New(errs.DriveFailed, "write", e.cfg.DataDir, why)
	}
	reg, _ := readRegistry(e.cfg.FS, e.cfg.DataDir) // an unreadable one is written again
	if reg != nil && reg.StoreID != "" && storeID != "" && reg.StoreID != storeID {
		return errs.New(errs.DriveFailed, "write", e.cfg.DataDir, "it belongs to another store: mount the right disk, or an empty one")
	}
	return nil
}

// lockDataDir locks the data directory, in place of an earlier one at its path.
func (c *Controller) lockDataDir() error {
	c.mu.Lock()
	old := c.lock
	if c.closed {
		c.mu.Unlock()
		return errs.New(errs.Unavailable, "lock", c.cfg.DataDir, "the store is closed")
	}
	c.lock, c.lockID = nil, vfsx.FileID{}
	c.mu.Unlock()
	if old != nil {
		old.Close() // first, because a process cannot lock one path twice
	}
	lock, err := lockDir(c.cfg.FS, c.cfg.DataDir)
	if err != nil {
		return err
	}
	id, _ := c.cfg.FS.StatID(filepath.Join(c.cfg.DataDir, lockName)) // after an error, RelockDataDir locks again
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return lock.Close()
	}
	c.lock, c.lockID = lock, id
	return nil
}

// RelockDataDir locks the data directory if it is no longer the one that this process has locked, and reports whether it
// has. It creates the directory on a new disk. The caller must then write its files again. Calls must not overlap.
func (c *Controller) RelockDataDir() (bool, error) {
	if c.cfg.Cluster != nil || c.cfg.StandsInFor != "" {
		return false, nil
	}
	id, err := c.cfg.FS.StatID(filepath.Join(c.cfg.DataDir, lockName))
	isNew := errors.Is(err, fs.ErrNotExist)
	if (!isNew && (err != nil || id.Same(c.lockID))) || c.CheckDataDir() != nil || !c.isDiskOfDataDir() {
		return false, nil
	}
	c.dataDirIsNew.Store(isNew)
	if err := vfsx.MakeDir(c.cfg.FS, c.cfg.DataDir); err != nil {
		return false, err
	}
	if err := c.lockDataDir(); err != nil {
		return false, err
	}
	_ = c.localDrives.writeRegistry() // it logs an error
	return true, nil
}

// isDiskOfDataDir reports whether the mounted disk is meant for the data directory. No keys may go to a wrong one.
func (c *Controller) isDiskOfDataDir() bool {
	if _, err := c.cfg.FS.Stat(c.cfg.DataDir); (err == nil && c.cfg.DataDir != c.dataDirMount) || c.dataDirMount == "/" {
		return true
	}
	if _, err := c.cfg.FS.Stat(filepath.Join(c.cfg.DataDir, lockName)); err == nil { // the former disk is back
		return true
	}
	isOnIt := func(d *drive.Drive) bool { return isBelow(d.Dir(), c.dataDirMount) && d.Check() == nil }
	return c.watcher.isEmptyDisk(c.dataDirMount) || slices.ContainsFunc(c.Drives(), isOnIt)
}
