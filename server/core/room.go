package core

import (
	"cairn/storage"
	"cairn/storage/placement"
)

// fullDrive reports whether a drive rejects uploads: according to its last known space or, if that is unknown, to its
// last response.
func fullDrive(s placement.Space, refused bool) bool {
	if s.Total == 0 {
		return refused
	}
	return s.Refuses()
}

// scarceFrom is the used part of a drive from which on the space of data that was moved away is reclaimed immediately.
const scarceFrom = 0.9

// scarce reports whether the space of a drive will be needed soon.
func (c *Core) scarce(id storage.DriveID) bool {
	spaces := c.Controller.Spaces()
	return spaces != nil && (*spaces)[id].Used() >= scarceFrom
}
