package multiraft

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// When a range is split, the parent's replicas create the child: as each of them applies the split, it creates one of
// the child's replicas on its own drive (design rule 2). This has several consequences:
//
//   - The child's rows and the parent's narrowed bounds are in one batch of the state, so no crash separates them.
//   - The child's record, with its first term, is durable in the log before that batch is written. A crash may roll the
//     state back to before the split, while the log has a child that already voted and acknowledged entries. Such a
//     child is held back at start. It continues with its term, vote and log once the parent has applied the split
//     again.
//   - A parent's replica that skips the split because of a snapshot never had the child's rows: the child's replica
//     starts empty.
//   - Each of the child's replicas is created by one replica of the parent, and only once. The row "born/group" stays
//     in the log when the child's replica is destroyed, so that no replay or later start creates it again under its ID.
//   - A parent's replica that creates no replica of the child deletes the child's rows in the same batch.
//   - No snapshot is installed over rows of another group: as long as the local replica of the parent has not applied
//     the split, the child's rows are in the parent's spans.

// Parent is a StateMachine whose commands can create groups.
type Parent interface {
	StateMachine
	// Born returns the births of the last Apply. The children's first rows are in its batch.
	Born() []topology.Birth
	// Births returns all births that r's state knows of.
	Births(r pebble.Reader) ([]topology.Birth, error)
}

const bornPrefix = "born/"

func bornName(g topology.GroupID) string { return fmt.Sprintf("%s%016x", bornPrefix, uint64(g)) }

// bearPatience is how long a new group gets help to elect its first leader.
const bearPatience = 10 * time.Second

// Split is Propose for a command that can create a group. While it is in progress, no read of the group begins in this
// process: as soon as the command is committed, the child's leader on another node may acknowledge writes that this
// replica does not know of until it has applied the split.
func (h *Host) Split(ctx context.Context, id topology.GroupID, data []byte) ([]byte, error) {
	return h.propose(ctx, id, data, true)
}

// Configuration returns the configuration that the group's local leader has applied last, and the index of its entry.
// Drive is zero for replicas in other processes. Errors: NotLeader, Unavailable.
func (h *Host) Configuration(id topology.GroupID) (index uint64, members []topology.Replica, err error) {
	r, err := h.leader("multiraft.configuration", id)
	if err != nil {
		return 0, nil, err
	}
	var c configuration
	err = r.withState("multiraft.configuration", func(db pebble.Reader) error { // raft does not reveal the index
		_, err := getJSON(db, rowKey(id, rowConfig), &c)
		return err
	})
	if err != nil {
		return 0, nil, err
	}
	for _, s := range c.Servers {
		m := topology.Replica{ID: s.ID, Voter: s.Voter}
		if o := h.replica(m.ID); o != nil {
			m.Drive = o.ds.d.ID
		}
		members = append(members, m)
	}
	return c.Index, members, nil
}

// EachReplica calls fn with the state of each local replica of a group that runs and is not empty, however much it has
// applied. It stops at fn's first error.
func (h *Host) EachReplica(id topology.GroupID, fn func(topology.ReplicaID, pebble.Reader) error) error {
	g := h.group(id, false)
	if g == nil {
		return nil
	}
	for _, r := range g.replicas() {
		if r.markerPoint().Index == 0 {
			continue
		}
		if err := r.withState("multiraft.replica", func(db pebble.Reader) error { return fn(r.id, db) }); err != nil {
			return err
		}
	}
	return nil
}

// Distrust stops a local replica because its rows are damaged. The group continues with its other replicas, and must
// replace this one. Distrust does not wait.
func (h *Host) Distrust(id topology.ReplicaID, why error) {
	if r := h.replica(id); r != nil {
		r.cut(errs.Wrap(errs.Corrupt, "multiraft.state", string(id), why))
	}
}

// awaitBirths waits until no split that was proposed here is between its proposal and its application. A leader that
// steps down forgets its proposals, although they may be committed. Then awaitBirths returns NotLeader.
func (r *replica) awaitBirths(ctx context.Context, term uint64) error {
	for r.splitting.Load() > 0 {
		changed := r.g.changed.wait()
		if r.splitting.Load() == 0 {
			break
		}
		select {
		case <-changed:
		case <-r.cutCh:
			return errs.New(errs.Unavailable, "multiraft.read", string(r.id), "the replica stopped")
		case <-ctx.Done():
			return &errs.Error{Kind: errs.Unavailable, Op: "multiraft.read", Subject: string(r.id), Detail: "the range is being split", Err: ctx.Err()}
		}
	}
	if !r.leads(term) {
		return r.g.notLeader("multiraft.read")
	}
	return nil
}

