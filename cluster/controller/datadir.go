package controller

import (
	"errors"
	"io/fs"
	"path/filepath"

	"cairn/storage/errs"
	"cairn/storage/vfsx"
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

// CheckDataDirMount returns an error if the disk that had the data directory at the start is not mounted.
func (e *env) CheckDataDirMount() error {
	if why := unmountedAt(e.cfg.FS, e.dataDirMount); why != "" {
		return errs.New(errs.DriveFailed, "write", e.cfg.DataDir, why)
	}
	return nil
}

// RelockDataDir creates and locks the data directory if it has vanished with its lock, and reports whether it has. The
// caller must then write its files again. Calls must not overlap.
func (c *Controller) RelockDataDir() (bool, error) {
	if c.cfg.Cluster != nil || c.cfg.StandsInFor != "" {
		return false, nil
	}
	_, err := c.cfg.FS.Stat(filepath.Join(c.cfg.DataDir, lockName))
	if c.lock != nil && !errors.Is(err, fs.ErrNotExist) || c.CheckDataDirMount() != nil {
		return false, nil
	}
	c.dataDirIsNew.Store(true)
	if err := vfsx.MakeDir(c.cfg.FS, c.cfg.DataDir); err != nil {
		return false, err
	}
	c.mu.Lock()
	old, closed := c.lock, c.closed
	if !closed {
		c.lock = nil
	}
	c.mu.Unlock()
	if closed {
		return false, nil
	}
	if old != nil {
		old.Close() // first, because a process cannot lock one path twice
	}
	lock, err := lockDir(c.cfg.FS, c.cfg.DataDir)
	if err != nil {
		return false, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false, lock.Close()
	}
	c.lock = lock
	return true, nil
}
