package multiraft

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/storage/errs"
	"cairn/storage/retry"
)

// A recovery can ban only the replicas that it knows. So a node that it has given up bans its own when it returns.

// yielding is a call of Yield, which also applies to drives that are opened later.
type yielding struct {
	groups func(cluster.GroupID) bool
	done   sync.Map // storage.DriveID -> true
}

// LostNodes returns the nodes that recoveries have given up, as far as this process knows. The result is shared.
func (h *Host) LostNodes() lineage.LostNodes {
	if lost := h.outs.nodes.Load(); lost != nil {
		return *lost
	}
	return nil
}

// Yield bans the local replicas of the groups that have continued without this node. It returns once they have stopped,
// and may be repeated. Errors: Conflict (only this node has some acknowledged writes, so nothing is banned),
// DriveFailed, Unavailable.
func (h *Host) Yield(ctx context.Context, groups func(cluster.GroupID) bool) error {
	if h.hasUnshared() {
		return errs.New(errs.Conflict, "multiraft.yield", "", "this node has acknowledged writes that the recovery lacks")
	}
	y := &yielding{groups: groups}
	h.admin.Lock() // a drive that is being opened either sees y, or is among these
	h.yielding.Store(y)
	drives := h.openDrives()
	h.admin.Unlock()
	for _, ds := range drives {
		for ds.banRunning(groups) { // until it has stopped, a range may still split
			if !retry.Sleep(ctx, 20*time.Millisecond) {
				return errs.New(errs.Unavailable, "multiraft.yield", ds.d.Dir, "a replica has not stopped yet")
			}
		}
		if !ds.users.Enter() {
			continue // it yields when it is opened again
		}
		err := ds.yieldStored()
		ds.users.Leave()
		if err != nil {
			return errs.Wrap(errs.DriveFailed, "multiraft.yield", ds.d.Dir, err)
		}
	}
	return nil
}

// banRunning bans the drive's replicas of some groups, and reports whether any of them has yet to stop.
func (ds *driveStore) banRunning(groups func(cluster.GroupID) bool) (found bool) {
	ds.mu.Lock()
	replicas := slices.Collect(maps.Values(ds.mu.replicas))
	ds.mu.Unlock()
	for _, r := range replicas {
		if !groups(r.g.id) {
			continue
		}
		if !ds.h.outs.has(r.id) || !r.isCut.Load() {
			ds.h.outs.add(r.g.id, []cluster.ReplicaID{r.id})
			r.putOut()
			found = true
		}
		select {
		case <-r.stopped:
		default:
			found = true
		}
	}
	return found
}

// yieldStored makes the last Yield durable on the drive, once. The replicas that yield must not run.
func (ds *driveStore) yieldStored() error {
	y := ds.h.yielding.Load()
	if y == nil {
		return nil
	}
	if _, done := y.done.Load(ds.d.ID); done {
		return nil
	}
	records, err := ds.stateRecords()
	if err != nil {
		return err
	}
	spared := false
	for g, rec := range records {
		if !y.groups(g) && !ds.h.outs.has(rec.Replica) {
			spared = true
		} else if err := ds.saveOut(ds.h.outs.add(g, []cluster.ReplicaID{rec.Replica})); err != nil {
			return err
		}
	}
	if !spared {
		if err := ds.forgetIfAllBanned(); err != nil {
			return err
		}
	}
	y.done.Store(ds.d.ID, true)
	return nil
}

// isAbandoned reports whether the drive has a banned replica of a range that a recovery has undone. No group would ever
// remove it.
func (ds *driveStore) isAbandoned(g cluster.GroupID, t *cluster.Topology) bool {
	if _, recorded := t.Groups[g]; recorded || cluster.EraOf(uint64(g)) >= cluster.EraOf(t.Version) {
		return false
	}
	_, lost, _ := ds.replicaOf(g)
	return lost.why != nil && ds.h.outs.has(lost.id)
}
