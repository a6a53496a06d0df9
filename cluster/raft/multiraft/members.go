package multiraft

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Members returns the replicas in the group's latest configuration, as known to the local leader or, without one, to
// the most up-to-date local replica. Drive is zero for replicas in other processes. Error: Unavailable.
func (h *Host) Members(id topology.GroupID) ([]topology.Replica, error) {
	g := h.group(id, false)
	if g == nil {
		return nil, errs.Newf(errs.Unavailable, "multiraft.members", "", "group %d has no replica here", id)
	}
	best := g.leader.Load()
	if best == nil {
		for _, r := range g.replicas() {
			if best == nil || r.applied.Load() > best.applied.Load() {
				best = r
			}
		}
	}
	if best == nil {
		return nil, errs.Newf(errs.Unavailable, "multiraft.members", "", "group %d has no replica here", id)
	}
	var out []topology.Replica
	for _, s := range best.configuration().Servers {
		m := topology.Replica{ID: topology.ReplicaID(s.ID), Voter: s.Suffrage == raft.Voter}
		if r := h.replica(m.ID); r != nil {
			m.Drive = r.ds.d.ID
		}
		out = append(out, m)
	}
	return out, nil
}

// AddReplica adds a replica to a group. The replica joins as a non-voter, gets the state as a snapshot and, if r.Voter
// is set, becomes a voter once it has caught up. Call AddReplica in the process of the leader. It may be repeated with
// the same r after any error. r.ID must be new, or name a non-voter. If its drive is in this process, AddReplica
// creates the replica, empty. Otherwise, CreateReplica must have been called in the drive's process. Errors: NotLeader,
// Conflict (the drive has another replica of the group), Unavailable (ctx ended, or the leader changed), Timeout (for
// half a minute, the replica received nothing that it did not have yet), DriveFailed.
func (h *Host) AddReplica(ctx context.Context, id topology.GroupID, r topology.Replica) error {
	lead, err := h.leader("multiraft.addReplica", id)
	if err != nil {
		return err
	}
	member, voter := lead.memberOf(r.ID)
	// A member was created before. If its drive has lost it, it must not return under its ID.
	if !member && (h.cfg.Remote == nil || h.drive(r.Drive) != nil) {
		if err := h.CreateReplica(id, r); err != nil {
			return err
		}
	}
	sid, addr := raft.ServerID(r.ID), raft.ServerAddress(r.ID)
	if !member {
		if err := lead.change(ctx, func() raft.Future { return lead.raft.AddNonvoter(sid, addr, 0, 0) }); err != nil {
			return err
		}
	}
	if voter || !r.Voter {
		return nil
	}
	watched, stop := lead.watchCopy(ctx, r.ID)
	err = lead.awaitCaughtUp(watched, r.ID)
	if stalled := stop(); err != nil && stalled {
		return errs.Newf(errs.Timeout, "multiraft.addReplica", string(r.ID), "nothing has reached it for %v", copyStall)
	}
	if err != nil {
		return err
	}
	return lead.change(ctx, lead.changeVoters(r.ID, true, lead.nudged(func() raft.Future { return lead.raft.AddVoter(sid, addr, 0, 0) })))
}

// CreateReplica creates a replica without state on a local drive and starts it. The replica waits until a leader adds
// it to the group and sends it a snapshot. CreateReplica does nothing if the replica already exists. Errors:
// DriveFailed (also if the drive is not in this process), Conflict (the drive has another replica of the group),
// Closed.
func (h *Host) CreateReplica(id topology.GroupID, r topology.Replica) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	if h.closed.Load() {
		return errs.New(errs.Closed, "multiraft.createReplica", string(r.ID), "")
	}
	ds := h.drive(r.Drive)
	if ds == nil || !ds.users.Enter() {
		return errs.Newf(errs.DriveFailed, "multiraft.createReplica", string(r.ID), "drive %s is not here", r.Drive.Short())
	}
	defer ds.users.Leave()
	rec := record{Format: rowFormat, Group: id, Replica: r.ID, Empty: true}
	exists, err := ds.createOnce(rec, 0, func(*pebble.Batch) error { return nil })
	if err != nil || exists {
		return err
	}
	err = ds.startReplica(id, rec, true)
	ds.endIfDropped(id)
	return err
}

