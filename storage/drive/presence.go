package drive

import (
	"cmp"
	"errors"

	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
)

var errReplaced = errors.New("was replaced by another file")

// checkPresence returns an error unless the path of the drive leads to the files that it has opened.
//
// Pools on FUSE renumber a file that the kernel has forgotten, or that has moved to another disk. So drive.json may get
// a new number if its contents stay. A copy of the whole drive has those too, but would miss all further writes. The
// lock file tells them apart: it is open, so it keeps its number.
// A program that moves file after file may reach the lock later, so every further check includes it.
func (d *Drive) checkPresence() error {
	id, err := statIdentity(d.byPath, d.proofAt)
	if err != nil {
		return err
	}
	if !id.Same(*d.proof.Load()) {
		if identity, err := ReadIdentity(d.byPath, d.dir); err != nil || identity != d.identity {
			return cmp.Or(err, errReplaced)
		}
		d.moved.Store(true)
		d.proof.Store(new(id))
	}
	if d.moved.Load() {
		if lock, err := d.byPath.StatID(d.fs.PathJoin(d.dir, lockName)); err != nil || !lock.Same(d.lockID) {
			return cmp.Or(err, errReplaced)
		}
	}
	return nil
}

// statIdentity returns the ID of drive.json, or that of its mirror if the file is lost.
func statIdentity(fs vfsx.FS, path string) (vfsx.FileID, error) {
	id, err := fs.StatID(path)
	if vfsx.IsLoss(err) {
		if mirror, err := fs.StatID(path + mirrored.Suffix); err == nil {
			return mirror, nil
		}
	}
	return id, err
}

// recordPresence records the files for checkPresence. The caller holds the lock of the drive.
func (d *Drive) recordPresence() error {
	d.proofAt = d.fs.PathJoin(d.dir, identityName)
	id, err := statIdentity(d.fs, d.proofAt)
	if err != nil {
		return err
	}
	d.proof.Store(&id)
	d.lockID, err = d.fs.StatID(d.fs.PathJoin(d.dir, lockName))
	return err
}
