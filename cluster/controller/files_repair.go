package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"cairn/cluster/upgrade"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
)

// repairFile repairs a file that must exist, or its mirror.
func repairFile(fsys vfsx.FS, log *slog.Logger, path string) error {
	damaged, err := mirrored.Repair(fsys, path)
	if damaged && err == nil {
		log.Warn("repaired damaged file from its spare copy", "file", path)
	}
	return err
}

// repairExisting repairs those of the named files that exist. Their readers report the ones that stay damaged. The caller
// holds the lock of the directory.
func repairExisting(fsys vfsx.FS, log *slog.Logger, dir string, names ...string) {
	for _, name := range names {
		path := filepath.Join(dir, name)
		if _, err := fsys.StatID(path); !errors.Is(err, fs.ErrNotExist) {
			_ = repairFile(fsys, log, path)
		}
	}
}

// repairDriveFiles repairs the files of a drive that is being opened.
func repairDriveFiles(fsys vfsx.FS, log *slog.Logger, dir string) {
	if _, err := mirrored.ReadIntact(fsys, filepath.Join(dir, identityFile)); err != nil {
		log.Warn("repairing damaged file from its spare copy", "file", filepath.Join(dir, identityFile)) // each opening rewrites both
	}
	repairExisting(fsys, log, dir, generationName, upgrade.StampName)
}

// RepairFiles reads drives.json and node.json from their disk, and repairs them and their mirrors. It returns an error
// with advice for each file where that fails.
func (c *Controller) RepairFiles() (damaged []error) {
	report := func(name string, err error) {
		if err != nil {
			damaged = append(damaged, fmt.Errorf("%s or its spare copy cannot be checked or rewritten (%w). Correct the cause, and verify again",
				filepath.Join(c.cfg.DataDir, name), err))
		}
	}
	c.localDrives.regMu.Lock()
	err := repairFile(c.cfg.FS, c.log, filepath.Join(c.cfg.DataDir, registryName))
	c.localDrives.regMu.Unlock()
	if err != nil {
		err = c.localDrives.writeRegistry()
	}
	report(registryName, err)
	if c.cfg.Cluster != nil {
		defer c.clusterView.nodeFile.Lock(struct{}{})()
		report(nodeName, repairFile(c.cfg.FS, c.log, filepath.Join(c.cfg.DataDir, nodeName)))
	}
	return damaged
}
