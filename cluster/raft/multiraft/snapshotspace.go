package multiraft

import (
	"time"

	"cairn/storage/base/errs"
)

// reservePause is how long a replica does without the reserve after its snapshot was too large for it. Otherwise, each
// of the leader's retries would fill the spool again.
const reservePause = 10 * time.Minute

// snapshotSpace is the space on a drive for one snapshot. Every snapshot may use what is free beyond the reserve. Only one
// at a time may use the reserve, so that they need not know each other's sizes.
type snapshotSpace struct {
	r        *replica
	reserved bool  // this snapshot holds driveStore.reserveTaken
	initial  int64 // Drive.SnapshotCapacity before the spool was written: a drive at its quota notices the spool only later
}

// claimSnapshotSpace returns the space for the snapshot that r is about to receive. The caller must release it
// after the install.
func (r *replica) claimSnapshotSpace() snapshotSpace {
	ds := r.ds
	if ds.d.SnapshotCapacity == nil || time.Now().UnixNano() < r.reserveAfter.Load() || !ds.reserveTaken.CompareAndSwap(false, true) {
		return snapshotSpace{r: r}
	}
	initial, _ := ds.d.SnapshotCapacity() // 0 after an error
	return snapshotSpace{r: r, reserved: true, initial: initial}
}

func (s snapshotSpace) release() {
	if s.reserved {
		s.r.ds.reserveTaken.Store(false)
	}
}

// check returns DriveFull unless a spool of this many bytes can be installed. It queries the file system.
func (s snapshotSpace) check(spooled int64) error {
	d := &s.r.ds.d
	if d.Space == nil {
		return nil
	}
	free, reserve, err := d.Space()
	if err != nil || free-spooled >= reserve { // the rows will be written a second time
		return nil
	}
	if s.reserved {
		// With no reserve left for it, count a third copy: a crash during the install repeats it.
		if now, err := d.SnapshotCapacity(); err == nil && 3*spooled < s.initial && 2*spooled < now {
			return nil
		}
		if spooled > 0 {
			s.r.reserveAfter.Store(time.Now().Add(reservePause).UnixNano())
		}
	}
	return errs.Newf(errs.DriveFull, "multiraft.spool", d.Dir, "%d bytes are free, %d of them in reserve, %d needed", free, reserve, spooled)
}
