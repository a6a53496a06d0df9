package multiraft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"cairn/cluster"
	"cairn/storage/errs"
)

// A group that has permanently lost a majority of its voters can never serve requests again. Recover makes one of the
// remaining replicas the only voter by appending an entry to its log. No majority agreed to this change, so the other
// replicas could still return and form a majority of their own. To prevent that, Recover bans them: every member known
// at that point, except the chosen replica, must never act again.
//
// The ban is written to the drive of the chosen replica before anything else, and the owner of the Host passes it on to
// all nodes (PutOut). A node that knows of the ban rejects every message from a banned replica. The rejection informs
// the replica, which then stops permanently. A drive that starts announces itself immediately and grants no votes for
// Config.VoteHold (see starts.go), so old voters that return together learn of the ban before they can elect one of
// themselves, provided that they reach a node that knows of it. Ensuring this is the operator's responsibility.
//
// The chosen replica keeps the log entries that it does not know to be committed. Its last entry is the newest of all
// remaining replicas by term and index, so it has every entry that any of them knows to be committed.

// outPrefix is the prefix of the log's rows that list banned replicas, one row for each group.
const outPrefix = "out/"

// outRow lists replicas of a group that must never act again.
type outRow struct {
	Format int                 `json:"format"`
	Group  cluster.GroupID     `json:"group"`
	Out    []cluster.ReplicaID `json:"out"`
	// Kept lists the local replicas with which such a group was recovered. No other node can ban them: if a store was cut
	// in two, both halves may have been recovered, and would ban each other's replicas.
	Kept []cluster.ReplicaID `json:"kept,omitempty"`
}

// outs is what a host knows about banned replicas. The zero value is ready to use.
type outs struct {
	mu     sync.Mutex
	groups map[cluster.GroupID]outRow
	all    sync.Map // cluster.ReplicaID -> true, for banned replicas
}

// add merges the contents of a row and reports whether any of it is new.
func (o *outs) add(row outRow) (all outRow, news bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.groups == nil {
		o.groups = map[cluster.GroupID]outRow{}
	}
	all = o.groups[row.Group]
	all.Format, all.Group = rowFormat, row.Group
	all.Out, all.Kept = slices.Clone(all.Out), slices.Clone(all.Kept)
	if len(row.Kept) > 0 { // the group was recovered again, without a replica with which it was recovered before
		all.Kept = slices.DeleteFunc(all.Kept, func(id cluster.ReplicaID) bool { return slices.Contains(row.Out, id) })
	}
	for _, id := range row.Kept {
		if !slices.Contains(all.Kept, id) && !slices.Contains(all.Out, id) {
			all.Kept, news = append(all.Kept, id), true
		}
	}
	for _, id := range row.Out {
		if !slices.Contains(all.Out, id) && !slices.Contains(all.Kept, id) {
			all.Out, news = append(all.Out, id), true
			o.all.Store(id, true)
		}
	}
	o.groups[row.Group] = all
	return all, news
}

// resolveMutualBans lifts the bans of a group if each of two drives was recovered without the other, and reports
// whether it did. row is from the second drive. Their logs then decide (history.go), not the order in which they were
// opened.
func (o *outs) resolveMutualBans(row outRow) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := o.groups[row.Group]
	banned := func(id cluster.ReplicaID) bool { return slices.Contains(row.Kept, id) }
	bans := func(id cluster.ReplicaID) bool { return slices.Contains(row.Out, id) }
	if !slices.ContainsFunc(all.Out, banned) || !slices.ContainsFunc(all.Kept, bans) {
		return false
	}
	all.Out, all.Kept = slices.DeleteFunc(slices.Clone(all.Out), banned), slices.DeleteFunc(slices.Clone(all.Kept), bans)
	o.groups[row.Group] = all
	for _, id := range row.Kept {
		o.all.Delete(id)
	}
	return true
}

func (o *outs) has(id cluster.ReplicaID) bool {
	_, ok := o.all.Load(id)
	return ok
}

// Out returns the banned replicas of a group, as far as this process knows.
func (h *Host) Out(g cluster.GroupID) []cluster.ReplicaID {
	h.outs.mu.Lock()
	defer h.outs.mu.Unlock()
	return slices.Clone(h.outs.groups[g].Out)
}

// PutOut bans replicas of a group that was recovered without them: they never act again. Local ones stop immediately
// and are shown as lost. PutOut does not wait.
func (h *Host) PutOut(g cluster.GroupID, ids []cluster.ReplicaID) {
	if len(ids) == 0 {
		return
	}
	if _, news := h.outs.add(outRow{Group: g, Out: ids}); !news {
		return
	}
	for _, id := range ids {
		if r := h.replica(id); r != nil && h.outs.has(id) {
			r.putOut()
		}
	}
}