// awaitCaughtUp waits until a peer has everything that was committed less than a HeartbeatTimeout ago. Under
// load, a distant peer never has the very latest commit.
func (r *replica) awaitCaughtUp(ctx context.Context, id topology.ReplicaID) error {
	term := r.raft.CurrentTerm()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	var commit uint64
	var sampled time.Time
	for r.leads(term) {
		if commit == 0 || time.Since(sampled) >= r.h.cfg.HeartbeatTimeout {
			commit, sampled = r.raft.CommitIndex(), time.Now()
		}
		if commit > 0 && r.peerHas(id) >= commit {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return &errs.Error{Kind: errs.Unavailable, Op: "multiraft.addReplica", Subject: string(id), Detail: "it has not caught up yet", Err: ctx.Err()}
		}
	}
	return errs.New(errs.Unavailable, "multiraft.addReplica", string(id), "the leader changed")
}

// change runs a configuration change at the leader.
func (r *replica) change(ctx context.Context, start func() raft.Future) error {
	err := r.ask(ctx, "multiraft.change", start)
	switch {
	case err == nil && r.isCut.Load():
		err = errors.New("the leader stopped")
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return r.g.notLeader("multiraft.change")
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "multiraft.change", Subject: string(r.id), Detail: "the change may or may not be made", Err: err}
}

// RemoveReplica removes a replica from its group, if it is a member, and then deletes its rows, if its drive is in this
// process. Call it in the process of the leader. A leader may remove itself, but one of two voters first hands over its
// leadership. RemoveReplica also clears a lost replica. It may be repeated after any error. Errors: NotLeader,
// Unavailable, DriveFailed.
func (h *Host) RemoveReplica(ctx context.Context, id topology.GroupID, rid topology.ReplicaID) error {
	lead, err := h.leader(opRemove, id)
	if err == nil && lead.id == rid {
		lead, err = lead.remover(ctx)
	}
	if err != nil {
		return err
	}
	leave := func() raft.Future { return lead.raft.RemoveServer(raft.ServerID(rid), 0, 0) }
	if member, _ := lead.memberOf(rid); !member {
		// An earlier call may have begun the removal and been interrupted. If a later entry is committed, the removal is
		// committed, too.
		leave = func() raft.Future { return lead.raft.Barrier(0) }
	}
	if err := lead.change(ctx, lead.changeVoters(rid, false, leave)); err != nil {
		return err
	}
	return h.DestroyReplica(Removal{id, rid, otherCopies(h.groupStatus(id), rid, h.cfg.Remote != nil)})
}

// DemoteReplica makes a voter a non-voter, which keeps its rows and follows the log. For the quorum, this is a removal,
// and the rules of RemoveReplica apply. Errors: NotLeader, Unavailable.
func (h *Host) DemoteReplica(ctx context.Context, id topology.GroupID, rid topology.ReplicaID) error {
	lead, err := h.leader("multiraft.demoteReplica", id)
	if err == nil && lead.id == rid {
		lead, err = lead.remover(ctx)
	}
	if err != nil {
		return err
	}
	return lead.change(ctx, lead.changeVoters(rid, false, func() raft.Future { return lead.raft.DemoteVoter(raft.ServerID(rid), 0, 0) }))
}

const opRemove = "multiraft.removeReplica"

// remover returns the local leader that may remove the leader r. That is r itself, unless it is one of two voters. If r
// then lost its leadership before the other voter had the change, the group would never have a leader again: r would no
// longer campaign, and its longer log would forbid it to vote for the other one.
func (r *replica) remover(ctx context.Context) (*replica, error) {
	others := slices.DeleteFunc(r.voters(), func(id topology.ReplicaID) bool { return id == r.id })
	if len(others) != 1 {
		return r, nil
	}
	if err := r.transfer(ctx, others[0]); err != nil {
		return nil, err
	}
	election := time.NewTimer(r.h.cfg.HeartbeatTimeout)
	defer election.Stop()
	for r.h.replica(others[0]) != nil {
		changed := r.g.changed.wait()
		if lead := r.g.leader.Load(); lead != nil && lead != r {
			return lead, nil
		}
		select {
		case <-changed:
		case <-election.C:
			return nil, r.g.notLeader(opRemove)
		}
	}
	return nil, r.g.notLeader(opRemove)
}

// Removal proves that a group continues without one of its replicas: a majority of its voters has committed a
// configuration without it. Until then, the replica's data is needed, because the next leader may not know of the
// removal. Only this package creates a Removal. The zero value proves nothing.
type Removal struct {
	group   topology.GroupID
	replica topology.ReplicaID
	others  int // members that may have the rows
}

