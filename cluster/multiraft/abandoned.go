package multiraft

import (
	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/errs"
)

// A recovery undoes the splits that its copies have missed. The ranges that they have created are then abandoned: no
// record names them, so no recovery bans their replicas and no group removes them. A lost node can return with them.

// awaitsRecord reports whether a range is from before the last recovery of the system group, which does not know it. It
// must not act unless its parent publishes it: an abandoned range would free data and publish its own children.
func (h *Host) awaitsRecord(g cluster.GroupID) bool {
	t := h.topology.Load()
	if g == cluster.SystemGroup || cluster.EraOf(uint64(g)) >= cluster.EraOf(t.Version) {
		return false
	}
	_, recorded := t.Groups[g]
	return !recorded && !t.Merged(g)
}

// ReadDrive calls fn with the state of a drive, which includes the rows of replicas that do not run. If the drive
// fails, it does not wait for fn. Errors: DriveFailed, those of fn.
func (h *Host) ReadDrive(id storage.DriveID, fn func(pebble.Reader) error) error {
	ds := h.drive(id)
	if ds == nil || !ds.users.Enter() {
		return errs.New(errs.DriveFailed, "multiraft.readDrive", id.Short(), "the drive is not open")
	}
	defer ds.users.Leave()
	return ds.state.Do("multiraft.readDrive", func(db *pebble.DB) error { return fn(db) })
}

// DropAbandoned bans the local replicas of a range whose keys belong to another one, sets them aside and removes them.
// It may be repeated. Errors as in DestroyReplica.
func (h *Host) DropAbandoned(g cluster.GroupID) error {
	for _, r := range h.groupStatus(g).Replicas {
		if ds := h.drive(r.Drive); ds != nil {
			h.outs.add(g, []cluster.ReplicaID{r.ID})
			if err := h.dropGroup(ds, g); err != nil {
				return err
			}
		}
	}
	h.releaseGroup(g)
	return nil
}
