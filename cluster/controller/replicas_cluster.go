package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// leaderTerm is since when a group is led here.
type leaderTerm struct {
	term  uint64
	since time.Time
}

// reconcileClusterGroup maintains the local part of a group: replicas that are lost or were replaced and, if this node
// leads the group, all its replicas.
func (rm *replicaManager) reconcileClusterGroup(ctx context.Context, st multiraft.GroupStatus) {
	if !rm.lease.connected() {
		return
	}
	for _, r := range st.Replicas {
		if r.Drive.IsZero() {
			continue
		}
		if rec, ok := recordedReplica(rm.view.Topology(), st.Group, r.ID); ok && !rec.Lost {
			_, open := rm.drives.slotOf(r.Drive)
			if rm.isLost(rec, rm.effectiveState(&r), open) {
				rm.reportLost(ctx, st.Group, r.ID, r.Err)
			}
		} else if !ok && r.Member && r.State == multiraft.ReplicaRunning && st.Leader != "" && !st.Local {
			rm.recordOwnReplica(ctx, st.Group, topology.Replica{ID: r.ID, Drive: r.Drive, Voter: r.Voter})
		}
	}
	if !st.Local {
		delete(rm.leading, st.Group)
		rm.sweepStrays(ctx, st)
		return
	}
	if l := rm.leading[st.Group]; l.term != st.Term {
		rm.leading[st.Group] = leaderTerm{st.Term, time.Now()}
	}
	if _, ok := rm.moving[st.Group]; ok {
		return
	}
	// The previous leader may have been interrupted during a change. So first read the records, then confirm that this
	// node leads, then read the members.
	rm.drives.refresh(ctx)
	if !rm.view.isCurrent() {
		return
	}
	if err := rm.cfg.Groups.Read(ctx, st.Group, func(pebble.Reader) error { return nil }); err != nil {
		return
	}
	rm.reconcileGroup(ctx, st)
	if _, ok := rm.moving[st.Group]; ok {
		return
	}
	rm.sweepStrays(ctx, st)
	rm.moveLeader(ctx, st)
}

// recordOwnReplica adds a member of a range that a recovered system group has missed. Its leader does not know the
// drive, and could change no replica without that.
func (rm *replicaManager) recordOwnReplica(ctx context.Context, g topology.GroupID, r topology.Replica) {
	t := rm.view.Topology()
	if rec, ok := t.Groups[g]; ok && g != topology.SystemGroup && upgrade.RecordedEra(t) > 0 {
		_ = rm.putReplicas(ctx, rec, append(slices.Clone(rec.Replicas), r)) // the next tick repeats it
	}
}

// createRemoteReplica makes an empty replica on another node's drive; on one of this node AddReplica does.
func (rm *replicaManager) createRemoteReplica(ctx context.Context, g topology.GroupID, r topology.Replica) error {
	node := rm.view.Topology().Drives[r.Drive].Node
	if node == rm.cfg.Node || rm.cfg.Cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return rm.cfg.Cluster.Replicas.CreateReplica(ctx, node, g, r)
}

// missingAfter is how long a replica may be recorded before it exists.
const missingAfter = 5 * time.Minute

// reportMissing reports replicas that are recorded on drives here, but are not there: the
// drive has lost them. One that was recorded lately may be on its way: about to be
// made, or, in a range that was split off, not born before its parent here has passed the split.
func (rm *replicaManager) reportMissing(ctx context.Context, groups []multiraft.GroupStatus) {
	here := map[topology.ReplicaID]bool{}
	for _, st := range groups {
		for _, r := range st.Replicas {
			here[r.ID] = here[r.ID] || !r.Drive.IsZero()
		}
	}
	emptied := map[*slot]bool{} // no replica is on its way there, because the start of the drive has only just been recorded
	for _, s := range rm.drives.slots {
		if s.emptied.Load() && rm.drives.isStartRecorded(s) && rm.lease.connected() && rm.view.isCurrent() {
			emptied[s] = s.emptied.Swap(false)
		}
	}
	for id, g := range rm.view.Topology().Groups {
		for _, r := range g.Replicas {
			s, open := rm.drives.slotOf(r.Drive)
			if here[r.ID] || r.Lost || !open || !rm.drives.isStartRecorded(s) || !rm.lease.connected() {
				delete(rm.missing, r.ID)
				continue
			}
			since, ok := rm.missing[r.ID]
			if !ok {
				since = time.Now()
				rm.missing[r.ID] = since
			}
			if emptied[s] {
				rm.missing[r.ID] = time.Time{} // a report that fails is repeated
			} else if time.Since(since) < missingAfter {
				continue
			}
			rm.reportLost(ctx, id, r.ID, errs.New(errs.NotFound, "controller", string(r.ID), "it is not on its drive"))
		}
	}
}