// newborn is a replica of a child whose rows are in the state and that must be started now.
type newborn struct {
	group topology.GroupID
	rec   record
	fresh bool // it has never run
}

// bear adds to b the effects that the births of the last Apply have on this replica's drive, and returns the replicas
// to start once b is committed. It runs in the goroutine that applies entries.
func (r *replica) bear(b *pebble.Batch) (out []newborn, err error) {
	p, ok := r.sm.(Parent)
	if !ok {
		return nil, nil
	}
	for _, birth := range p.Born() {
		n, here, err := r.bearOne(birth, b)
		if err != nil {
			return nil, err
		}
		if here {
			out = append(out, n)
			continue
		}
		spans, err := r.h.cfg.NewStateMachine(birth.Child).Spans(b)
		if err != nil {
			return nil, err
		}
		for _, s := range spans {
			if err := b.DeleteRange(s.Start, s.End, nil); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

func (r *replica) bearOne(birth topology.Birth, b *pebble.Batch) (n newborn, here bool, err error) {
	child, ok := birth.Of(r.id)
	if !ok {
		return n, false, nil
	}
	ds := r.ds
	rec := record{Format: rowFormat, Group: birth.Child, Replica: child.Child, Parent: r.id, ParentGroup: r.g.id}
	logged, err := ds.log.Meta(recordName(birth.Child))
	if err != nil {
		return n, false, err
	}
	born, err := ds.log.Meta(bornName(birth.Child))
	if err != nil {
		return n, false, err
	}
	at := point{birthIndex, birthTerm}
	switch {
	case logged != nil:
		var in record
		if err := parseRow(logged, &in); err != nil {
			return n, false, err
		}
		if in.Replica != child.Child || in.Phase != phaseReady {
			return n, false, nil // in the meantime, another replica of the group was created here
		}
	case born != nil:
		return n, false, nil // it was here, and was removed
	default:
		view, err := ds.log.View(string(child.Child))
		if err != nil {
			return n, false, err
		}
		in := rec
		in.Phase = phaseReady
		if err := view.Init(at.Term, recordName(birth.Child), encodeRow(in)); err != nil {
			return n, false, err
		}
	}
	c := configuration{Format: rowFormat, Index: at.Index}
	for _, m := range birth.Replicas {
		c.Servers = append(c.Servers, server{m.Child, m.Voter})
	}
	return newborn{birth.Child, rec, logged == nil && born == nil}, true, errors.Join(
		b.Set(rowKey(birth.Child, rowRecord), encodeRow(rec), nil),
		b.Set(rowKey(birth.Child, rowMarker), encodeRow(marker{rowFormat, at, c}), nil),
		b.Set(rowKey(birth.Child, rowApplied), encodeApplied(at), nil),
		b.Set(rowKey(birth.Child, rowConfig), encodeRow(c), nil))
}

// markBorn durably records that a child's replica was created, before that replica acts for the first time.
func (ds *driveStore) markBorn(rec record) error {
	if rec.Parent == "" {
		return nil
	}
	was, err := ds.log.Meta(bornName(rec.Group))
	if err != nil || was != nil {
		return err
	}
	return ds.log.SetMeta(bornName(rec.Group), []byte(rec.Replica))
}

// deliverChildren starts the new replicas. It does not wait: it is called by the parent's replica, for which the holder
// of the host's lock may be waiting.
func (r *replica) deliverChildren(children []newborn) {
	for _, n := range children {
		r.h.spawn(func() {
			if !r.h.lockAdmin(r.ds) {
				return
			}
			err := r.ds.startChild(n)
			r.h.admin.Unlock()
			if err != nil {
				r.h.cfg.Logger.Error("failed to start replica created by a split", "replica", n.rec.Replica, "drive", r.ds.d.ID.Short(), "err", err)
				return
			}
			if n.fresh {
				r.inherit(n.rec.Replica)
			}
			r.pokeSnapshot() // after the snapshot, a crash can no longer roll back the split
			r.raise(n)
		})
	}
}

// lockAdmin takes the host's lock and reports whether it did. It does not if the host or the drive is closing.
func (h *Host) lockAdmin(ds *driveStore) bool {
	select {
	case h.admin <- struct{}{}:
	case <-h.closing:
		return false // the holder of the lock may be waiting for the caller
	}
	if h.closed.Load() || h.drive(ds.d.ID) != ds {
		h.admin.Unlock()
		return false
	}
	return true
}

// startChild starts a replica whose rows and record exist. The caller holds the host's lock.
func (ds *driveStore) startChild(n newborn) error {
	if !ds.users.Enter() {
		return errs.New(errs.Closed, "multiraft.birth", string(n.rec.Replica), "the drive is closing")
	}
	defer ds.users.Leave()
	ds.mu.Lock()
	delete(ds.mu.held, n.group)
	have := ds.mu.replicas[n.group]
	ds.mu.Unlock()
	if have != nil {
		return nil
	}
	err := ds.startReplica(n.group, n.rec, n.fresh)
	switch {
	case errs.Is(err, errs.Corrupt):
		ds.setLost(n.group, n.rec.Replica, err)
	case err == nil && !n.fresh:
		ds.h.kick(n.group, false)
	}
	ds.endIfDropped(n.group)
	return err
}

// endIfDropped stops a replica that was just started if the drive was dropped in the meantime, perhaps before DropDrive
// could see that there was one more replica to stop. The caller is one of the drive's users, so the stores are still
// open.
func (ds *driveStore) endIfDropped(g topology.GroupID) {
	if ds.h.drive(ds.d.ID) == ds {
		return
	}
	ds.mu.Lock()
	r := ds.mu.replicas[g]
	ds.mu.Unlock()
	if r != nil {
		r.cut(nil)
		<-r.stopped
	}
}

// raise helps a new group to elect its first leader: on the node of the parent's leader, the child's replica starts an
// election as soon as most voters exist. Otherwise, no replica would start one before an election timeout has passed.
func (r *replica) raise(n newborn) {
	ctx, cancel := context.WithTimeout(r.ctx, bearPatience)
	defer cancel()
	child := r.h.replica(n.rec.Replica)
	if child == nil || r.lead.Load() == nil {
		return
	}
	t := &trans{child}
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 50 * time.Millisecond}
	for {
		if _, l := child.raft.LeaderWithID(); l != "" {
			return
		}
		voters, alive := 0, 0
		for _, s := range child.configuration().Servers {
			if s.Suffrage != raft.Voter {
				continue
			}
			voters++
			if to, e := t.route(s.ID); to != nil {
				if _, err := to.ConfirmTerm(ctx, e); err == nil {
					alive++
				}
			}
		}
		if _, voter := child.memberOf(child.id); voter && alive > voters/2 {
			if child.raft.CurrentTerm() == birthTerm { // no replica ever led in this term, so there is no lease to wait for
				_ = child.stand(ctx, birthTerm)
			}
			return
		}
		select {
		case <-time.After(backoff.Next()):
		case <-child.cutCh:
			return
		case <-ctx.Done():
			return
		}
	}
}

// ---- existing and missing children ----

// hold holds back a replica that is in the log but not in the state, if it is a child whose parent is on this drive and
// may apply the split again, or whose parent is itself held back for this reason. It reports whether it did so.
func (ds *driveStore) hold(l record, inLog, inState map[topology.GroupID]record) bool {
	for c := l; inState[c.Group].Replica != c.Replica; c = inLog[c.ParentGroup] {
		if p := inLog[c.ParentGroup]; c.Parent == "" || p.Replica != c.Parent || p.Phase != phaseReady {
			return false
		}
	}
	ds.mu.Lock()
	ds.mu.held[l.Group] = l
	ds.mu.Unlock()
	ds.h.group(l.Group, true)
	return true
}

// orphan gives up the held children of a replica that is lost or was destroyed, because their rows in the state will
// not come back.
func (ds *driveStore) orphan(parent topology.ReplicaID) {
	ds.mu.Lock()
	var gone []record
	for g, l := range ds.mu.held {
		if l.Parent == parent {
			gone = append(gone, l)
			delete(ds.mu.held, g)
		}
	}
	ds.mu.Unlock()
	for _, l := range gone {
		ds.setLost(l.Group, l.Replica, errs.New(errs.Corrupt, "multiraft.birth", string(l.Replica), "its parent's replica is gone, and with it its rows"))
	}
}

// missing creates the children that this replica should have created but did not, because it skipped their splits with
// a snapshot. They start empty. missing runs after an install and after a start.
func (r *replica) missing() {
	p, ok := r.sm.(Parent)
	if !ok {
		return
	}
	var births []topology.Birth
	err := r.withState("multiraft.birth", func(db pebble.Reader) (err error) {
		births, err = p.Births(db)
		return err
	})
	for _, b := range births {
		if child, ok := b.Of(r.id); ok && err == nil && r.h.lockAdmin(r.ds) {
			err = r.makeMissing(b.Child, child)
			r.h.admin.Unlock()
		}
	}
	if err != nil && !r.isCut.Load() {
		r.h.cfg.Logger.Error("failed to create replica for a split", "parent", r.id, "err", err)
	}
}

func (r *replica) makeMissing(g topology.GroupID, child topology.ChildReplica) error {
	ds := r.ds
	ds.mu.Lock()
	held, isHeld := ds.mu.held[g]
	ds.mu.Unlock()
	rec := record{Format: rowFormat, Group: g, Replica: child.Child, Empty: true, Parent: r.id, ParentGroup: r.g.id}
	if isHeld && held.Replica == child.Child {
		return ds.refill(held, rec)
	}
	born, err := ds.log.Meta(bornName(g))
	if err != nil || born != nil {
		return err
	}
	if logged, err := ds.log.Meta(recordName(g)); err != nil || logged != nil {
		return err // created by the split itself, or another replica of the group is here
	}
	exists, err := ds.createOnce(rec, 0, func(*pebble.Batch) error { return nil })
	if err != nil || exists {
		return err
	}
	return ds.startChild(newborn{g, rec, true})
}

// refill starts a held child empty, with its term and vote, if it has acknowledged nothing. Otherwise, the child is
// lost, because what it acknowledged can no longer be applied here.
func (ds *driveStore) refill(held, rec record) error {
	view, err := ds.log.View(string(held.Replica))
	if err != nil {
		return err
	}
	if last, err := view.LastIndex(); err != nil || last != 0 {
		ds.mu.Lock()
		delete(ds.mu.held, held.Group)
		ds.mu.Unlock()
		ds.setLost(held.Group, held.Replica, errs.New(errs.Corrupt, "multiraft.birth", string(held.Replica), "its parent was replaced from a snapshot after the split, which lacks its rows"))
		return err
	}
	err = ds.update(func(b *pebble.Batch) error { return b.Set(rowKey(rec.Group, rowRecord), encodeRow(rec), nil) })
	if err != nil {
		return err
	}
	return ds.startChild(newborn{held.Group, rec, false})
}

// admitInstall blocks other installs on the drive and rejects one whose rows overlap those of another group. The caller
// must call release when the install is finished.
func (r *replica) admitInstall(h streamHeader) (release func(), err error) {
	r.ds.installs.Lock()
	if err := r.checkInstall(h); err != nil {
		r.ds.installs.Unlock()
		return nil, err
	}
	return r.ds.installs.Unlock, nil
}

// checkInstall rejects a snapshot that is outdated (Conflict), or whose rows overlap those of another group (Busy). It
// is called on behalf of the sender of the snapshot, which may not know yet that the drive is closing (Closed).
func (r *replica) checkInstall(h streamHeader) error {
	ds := r.ds
	if !ds.users.Enter() {
		return errs.New(errs.Closed, "multiraft.install", string(r.id), "the drive is closing")
	}
	defer ds.users.Leave()
	if have := max(r.applied.Load(), r.markerPoint().Index); have >= h.Point.Index {
		return errs.Newf(errs.Conflict, "multiraft.install", string(r.id), "a snapshot at %d comes late: the state is at %d", h.Point.Index, have)
	}
	// All spans are from one point in time, because a split narrows one group and creates another in one step.
	snap := ds.db().NewSnapshot()
	defer func() { _ = snap.Close() }() // fails only if closed twice
	return ds.eachOther(snap, r.g.id, func(g topology.GroupID, theirs []topology.KeySpan) error {
		if !overlap(theirs, h.Spans) {
			return nil
		}
		if into, err := ds.pendingAbsorber(snap, g); err != nil || into == r.g.id {
			return err // the snapshot is from after their merge; see absorbOverlapped
		}
		ds.dropAbandoned(g)
		return errs.Newf(errs.Busy, "multiraft.install", string(r.id), "group %d has its rows there still", g)
	})
}

func overlap(these, those []topology.KeySpan) bool {
	for _, a := range these {
		for _, b := range those {
			if string(a.Start) < string(b.End) && string(b.Start) < string(a.End) {
				return true
			}
		}
	}
	return false
}

// eachOther calls fn with the spans of every group in the state except one, whether the group's replica runs, is lost
// or has yet to start. It also calls fn with the spans that an interrupted install of such a group will clear when it
// is repeated. It stops at fn's first error.
func (ds *driveStore) eachOther(state pebble.Reader, but topology.GroupID, fn func(topology.GroupID, []topology.KeySpan) error) error {
	return eachGroupRow(state, func(g topology.GroupID, kind byte, value []byte) (err error) {
		var theirs []topology.KeySpan
		switch {
		case g == but:
			return nil
		case kind == rowRecord:
			theirs, err = ds.h.cfg.NewStateMachine(g).Spans(state)
		case kind == rowInstall:
			var in install
			err = parseRow(value, &in)
			theirs = in.Spans
		default:
			return nil
		}
		if err != nil {
			return err
		}
		return fn(g, theirs)
	})
}
