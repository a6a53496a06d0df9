package multiraft

import (
	"fmt"
	"slices"

	"cairn/storage/topology"
)

// storedBans returns the bans on the drive. records are those of its state.
func (ds *driveStore) storedBans(records map[topology.GroupID]record) (map[topology.GroupID][]topology.ReplicaID, error) {
	rows, err := ds.log.MetaPrefix(outPrefix)
	if err != nil {
		return nil, err
	}
	all := map[topology.GroupID][]topology.ReplicaID{}
	for _, b := range rows {
		var row outRow
		if err := parseRow(b, &row); err != nil {
			return nil, err
		}
		id := records[row.Group].Replica
		if len(row.Kept) == 0 || (id == "" && !ds.d.Pair) || slices.Contains(row.Kept, id) || slices.Contains(row.Out, id) {
			all[row.Group] = row.Out
		}
	}
	return all, nil
}

// loadBans applies the bans on the drive, none of whose replicas runs yet. Only releases without generations have left
// drives that ban each other. The one that runs already then continues.
func (ds *driveStore) loadBans() error {
	records, err := ds.stateRecords()
	if err == nil && len(ds.d.KeepOnly) > 0 {
		err = ds.banOthers(records)
	}
	if err != nil {
		return err
	}
	stored, err := ds.storedBans(records)
	if err != nil {
		return err
	}
	h := ds.h
	for g, bans := range stored {
		own := records[g].Replica
		runs := func(id topology.ReplicaID) bool { return h.replica(id) != nil && !h.outs.has(id) }
		outranked := len(h.Out(g)) > 0 && (own == "" || h.outs.has(own) || slices.Contains(bans, own))
		if outranked && slices.ContainsFunc(bans, runs) { // its bans must not count at a later start either
			if err := ds.saveOut(h.outs.add(g, slices.DeleteFunc(bans, func(id topology.ReplicaID) bool { return id != own }))); err != nil {
				return err
			}
			continue
		}
		h.ban(g, bans, false)
	}
	return nil
}

// banOthers durably bans the replicas that Drive.KeepOnly omits.
func (ds *driveStore) banOthers(records map[topology.GroupID]record) error {
	for g, rec := range records {
		if !slices.Contains(ds.d.KeepOnly, g) {
			if err := ds.saveOut(ds.h.outs.add(g, []topology.ReplicaID{rec.Replica})); err != nil {
				return fmt.Errorf("cannot ban replica %s: %w", rec.Replica, err)
			}
		}
	}
	return ds.forgetOtherDrives()
}

// ForgetBans lifts all bans. It is for a process without open drives that joins another generation, which may have
// continued with replicas that its own has banned.
func (h *Host) ForgetBans() {
	h.outs.mu.Lock()
	defer h.outs.mu.Unlock()
	clear(h.outs.groups)
	h.outs.all.Clear()
}

// yieldToBan stops a replica that another process has rejected as banned, unless only this node has some writes.
func (r *replica) yieldToBan() {
	if !r.h.hasUnshared() {
		r.h.PutOut(r.g.id, []topology.ReplicaID{r.id})
	}
}

// predatesEra reports whether a range is from before a recovery, and the store does not know it.
func predatesEra(g topology.GroupID, t *topology.Topology) bool {
	_, recorded := t.Groups[g]
	return !recorded && topology.EraOf(uint64(g)) < topology.EraOf(t.Version)
}

// isAbandoned reports whether the drive has a banned replica of a range that a recovery has undone. No group would ever
// remove it.
func (ds *driveStore) isAbandoned(g topology.GroupID, t *topology.Topology) bool {
	_, lost, _ := ds.replicaOf(g)
	return predatesEra(g, t) && lost.why != nil && ds.h.outs.has(lost.id)
}

// dropAbandoned bans and removes the drive's replica of a range whose keys belong to another one, if a recovery has
// undone its split. It does not wait.
func (ds *driveStore) dropAbandoned(g topology.GroupID) {
	if t := ds.h.topology.Load(); !predatesEra(g, t) || t.Merged(g) {
		return
	}
	r, lost, _ := ds.replicaOf(g)
	if r != nil { // the next attempt to send the snapshot finds it stopped
		ds.h.PutOut(g, []topology.ReplicaID{r.id})
	} else if lost.why != nil {
		ds.h.outs.add(g, []topology.ReplicaID{lost.id})
		ds.h.spawn(func() {
			if err := ds.h.dropGroup(ds, g); err != nil {
				ds.h.driveLogger(ds.d).Warn("failed to remove the replica of an abandoned range, will retry", "group", g, "err", err)
			}
		})
	}
}
