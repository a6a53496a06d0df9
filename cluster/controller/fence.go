package controller

import (
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// fence returns the file system with which a drive is opened, and ends all changes through the one that it had before.
// The stores of a failed drive are abandoned, not closed, so their calls may still run. The caller holds the drive's
// lock. Error: Timeout (such a call has not returned yet).
func (c *Controller) fence(fsys vfsx.FS, dir string, id storage.DriveID) (vfsx.FS, error) {
	if old, ok := c.fences.Load(id); ok && !old.(*vfsx.Fence).Close() {
		return nil, errs.New(errs.Timeout, "open", dir, "the drive has not completed a change from before its failure")
	}
	f := &vfsx.Fence{}
	c.fences.Store(id, f)
	return f.Wrap(fsys), nil
}