// ProveRemoval returns the proof that a replica is no longer in its group, whichever node has the leader. status
// returns the group's status in the process of its leader, and commit commits a command of the group that changes
// nothing. Errors: Conflict (the replica is a member), Unavailable (there is no leader, or it changed), those of status
// and commit.
func ProveRemoval(
	ctx context.Context, id topology.GroupID, rid topology.ReplicaID, status func(context.Context) (GroupStatus, error),
	commit func(context.Context) error,
) (Removal, error) {
	// The leader's configuration may not be committed yet. But everything that the leader commits afterwards follows it in
	// the log.
	before, err := leaderWithout(ctx, id, rid, status)
	if err != nil {
		return Removal{}, err
	}
	if err := commit(ctx); err != nil {
		return Removal{}, err
	}
	after, err := leaderWithout(ctx, id, rid, status)
	if err != nil {
		return Removal{}, err
	}
	if before.Leader != after.Leader || before.Term != after.Term {
		return Removal{}, errs.New(errs.Unavailable, "multiraft.proveRemoval", string(rid), "the leader changed")
	}
	return Removal{id, rid, otherCopies(after, rid, true)}, nil
}

// leaderWithout returns the status of a group, and an error unless the group has a leader whose configuration lacks the
// replica.
func leaderWithout(
	ctx context.Context, id topology.GroupID, rid topology.ReplicaID, status func(context.Context) (GroupStatus, error),
) (GroupStatus, error) {
	st, err := status(ctx)
	members := 0
	for _, r := range st.Replicas {
		if r.Member {
			members++
		}
		if r.Member && r.ID == rid {
			return st, errs.New(errs.Conflict, "multiraft.proveRemoval", string(rid), "it is a member of its group")
		}
	}
	if err == nil && (st.Group != id || !st.Local || members == 0) {
		err = errs.Newf(errs.Unavailable, "multiraft.proveRemoval", string(rid), "group %d has no leader there", id)
	}
	return st, err
}

// DestroyReplica stops a replica on a local drive and removes its rows, after setting them aside if they may be
// needed (archive.go). It does nothing if the replica is not in this
// process. It may be repeated after any error. Errors: InvalidArgument (the proof is empty), DriveFailed, Unavailable
// (the replica has been told to stop, but has not stopped yet), Busy (it has stopped, but a merge may need its rows).
func (h *Host) DestroyReplica(out Removal) error {
	id, rid := out.group, out.replica
	if rid == "" {
		return errs.New(errs.InvalidArgument, "multiraft.destroy", "", "there is no proof that a group has removed a replica")
	}
	h.admin.Lock()
	defer h.admin.Unlock()
	for _, ds := range h.openDrives() {
		if err := ds.remove(id, rid, func() error { return ds.archiveIfNeeded(id, rid, out.others) }); err != nil {
			return err
		}
	}
	return nil
}

// remove stops a replica and destroys it, if it is on this drive. In between, it calls keep, unless that is nil.
// The caller holds the host's lock.
func (ds *driveStore) remove(id topology.GroupID, rid topology.ReplicaID, keep func() error) error {
	r, lost, held := ds.replicaOf(id)
	switch {
	case r != nil && r.id == rid:
		r.cut(errs.New(errs.Gone, "multiraft.destroy", string(rid), "the replica was removed"))
		patience := time.NewTimer(closePatience)
		defer patience.Stop()
		select {
		case <-r.stopped:
		case <-ds.failed:
			return errs.New(errs.DriveFailed, "multiraft.destroy", string(rid), "")
		case <-patience.C:
			return errs.Newf(errs.Unavailable, "multiraft.destroy", string(rid), "it has not come to rest in %v", closePatience)
		}
	case lost.why != nil && lost.id == rid:
	case held.Replica == rid:
		if err := ds.markBorn(held); err != nil {
			return err
		}
	default:
		return nil
	}
	if !ds.users.Enter() {
		return errs.New(errs.Unavailable, "multiraft.destroy", string(rid), "the drive is closing")
	}
	err := ds.checkNotNeededByMerge(id)
	if err == nil && keep != nil {
		err = keep()
	}
	if err == nil {
		err = ds.destroy(id, rid)
	}
	ds.users.Leave()
	if err != nil {
		return err
	}
	ds.mu.Lock()
	delete(ds.mu.replicas, id)
	delete(ds.mu.lost, id)
	delete(ds.mu.held, id)
	ds.mu.Unlock()
	ds.orphan(rid)
	ds.h.kick(id, true) // in case it was the leader
	return nil
}
