package multiraft

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A group that has permanently lost a majority of its voters can never serve requests again. Recover makes one of the
// remaining replicas the only voter by appending an entry to its log. No majority agreed to this change, so the other
// replicas could still return and form a majority of their own. To prevent that, Recover bans them: every member known
// at that point, except the chosen replica, must never act again.
//
// The bans (bans.go) are written to the drive of the chosen replica before anything else. They stop the replicas on the
// drives that take part. All other drives are in an earlier generation, which the controller keeps out.
//
// The chosen replica keeps the log entries that it does not know to be committed. Its last entry is the newest of all
// remaining replicas by term and index, so it has every entry that any of them knows to be committed.

// leaderForgotten is how long a replica may need to notice that its leader is gone.
const leaderForgotten = 5 * time.Second

// recoveryStopTimeout is how long the chosen replica may take to stop.
const recoveryStopTimeout = time.Minute

// awaitNoLeader waits until a replica no longer knows a leader: for a moment, it still remembers one that is gone.
func (h *Host) awaitNoLeader(ctx context.Context, id topology.ReplicaID) {
	for end := time.Now().Add(leaderForgotten); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		r := h.replica(id)
		if r == nil || len(r.configuration().Servers) == 1 {
			return
		}
		if _, l := r.raft.LeaderWithID(); l == "" {
			return
		}
	}
}

// Recover makes a local replica the only member of its group, which has permanently lost a majority of its voters. It
// bans all other known members, and those in out. The commands that are not empty are the first ones that the group
// applies afterwards, in the same step as the change. The new configuration is the entry after the replica's End.
//
// The replica must be the newest one that remains (Ends), and the caller must know that the others never come back.
// Recover may be repeated after any error; if the group is already recovered, it changes nothing. Errors: NotFound (no
// such replica runs here), Conflict (the group has a leader, or the replica is empty), DriveFailed, Unavailable,
// Closed.
func (h *Host) Recover(ctx context.Context, g topology.GroupID, id topology.ReplicaID, out []topology.ReplicaID, commands ...[]byte) error {
	h.awaitNoLeader(ctx, id)
	return h.recover(g, id, out, commands, false)
}

// Overrule is Recover for a group that may have a leader, because its replica is the only voter by a configuration that
// may be outdated. It is for a store that does not serve. Each call applies the commands.
func (h *Host) Overrule(g topology.GroupID, id topology.ReplicaID, out []topology.ReplicaID, commands ...[]byte) error {
	return h.recover(g, id, out, commands, true)
}

func (h *Host) recover(g topology.GroupID, id topology.ReplicaID, out []topology.ReplicaID, commands [][]byte, always bool) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	bad := func(kind errs.Kind, why string) error { return errs.New(kind, "multiraft.recover", string(id), why) }
	r := h.replica(id)
	switch {
	case h.closed.Load():
		return bad(errs.Closed, "")
	case r == nil || r.g.id != g:
		return bad(errs.NotFound, "the replica does not run here")
	case r.markerPoint().Index == 0:
		return bad(errs.Conflict, "the replica is empty: it waits for its first snapshot")
	}
	members := r.configuration().Servers
	if !always && len(members) == 1 && members[0].ID == raft.ServerID(id) {
		return nil
	}
	if _, l := r.raft.LeaderWithID(); !always && l != "" {
		return bad(errs.Conflict, "the group has a leader, so it has a majority: there is nothing to recover")
	}
	ds := r.ds
	if !ds.users.Enter() {
		return bad(errs.Closed, "")
	}
	defer ds.users.Leave()
	if err := ds.acceptRollback(ds.starts.own.Unrecorded); err != nil { // a lost node that returns may have witnessed a later state
		return err
	}
	out = slices.Clone(out)
	for _, m := range members {
		out = append(out, topology.ReplicaID(m.ID))
	}
	out = slices.DeleteFunc(out, func(o topology.ReplicaID) bool { return o == id })
	if err := ds.saveOut(h.outs.add(g, out)); err != nil {
		return err
	}
	for _, o := range out {
		if other := h.replica(o); other != nil {
			other.putOut()
		}
	}
	r.cut(bad(errs.Unavailable, "the group is being recovered"))
	select {
	case <-r.stopped:
	case <-ds.failed:
		return bad(errs.DriveFailed, "")
	case <-time.After(recoveryStopTimeout): // whether or not the caller still waits, because nothing else starts the replica again
		return bad(errs.Unavailable, "it has not stopped yet: restart the node to reopen its drive, and try again")
	}
	if err := ds.makeSole(r, commands); err != nil {
		return err
	}
	var rec record
	if ok, err := ds.rowJSON(rowKey(g, rowRecord), &rec); err != nil || !ok {
		return errs.Wrap(errs.DriveFailed, "multiraft.recover", string(id), err)
	}
	ds.mu.Lock()
	delete(ds.mu.replicas, g)
	ds.mu.Unlock()
	if err := ds.startReplica(g, rec, false); err != nil {
		return err
	}
	if next := h.replica(id); next != nil { // no other replica can lead or hold a lease, so it need not wait for a timeout
		next.spawn(func() { _ = next.stand(next.ctx, next.raft.CurrentTerm()) })
	}
	return nil
}

