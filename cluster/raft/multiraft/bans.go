package multiraft

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A banned replica never acts again, and its messages are rejected. Its rows are set aside before it is removed.

// outPrefix is the prefix of the log's rows that list banned replicas, one row for each group.
const outPrefix = "out/"

// outRow lists replicas of a group that must never act again.
type outRow struct {
	Format int                  `json:"format"`
	Group  topology.GroupID     `json:"group"`
	Out    []topology.ReplicaID `json:"out"`
	// Kept is only written by releases before 0.5.0, and names the survivor of the recovery. In a pair, they have left the
	// row behind if that lost to a second history. Its bans are then void.
	Kept []topology.ReplicaID `json:"kept,omitempty"`
}

// outs is what a host knows about banned replicas. The zero value is ready to use.
type outs struct {
	mu     sync.Mutex
	groups map[topology.GroupID][]topology.ReplicaID
	all    sync.Map // topology.ReplicaID -> true, for banned replicas
}

// add bans replicas, and returns all bans of their group.
func (o *outs) add(g topology.GroupID, ids []topology.ReplicaID) outRow {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.groups == nil {
		o.groups = map[topology.GroupID][]topology.ReplicaID{}
	}
	for _, id := range ids {
		if _, known := o.all.LoadOrStore(id, true); !known {
			o.groups[g] = append(o.groups[g], id)
		}
	}
	return outRow{Format: rowFormat, Group: g, Out: slices.Clone(o.groups[g])}
}

// keepOnly lifts all other bans of a group that has some.
func (o *outs) keepOnly(g topology.GroupID, ids []topology.ReplicaID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.groups[g] = slices.DeleteFunc(o.groups[g], func(id topology.ReplicaID) bool {
		return !slices.Contains(ids, id) && o.all.CompareAndDelete(id, true)
	})
}

func (o *outs) has(id topology.ReplicaID) bool {
	_, ok := o.all.Load(id)
	return ok
}

// Out returns the banned replicas of a group, as far as this process knows.
func (h *Host) Out(g topology.GroupID) []topology.ReplicaID {
	h.outs.mu.Lock()
	defer h.outs.mu.Unlock()
	return slices.Clone(h.outs.groups[g])
}

// PutOut bans replicas of a group that was recovered without them: they never act again. Local ones stop immediately
// and are shown as lost. PutOut does not wait.
func (h *Host) PutOut(g topology.GroupID, ids []topology.ReplicaID) {
	h.ban(g, ids, slices.ContainsFunc(ids, func(id topology.ReplicaID) bool {
		r := h.replica(id)
		return r != nil && len(r.configuration().Servers) == 1 // it may be from a recovery that the store never heard of
	}))
}

// ban is PutOut. If the history of this process has lost, its bans of replicas elsewhere end: they name the winner.
func (h *Host) ban(g topology.GroupID, ids []topology.ReplicaID, lost bool) {
	h.outs.add(g, ids)
	if lost {
		keep := slices.Clone(ids)
		for _, ds := range h.openDrives() {
			_, stopped, _ := ds.replicaOf(g)
			keep = append(keep, stopped.id)
		}
		h.outs.keepOnly(g, keep)
	}
	for _, id := range ids {
		if r := h.replica(id); r != nil {
			r.putOut()
		}
	}
}

func errPutOut(id topology.ReplicaID) error {
	why := fmt.Sprintf("its group lost the majority of its voters and was recovered without %s, which never acts again", id)
	return &topology.Meeting{Banned: true, Err: errs.New(errs.Foreign, opMeeting, "", why)}
}

// putOut stops the replica permanently. It does not wait.
func (r *replica) putOut() {
	why := errPutOut(r.id)
	r.cut(why)
	ds := r.ds
	r.h.spawn(func() {
		patience := time.NewTimer(closePatience)
		defer patience.Stop()
		select {
		case <-r.stopped:
		case <-ds.failed:
			return
		case <-patience.C:
			return // the next start detects the ban again
		}
		if !ds.users.Enter() {
			return
		}
		defer ds.users.Leave()
		if err := errors.Join(ds.forgetIfAllBanned(), ds.saveOut(r.h.outs.add(r.g.id, []topology.ReplicaID{r.id}))); err != nil {
			r.h.cfg.Logger.Warn("failed to record on the drive that a replica is banned, the next start will detect it again", "replica", r.id, "err", err)
		}
		if !r.h.lockAdmin(ds) {
			return
		}
		defer r.h.admin.Unlock()
		ds.mu.Lock()
		here := ds.mu.replicas[r.g.id] == r
		if here {
			delete(ds.mu.replicas, r.g.id)
		}
		ds.mu.Unlock()
		if here {
			ds.setLost(r.g.id, r.id, why)
		}
	})
}

// forgetIfAllBanned calls forgetOtherDrives for a drive of a cluster, if no replica relies on them any more.
func (ds *driveStore) forgetIfAllBanned() error {
	ds.mu.Lock()
	relies := slices.ContainsFunc(slices.Collect(maps.Values(ds.mu.replicas)), func(r *replica) bool { return !ds.h.outs.has(r.id) })
	ds.mu.Unlock()
	if relies || ds.h.cfg.Remote == nil {
		return nil
	}
	return ds.forgetOtherDrives()
}

// forgetOtherDrives makes a drive forget the starts and checkpoints of others, like an empty one. The recovery may have
// continued with an old image. To reject that now would leave its groups without any copy.
func (ds *driveStore) forgetOtherDrives() error {
	ds.checkpoints.mu.Lock()
	clear(ds.checkpoints.witnessed)
	ds.checkpoints.unsaved = true
	ds.checkpoints.mu.Unlock()
	ds.starts.meeting.Lock()
	defer ds.starts.meeting.Unlock()
	for log := range *ds.starts.seen.Swap(&map[uint64]Start{}) {
		if err := ds.log.SetMeta(fmt.Sprintf("%s%016x", seenPrefix, log), nil); err != nil {
			return err
		}
	}
	return nil
}

func (ds *driveStore) saveOut(row outRow) error {
	return ds.log.SetMeta(fmt.Sprintf("%s%016x", outPrefix, uint64(row.Group)), encodeRow(row))
}

// clearOut removes a banned replica from the drive, to make room for the group's next replica.
func (ds *driveStore) clearOut(g topology.GroupID) error {
	ds.mu.Lock()
	lost := ds.mu.lost[g]
	ds.mu.Unlock()
	if lost.why == nil || !ds.h.outs.has(lost.id) {
		return nil
	}
	if err := ds.checkNotNeededByMerge(g); err != nil {
		return err
	}
	if err := ds.archiveIfNeeded(g, lost.id, 0); err != nil {
		return err
	}
	if err := ds.destroy(g, lost.id); err != nil {
		return err
	}
	ds.mu.Lock()
	delete(ds.mu.lost, g)
	ds.mu.Unlock()
	return nil
}
