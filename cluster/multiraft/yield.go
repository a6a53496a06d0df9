package multiraft

import (
	"context"
	"maps"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/storage/errs"
	"cairn/storage/retry"
)

// A recovery can ban only the replicas that it knows. So a node or drive that it has given up bans its own when it
// returns.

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

// KeepFunc reports whether a replica stays in use when its drive yields, given the state of that drive.
type KeepFunc func(g cluster.GroupID, state pebble.Reader) (bool, error)

// Yield bans the replicas on the open drives, except those that keep selects. It returns once they have stopped, and
// may be repeated. Errors: Conflict (only this node has some acknowledged writes, so nothing is banned), DriveFailed,
// Unavailable.
func (h *Host) Yield(ctx context.Context, keep KeepFunc) error {
	if h.hasUnshared() {
		return errs.New(errs.Conflict, "multiraft.yield", "", "this node has acknowledged writes that the recovery lacks")
	}
	for _, ds := range h.openDrives() {
		for { // until it has stopped, a range may still split
			running, err := ds.yield(keep)
			if err != nil {
				return errs.Wrap(errs.DriveFailed, "multiraft.yield", ds.d.Dir, err)
			}
			if !running {
				break
			}
			if !retry.Sleep(ctx, 20*time.Millisecond) {
				return errs.New(errs.Unavailable, "multiraft.yield", ds.d.Dir, "a replica has not stopped yet")
			}
		}
	}
	return nil
}

// yield durably bans the drive's replicas, except those that keep selects. It must be repeated if it reports that some
// of them were still running.
func (ds *driveStore) yield(keep KeepFunc) (running bool, err error) {
	if !ds.users.Enter() {
		return false, errs.New(errs.Closed, "multiraft.yield", ds.d.Dir, "")
	}
	defer ds.users.Leave()
	ds.mu.Lock()
	replicas := maps.Clone(ds.mu.replicas) // before the records, which then include the children of stopped ones
	ds.mu.Unlock()
	records, err := ds.stateRecords()
	if err != nil {
		return false, err
	}
	for g, rec := range records {
		kept, err := unlessFailed(ds, func(state *pebble.DB) (bool, error) { return keep(g, state) })
		if err != nil {
			return false, err
		}
		if kept {
			continue
		}
		if err := ds.saveOut(ds.h.outs.add(g, []cluster.ReplicaID{rec.Replica})); err != nil {
			return false, err
		}
		if r := replicas[g]; r != nil {
			r.putOut() // removes it from the drive's replicas once it has stopped
			running = true
		}
	}
	return running, ds.forgetOtherDrives()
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
