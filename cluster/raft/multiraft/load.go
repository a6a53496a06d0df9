package multiraft

import (
	"errors"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/raft/raftlog"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Load writes rows into the states of all open drives, for groups that will be created there next (Birth, which makes
// the rows durable). rows must call set for each row and return its errors. The states must not contain anything else.
func (h *Host) Load(rows func(set func(key, value []byte) error) error) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	drives := h.openDrives()
	var keys, values [][]byte
	size := 0
	write := func() error {
		for _, ds := range drives {
			if err := ds.state.Do("multiraft.load", func(db *pebble.DB) error {
				b := db.NewBatch()
				defer b.Close()
				for i := range keys {
					if err := b.Set(keys[i], values[i], nil); err != nil {
						return err
					}
				}
				return b.Commit(pebble.NoSync)
			}); err != nil {
				return err
			}
		}
		keys, values, size = nil, nil, 0 // not reused: a state that failed may still read them
		return nil
	}
	err := rows(func(key, value []byte) error {
		own := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
		keys, values = append(keys, own[:len(key):len(key)]), append(values, own[len(key):])
		if size += len(own); size < installBatch {
			return nil
		}
		return write()
	})
	if err != nil {
		return err
	}
	return write()
}

// Holds returns the groups that have a replica on the drive in dir. The drive must not be open. Holds changes nothing.
// Corrupt: the drive's state cannot be read.
func Holds(fsys vfs.FS, dir string) (groups []topology.GroupID, err error) {
	path := fsys.PathJoin(dir, "state")
	if names, err := fsys.List(path); errors.Is(err, fs.ErrNotExist) || err == nil && len(names) == 0 {
		return nil, nil
	}
	db, err := pebble.Open(path, &pebble.Options{FS: raftlog.StateView(fsys, path), ReadOnly: true, Logger: raftlog.Quiet{}})
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, "multiraft.holds", path, err)
	}
	err = eachGroupRow(db, func(g topology.GroupID, kind byte, _ []byte) error {
		if kind == rowRecord {
			groups = append(groups, g)
		}
		return nil
	})
	if err = errors.Join(err, db.Close()); err != nil {
		return nil, errs.Wrap(errs.Corrupt, "multiraft.holds", path, err)
	}
	return groups, nil
}

// RemoveLeftovers frees the space that interrupted compactions have taken on the drive in dir, which must not be open.
func RemoveLeftovers(fsys vfs.FS, dir string) error {
	stateErr := raftlog.RemoveLeftovers(fsys, fsys.PathJoin(dir, "state"))
	logErr := raftlog.RemoveLeftovers(fsys, fsys.PathJoin(dir, "raftlog"))
	return errors.Join(stateErr, logErr)
}