// reportLost has it recorded that a replica here never acts again.
func (rm *replicaManager) reportLost(ctx context.Context, g topology.GroupID, id topology.ReplicaID, why error) {
	_, err := rm.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ReplicaLost{ReplicaLost: &metapb.ReplicaLostOp{Group: uint64(g), Replica: string(id)}}})
	if err != nil {
		if ctx.Err() == nil {
			rm.logOnce("lost "+string(id), slog.LevelWarn, fmt.Sprintf("cannot report that a metadata replica of group %d is lost: %v", g, err))
		}
		return
	}
	rm.log.Warn("a copy of the metadata is lost", "group", g, "replica", id, "err", why)
	rm.drives.refresh(ctx)
}

func recordedReplica(t *topology.Topology, g topology.GroupID, id topology.ReplicaID) (topology.Replica, bool) {
	for _, r := range t.Groups[g].Replicas {
		if r.ID == id {
			return r, true
		}
	}
	return topology.Replica{}, false
}

// straysAfter is how many looks in a row must find a replica unrecorded.
const straysAfter = 3

// sweepStrays destroys replicas here that their group has removed. A replica is recorded before it is made, and stays
// so for as long as it is a member. But the record alone proves nothing: after 'cairn recover', it may come from an old
// copy of the system group, and the replica may be the last one of its range.
func (rm *replicaManager) sweepStrays(ctx context.Context, st multiraft.GroupStatus) {
	var members []topology.Replica
	if st.Leader != "" {
		var err error
		if members, err = rm.cfg.Groups.Members(st.Group); err != nil {
			return
		}
	}
	for _, r := range st.Replicas {
		if r.Drive.IsZero() || r.ID == st.Leader {
			continue
		}
		t := rm.view.Topology()
		_, recorded := recordedReplica(t, st.Group, r.ID)
		member := slices.ContainsFunc(members, func(m topology.Replica) bool { return m.ID == r.ID })
		// A replica that is alone here and still hears from a leader is a member, regardless of the records.
		if _, known := t.Groups[st.Group]; !known || recorded || member {
			delete(rm.strays, r.ID)
			continue
		}
		if rm.strays[r.ID]++; rm.strays[r.ID] < straysAfter {
			continue
		}
		now, err := rm.view.readTopology(ctx)
		if err != nil {
			return
		}
		if _, recorded = recordedReplica(now, st.Group, r.ID); recorded || len(now.Groups[st.Group].Replicas) == 0 {
			delete(rm.strays, r.ID)
			continue
		}
		delete(rm.strays, r.ID) // to be looked at again some time later
		out, err := rm.proveRemoval(ctx, now.Groups[st.Group], r.ID)
		if err != nil {
			rm.logOnce("stray "+string(r.ID), slog.LevelInfo, fmt.Sprintf("keeping an unrecorded metadata replica of group %d: its group does not confirm the removal: %v", st.Group, err))
			continue
		}
		rm.log.Info("removing metadata replica", "group", st.Group, "replica", r.ID, "why", "the group has replaced it")
		if err := rm.cfg.Groups.DestroyReplica(out); err != nil {
			rm.logOnce("stray "+string(r.ID), slog.LevelWarn, fmt.Sprintf("cannot remove a metadata replica of group %d: %v", st.Group, err))
		}
	}
}

// proveRemoval has a group confirm that it continues without a replica.
func (rm *replicaManager) proveRemoval(ctx context.Context, g topology.Group, id topology.ReplicaID) (multiraft.Removal, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	status := func(ctx context.Context) (multiraft.GroupStatus, error) {
		return rm.cfg.Cluster.Replicas.LeaderStatus(ctx, g.ID)
	}
	return multiraft.ProveRemoval(ctx, g.ID, id, status, func(ctx context.Context) error {
		if g.ID != topology.SystemGroup {
			_, err := rm.view.meta.DoGroup(ctx, g.ID, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
			return err
		}
		same := &metapb.SetReplicasOp{Group: uint64(g.ID), IfMembers: g.Members, Replicas: sysstate.ReplicasToRow(g.Replicas)}
		_, err := rm.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: same}})
		if errs.Is(err, errs.Conflict) { // a response of the state machine, so it is committed
			return nil
		}
		return err
	})
}