// makeSole writes the new configuration, and the commands, into the log of a replica that is stopped.
func (ds *driveStore) makeSole(r *replica, commands [][]byte) error {
	view, err := ds.log.View(string(r.id))
	if err != nil {
		return err
	}
	last, _ := view.Last()
	index := max(last, r.markerPoint().Index) + 1
	term, err := view.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return errs.Wrap(errs.Corrupt, "multiraft.recover", string(r.id), err)
	}
	term++ // no replica was elected in this term here
	sole := configuration{Servers: []server{{r.id, true}}}
	logs := []*raft.Log{{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(sole.raft())}}
	now := max(ds.h.nowMS(), r.timeMS.Load())
	for _, command := range commands {
		if len(command) > 0 {
			data := encodeEntry(now, command)
			data[0] = birthFormat // it may repeat a split
			logs = append(logs, &raft.Log{Index: index + uint64(len(logs)), Term: term, Type: raft.LogCommand, Data: data})
		}
	}
	return view.Extend(term, logs)
}

// End describes the end of a replica's log. Of two replicas of a group, the one with the higher term, or in the same
// term the higher index, has everything that the other one knows to be committed.
type End struct {
	Term, Index uint64
	TimeMS      int64 // when the last command in it was proposed, by the group's time; 0: not known
}

// Before reports whether o is further ahead.
func (e End) Before(o End) bool { return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index }

// endLook is how many entries at the end of a log are searched for a command.
const endLook = 256

// Ends returns the ends of the logs of all replicas that run in this process. It reads from the drives.
func (h *Host) Ends() map[topology.ReplicaID]End {
	out := map[topology.ReplicaID]End{}
	h.replicas.Range(func(_, v any) bool {
		r := v.(*replica)
		index, term := r.view.Last()
		e := End{Term: term, Index: index, TimeMS: r.timeMS.Load()}
		if m := r.markerPoint(); m.Index > index {
			e.Term, e.Index = m.Term, m.Index
		}
		e.TimeMS = max(e.TimeMS, lastCommandMS(logs{r.view, r}))
		out[r.id] = e
		return true
	})
	return out
}

// lastCommandMS returns when the last command of a log was proposed, or 0 if there is none near its end.
func lastCommandMS(log raft.LogStore) int64 {
	last, _ := log.LastIndex()
	for i := last; i > 0 && last-i < endLook; i-- {
		var l raft.Log
		if log.GetLog(i, &l) != nil {
			break
		}
		if c, err := decodeEntry(&l); l.Type == raft.LogCommand && err == nil {
			return c.TimeMS
		}
	}
	return 0
}
