package drive

import "errors"

// checkPresence returns an error unless the path of the drive leads to the files that it has opened.
//
// Pools on FUSE renumber a file that the kernel has forgotten, or that has moved to another disk. So drive.json may get
// a new number if its contents stay. A copy of the whole drive has those too, but would miss all further writes. The
// lock file tells them apart: it is open, so it keeps its number.
func (d *Drive) checkPresence() error {
	id, err := d.byPath.StatID(d.proofAt)
	if err != nil || id.Same(*d.proof.Load()) {
		return err
	}
	identity, err := ReadIdentity(d.byPath, d.dir)
	if err != nil {
		return err
	}
	if lock, err := d.byPath.StatID(d.fs.PathJoin(d.dir, lockName)); err != nil || !lock.Same(d.lockID) || identity != d.identity {
		return errors.New("was replaced by another file")
	}
	d.proof.Store(new(id))
	return nil
}

// recordPresence records the files for checkPresence. The caller holds the lock of the drive.
func (d *Drive) recordPresence() error {
	d.proofAt = d.fs.PathJoin(d.dir, identityName)
	id, err := d.fs.StatID(d.proofAt)
	if err != nil {
		return err
	}
	d.proof.Store(&id)
	d.lockID, err = d.fs.StatID(d.fs.PathJoin(d.dir, lockName))
	return err
}