func errPutOut(id cluster.ReplicaID) *errs.Error {
	// The error is a meeting, so that it reaches the sending replica unchanged. Earlier releases treat it as a plain
	// rejection.
	return errs.New(errs.Foreign, opMeeting, "out", fmt.Sprintf("its group lost the majority of its voters and was recovered without %s, which never acts again", id))
}

// saysOut reports whether an error means that the sender is banned.
func saysOut(err error) bool {
	var e *errs.Error
	return IsMeeting(err) && errors.As(err, &e) && e.Subject == "out"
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
		row, _ := r.h.outs.add(outRow{Group: r.g.id, Out: []cluster.ReplicaID{r.id}})
		if err := ds.saveOut(row); err != nil {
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

func (ds *driveStore) saveOut(row outRow) error {
	return ds.log.SetMeta(fmt.Sprintf("%s%016x", outPrefix, uint64(row.Group)), encodeRow(row))
}

// loadOuts reads which replicas the drive knows to be banned. None on the drive runs yet.
func (ds *driveStore) loadOuts() error {
	rows, err := ds.log.MetaPrefix(outPrefix)
	for _, b := range rows {
		var row outRow
		if err := parseRow(b, &row); err != nil {
			return err
		}
		if ds.d.Pair && ds.h.outs.resolveMutualBans(row) {
			continue
		}
		if slices.ContainsFunc(row.Kept, ds.h.outs.has) && !slices.ContainsFunc(row.Kept, func(id cluster.ReplicaID) bool { return !ds.h.outs.has(id) }) {
			continue // each of two drives was recovered without the other. If both bans counted, no replica would be left
		}
		ds.h.outs.add(row)
		for _, id := range row.Out { // a replica on a drive that was opened before may lead alone, and would never learn of the ban
			if r := ds.h.replica(id); r != nil && ds.h.outs.has(id) {
				r.putOut()
			}
		}
	}
	return err
}

// leaderForgotten is how long a replica may need to notice that its leader is gone.
const leaderForgotten = 5 * time.Second

// awaitNoLeader waits until a replica no longer knows a leader: for a moment, it still remembers one that is gone.
func (h *Host) awaitNoLeader(ctx context.Context, id cluster.ReplicaID) {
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
func (h *Host) Recover(ctx context.Context, g cluster.GroupID, id cluster.ReplicaID, out []cluster.ReplicaID, commands ...[]byte) error {
	h.awaitNoLeader(ctx, id)
	return h.recover(ctx, g, id, out, commands, false)
}

// Overrule is Recover for a group that may have a leader, because its replica is the only voter by a configuration that
// may be outdated. It is for a store that does not serve. Each call applies the commands.
func (h *Host) Overrule(ctx context.Context, g cluster.GroupID, id cluster.ReplicaID, out []cluster.ReplicaID, commands ...[]byte) error {
	return h.recover(ctx, g, id, out, commands, true)
}

func (h *Host) recover(ctx context.Context, g cluster.GroupID, id cluster.ReplicaID, out []cluster.ReplicaID, commands [][]byte, always bool) error {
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
		out = append(out, cluster.ReplicaID(m.ID))
	}
	out = slices.DeleteFunc(out, func(o cluster.ReplicaID) bool { return o == id })
	row, _ := h.outs.add(outRow{Group: g, Out: out, Kept: []cluster.ReplicaID{id}})
	if err := ds.saveOut(row); err != nil {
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
	case <-ctx.Done():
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
			logs = append(logs, &raft.Log{Index: index + uint64(len(logs)), Term: term, Type: raft.LogCommand, Data: encodeEntry(now, command)})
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
func (h *Host) Ends() map[cluster.ReplicaID]End {
	out := map[cluster.ReplicaID]End{}
	h.replicas.Range(func(_, v any) bool {
		r := v.(*replica)
		index, term := r.view.Last()
		e := End{Term: term, Index: index, TimeMS: r.timeMS.Load()}
		if m := r.markerPoint(); m.Index > index {
			e.Term, e.Index = m.Term, m.Index
		}
		first, _ := r.view.FirstIndex()
		for i := index; i >= max(first, 1) && index-i < endLook; i-- {
			var l raft.Log
			if (logs{r.view, r}).GetLog(i, &l) != nil {
				break
			}
			if c, err := decodeEntry(&l); l.Type == raft.LogCommand && err == nil {
				e.TimeMS = max(e.TimeMS, c.TimeMS)
				break
			}
		}
		out[r.id] = e
		return true
	})
	return out
}

// clearOut removes a banned replica from the drive, to make room for the group's next replica.
func (ds *driveStore) clearOut(g cluster.GroupID) error {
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

// toldOut handles a message from another process that the replica is banned.
func (r *replica) toldOut() {
	if r.h.outs.add(outRow{Group: r.g.id, Out: []cluster.ReplicaID{r.id}}); r.h.outs.has(r.id) {
		r.putOut()
		return
	}
	r.h.cfg.Logger.Error("group was recovered twice, here and by nodes that ban this replica: keep only one of the two and empty the nodes of the other", "group", r.g.id, "replica", r.id)
}
