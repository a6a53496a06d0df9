package core

import (
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// fullDrive reports whether a drive rejects uploads: according to its last known space or, if that is unknown, to its
// last response.
func fullDrive(s placement.Space, refused bool) bool {
	if s.Total == 0 {
		return refused
	}
	return s.Refuses()
}

// rangeSpace caches whether all ranges are full, for one topology and one report of the drives' space.
type rangeSpace struct {
	topology *topology.Topology
	spaces   *placement.Spaces
	full     bool
}

// admitUpload returns DriveFull if an upload would certainly be rejected for lack of space. That must be known before
// its shards are written: a client that retries would fill all other drives with them for a while.
func (c *Core) admitUpload(class storage.StorageClass) error {
	t, spaces := c.Controller.Topology(), c.Controller.Spaces()
	known := c.rangeSpace.Load()
	if spaces != nil && (known == nil || known.topology != t || known.spaces != spaces) {
		full, all := overview.FullRanges(t, *spaces)
		known = &rangeSpace{t, spaces, full > 0 && full == all}
		c.rangeSpace.Store(known)
	}
	if known != nil && known.full {
		return errs.New(errs.DriveFull, "put", string(class), "a drive with metadata is full: delete objects or add drives")
	}
	return c.Chunks.CheckCapacity(class)
}
