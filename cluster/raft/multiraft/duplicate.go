package multiraft

import (
	"errors"

	"cairn/storage"
)

// BeginDuplicating turns Drive.Duplicate on for an open drive, until that is opened again. It does not block.
func (h *Host) BeginDuplicating(id storage.DriveID) {
	ds := h.drive(id)
	if ds == nil || ds.d.Duplicate || ds.duplicating.Swap(true) || !ds.users.Enter() {
		return
	}
	go func() {
		defer ds.users.Leave()
		if err := errors.Join(ds.log.BeginDuplicating(), ds.state.BeginDuplicating()); err != nil {
			ds.fail(err)
		}
	}()
}

// LacksCopies reports whether an open drive should keep its metadata twice, but cannot write all copies.
func (h *Host) LacksCopies(id storage.DriveID) bool {
	ds := h.drive(id)
	return ds != nil && (ds.state.LacksCopies() || ds.log.Engine().LacksCopies())
}

// MetadataBytes returns about how much space the logs and states on an open drive take, including their copies.
func (h *Host) MetadataBytes(id storage.DriveID) int64 {
	ds := h.drive(id)
	if ds == nil || !ds.users.Enter() {
		return 0
	}
	defer ds.users.Leave()
	return ds.state.DiskBytes() + ds.log.Engine().DiskBytes()
}
