package multiraft

import (
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/topology"
)

// A group that has committed the removal of a replica no longer needs its vote. That does not prove that its rows are
// superfluous, so in two cases they are set aside before the replica is destroyed:
//
//   - The replica is banned. Its group was recovered without it, and may lack its last entries.
//   - Fewer than two other replicas are left. The only one may have damage that no read has found yet. With more, a
//     replica that works is removed only after its successor was filled, for which all rows were read and checked.
//
// A replica whose rows differ from those of the others may have writes that they lack, however many of them agree. Only
// a comparison shows that, so the caller that has compared them uses SetAside before it has the replica removed.
//
// All groups of a drive share its stores. So cairn keeps a copy of both, which consists mostly of hard links.

// copyDir is where the copy is made. It begins like the name of a store, so that its files are encrypted.
const copyDir = "state.copy"

// enoughCopies is how many other copies of its rows make a replica dispensable.
const enoughCopies = 2

// otherCopies counts the other members of a group that have its rows, as far as its leader's process knows.
func otherCopies(st GroupStatus, but topology.ReplicaID, remote bool) (n int) {
	for _, r := range st.Replicas {
		if r.Member && r.ID != but && (r.State == ReplicaRunning || remote && r.State == ReplicaAway) {
			n++
		}
	}
	return n
}

// archiveIfNeeded sets a copy of the drive's stores aside, if a stopped replica may be needed. The caller holds the
// host's lock.
func (ds *driveStore) archiveIfNeeded(g topology.GroupID, id topology.ReplicaID, others int) error {
	if ds.h.outs.has(id) {
		return ds.copyAside(id, aside.Outdated)
	}
	if others >= enoughCopies {
		return nil
	}
	if filled, err := ds.row(rowKey(g, rowMarker)); err != nil || filled == nil { // it may be empty, or its state was set aside as corrupt
		return err
	}
	return ds.copyAside(id, aside.Spare) // its own group has committed the removal, and so has all its changes
}

// SetAside sets a copy of a running local replica aside. Errors: NotFound (it does not run here), DriveFailed,
// Unavailable.
func (h *Host) SetAside(id topology.ReplicaID) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	r := h.replica(id)
	if r == nil {
		return errs.New(errs.NotFound, "multiraft.keep", string(id), "the replica does not run on this node")
	}
	if !r.ds.users.Enter() {
		return errs.New(errs.Unavailable, "multiraft.keep", string(id), "the drive is closing")
	}
	defer r.ds.users.Leave()
	return r.ds.copyAside(id, aside.Outdated)
}

// copyAside sets a copy of the drive's stores aside, unless an earlier copy has all of the replica. The caller holds
// the host's lock.
func (ds *driveStore) copyAside(id topology.ReplicaID, why aside.Reason) error {
	ends, err := ds.logEnds()
	if err != nil {
		return err
	}
	fs, entry := ds.d.FS, aside.Name(why, ds.h.cfg.Now())
	stillThere := func() error { // an operator may have freed it
		_, err := fs.Stat(ds.path(ds.keptIn))
		return err
	}
	if end, copied := ds.kept[id]; copied && end == ends[id] && (why == aside.Spare || why == aside.ReasonOf(ds.keptIn)) && ds.call(stillThere) == nil {
		return nil
	}
	err = ds.call(func() error { return fs.RemoveAll(ds.path(copyDir)) }) // of an attempt that was interrupted
	if err == nil {
		err = ds.state.Checkpoint(ds.path(copyDir, "state")) // first, because a state must not be ahead of its log
	}
	if err == nil {
		err = ds.log.Engine().Checkpoint(ds.path(copyDir, "raftlog"))
	}
	if err == nil {
		err = ds.call(func() error {
			_, err := aside.Move(fs, ds.d.Dir, entry, copyDir)
			return err
		})
	}
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "multiraft.keep", string(id), err)
	}
	ds.kept, ds.keptIn = ends, entry
	ds.h.driveLogger(ds.d).Warn("metadata set aside before a replica is removed", "replica", id, "directory", ds.path(entry))
	return nil
}

// logEnds returns where the logs of the drive's replicas end.
func (ds *driveStore) logEnds() (map[topology.ReplicaID]point, error) {
	rows, err := ds.log.MetaPrefix(recordPrefix)
	if err != nil {
		return nil, err
	}
	ends := map[topology.ReplicaID]point{}
	for _, b := range rows {
		var rec record
		if err := parseRow(b, &rec); err != nil {
			return nil, err
		}
		view, err := ds.log.View(string(rec.Replica))
		if err != nil {
			return nil, err
		}
		index, term := view.Last()
		ends[rec.Replica] = point{index, term}
	}
	return ends, nil
}
