package multiraft

import (
	"errors"
	"io"

	"cairn/cluster/raft/raftlog"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// A read error may come from a bad sector or from a loose cable. So it only fails the drive at first. If the drive works
// again and the file is still unreadable, the store is damaged. But even then, the error may pass, so the store is set
// aside only if the other drives can replace it.

// storeKey names the log or the state of a drive.
type storeKey struct {
	drive storage.DriveID
	name  string
}

// noteUnreadable remembers the file if a read error has failed a store.
func (ds *driveStore) noteUnreadable(store string, err error) {
	if path, ok := vfsx.UnreadableFile(err); ok {
		ds.h.unreadable.Store(storeKey{ds.d.ID, store}, ds.d.FS.PathBase(path))
	}
}

// checkUnreadable returns Corrupt if a store must be set aside because its noted file is still unreadable.
func (ds *driveStore) checkUnreadable(store string) error {
	if !ds.d.Replaceable {
		return nil
	}
	name, noted := ds.h.unreadable.LoadAndDelete(storeKey{ds.d.ID, store})
	if !noted {
		return nil
	}
	f, err := ds.d.FS.Open(ds.path(store, name.(string)))
	if err == nil {
		_, err = io.Copy(io.Discard, f)
		err = errors.Join(err, f.Close())
	}
	if !vfsx.IsUnreadable(err) {
		return nil
	}
	return errs.Wrap(errs.Corrupt, "multiraft.open", ds.d.Dir, err)
}

// IsIntact reports whether a drive is open, and neither of its stores has been found corrupt.
func (h *Host) IsIntact(id storage.DriveID) bool {
	ds := h.drive(id)
	return ds != nil && !errs.Is(raftlog.Classify(ds.log.Err()), errs.Corrupt) && !errs.Is(raftlog.Classify(ds.state.Err()), errs.Corrupt)
}
