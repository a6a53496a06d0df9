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

// LostNodes returns the nodes that recoveries have given up, as far as this process knows. The result is shared.
func (h *Host) LostNodes() lineage.LostNodes {
	if lost := h.outs.nodes.Load(); lost != nil {
		return *lost
	}
	return nil
}

// saveLostNodes stores the bans of the system group beside all replicas, so that they apply before any of them starts.
// It does not wait.
func (h *Host) saveLostNodes() {
	for _, ds := range h.openDrives() {
		h.spawn(func() {
			if ds.hasReplicas() && ds.users.Enter() {
				defer ds.users.Leave()
				_ = ds.saveOut(h.outs.add(cluster.SystemGroup, nil)) // an error fails the drive
			}
		})
	}
}

// Yield bans all local replicas, also on drives that are opened later. It returns once they have stopped,
// and may be repeated. Errors: Conflict (only this node has some acknowledged writes, so nothing is banned),
// DriveFailed, Unavailable.
func (h *Host) Yield(ctx context.Context) error {
	if h.hasUnshared() {
		return errs.New(errs.Conflict, "multiraft.yield", "", "this node has acknowledged writes that the recovery lacks")
	}
	h.admin.Lock() // a drive that is being opened either yields by itself, or is among these
	h.yielded.Store(&sync.Map{})
	drives := h.openDrives()
	h.admin.Unlock()
	for _, ds := range drives {
		for ds.banRunning() { // until it has stopped, a range may still split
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

// banRunning bans the drive's replicas, and reports whether any of them has yet to stop.
func (ds *driveStore) banRunning() (found bool) {
	ds.mu.Lock()
	replicas := slices.Collect(maps.Values(ds.mu.replicas))
	ds.mu.Unlock()
	for _, r := range replicas {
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

// yieldStored makes the last Yield durable on the drive, once. Its replicas must not run.
func (ds *driveStore) yieldStored() error {
	yielded := ds.h.yielded.Load()
	if yielded == nil {
		return nil
	}
	if _, done := yielded.Load(ds.d.ID); done {
		return nil
	}
	records, err := ds.stateRecords()
	if err != nil {
		return err
	}
	for g, rec := range records {
		if err := ds.saveOut(ds.h.outs.add(g, []cluster.ReplicaID{rec.Replica})); err != nil {
			return err
		}
	}
	if err := ds.forgetIfAllBanned(); err != nil {
		return err
	}
	yielded.Store(ds.d.ID, true)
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
