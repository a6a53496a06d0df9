package multiraft

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// In a merge, each replica of the left range takes over the rows that the right range has on the same drive (design
// rule 24). These must be the same on all drives, and there whenever the replica gets to the merge:
//
//   - Before the merge is proposed, the drive of every replica of the left range confirms that it durably has the
//     frozen right range (ConfirmMerge). No crash rolls that back.
//   - The frozen rows are not destroyed while the left range's replica on the drive may still merge them
//     (pendingAbsorber).
//   - The right range's replica is stopped before its rows are read, so that it applies and installs nothing more. The
//     batch that takes them over marks it as gone. It is destroyed only after that batch is durable. After an earlier
//     crash, it runs again, still frozen, until the merge is replayed.
//   - A replica that skips the merge because of a snapshot replaces the frozen rows with those of the snapshot.
//   - A replica that lacks the frozen rows all the same stops, and is replaced.

// Absorber is a StateMachine whose commands can take over the rows of another group.
type Absorber interface {
	StateMachine
	// OnAbsorb sets the function that Apply must call before it reads the rows of the other group. It must fail if that
	// does, and otherwise leave no row that Spans returns for the other group.
	OnAbsorb(stop func(topology.GroupID) error)
	// MergeState returns what r says about the group. It may be called concurrently with all other methods.
	MergeState(r pebble.Reader) (topology.MergeState, error)
}

// A drive that is asked to confirm a merge waits for up to confirmTimeout until its replicas have caught up.
const (
	confirmTimeout = 2 * time.Second
	confirmPause   = 2 * time.Millisecond
)

// ConfirmMerge returns once the drives of all replicas of a group durably have both ranges at the generations in m. It
// returns the index of the configuration that it has asked. Call it in the process of the group's leader. Errors:
// NotLeader, Busy (a drive does not confirm).
func (h *Host) ConfirmMerge(ctx context.Context, id topology.GroupID, m topology.Merge) (configIndex uint64, err error) {
	r, err := h.leader("multiraft.merge", id)
	if err != nil {
		return 0, err
	}
	configIndex, members, err := h.Configuration(id)
	if err != nil {
		return 0, err
	}
	failed := make([]error, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			err := errGone("multiraft.merge", member.ID)
			if to, e := (&trans{r}).route(raft.ServerID(member.ID)); to != nil {
				err = to.ConfirmMerge(ctx, e, m)
			}
			if err != nil {
				failed[i] = &errs.Error{Kind: errs.Busy, Op: "multiraft.merge", Subject: string(member.ID), Detail: "its drive is not ready", Err: err}
			}
		})
	}
	wg.Wait()
	return configIndex, errors.Join(failed...)
}

func (w *way) ConfirmMerge(ctx context.Context, e Envelope, m topology.Merge) error {
	for try := 1; ; try++ {
		if err := w.to.ConfirmMerge(ctx, e, m); err == nil || !w.r.learns(ctx, &e, err, try) {
			return err
		}
	}
}

func (t receiver) ConfirmMerge(ctx context.Context, e Envelope, m topology.Merge) error {
	r, err := t.to(ctx, "multiraft.merge", e)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for {
		if ready, err := r.readyToMerge(m); err != nil {
			return err
		} else if ready {
			return r.awaitFlush(ctx)
		}
		if !retry.Sleep(ctx, confirmPause) {
			return errs.Newf(errs.Busy, "multiraft.merge", string(r.id), "the drive has not caught up with groups %d and %d", r.g.id, m.Right)
		}
	}
}

// readyToMerge reports whether the drive's state has both ranges at their generations. An error means that it never
// will.
func (r *replica) readyToMerge(m topology.Merge) (ready bool, err error) {
	other, _, _ := r.ds.replicaOf(m.Right)
	if other == nil {
		return false, errs.Newf(errs.Busy, "multiraft.merge", string(r.id), "the drive has no running replica of group %d", m.Right)
	}
	// If the other replica is being removed, it is cut first: either withState fails, or release sees the freeze.
	err = other.withState("multiraft.merge", func(db pebble.Reader) error {
		left, err1 := r.h.mergeState(db, r.g.id)
		right, err2 := r.h.mergeState(db, m.Right)
		if left.Generation > m.Generation || right.Generation > m.RightGeneration {
			return errs.New(errs.Conflict, "multiraft.merge", string(r.id), "the ranges have changed")
		}
		ready = left.Exists && right.Exists && left.Generation == m.Generation && right.Generation == m.RightGeneration
		return errors.Join(err1, err2)
	})
	return ready, err
}

// awaitFlush makes the drive's state durable. It does not wait for a slow drive beyond the end of ctx.
func (r *replica) awaitFlush(ctx context.Context) error {
	done := make(chan error, 1)
	r.spawn(func() { done <- r.ds.flush() })
	select {
	case err := <-done:
		return err
	case <-r.cutCh:
		return errGone("multiraft.merge", r.id)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (ds *driveStore) flush() error { return ds.update(func(*pebble.Batch) error { return nil }) }

func (h *Host) mergeState(state pebble.Reader, g topology.GroupID) (topology.MergeState, error) {
	if a, ok := h.cfg.NewStateMachine(g).(Absorber); ok {
		return a.MergeState(state)
	}
	return topology.MergeState{}, nil
}

// pendingAbsorber returns the group whose replica on this drive may still take over the rows of g, or 0 if there is
// none.
func (ds *driveStore) pendingAbsorber(state pebble.Reader, g topology.GroupID) (topology.GroupID, error) {
	right, err := ds.h.mergeState(state, g)
	if err != nil || right.Into == 0 {
		return 0, err
	}
	left, err := ds.h.mergeState(state, right.Into)
	if err != nil || !left.Exists || left.Generation != right.IntoGeneration {
		return 0, err
	}
	return right.Into, nil
}

// checkNotNeededByMerge returns nil if no merge needs the rows of a stopped replica, not even after a crash. Error:
// Busy.
func (ds *driveStore) checkNotNeededByMerge(g topology.GroupID) error {
	a, ok := ds.h.cfg.NewStateMachine(g).(Absorber)
	if !ok {
		return nil
	}
	err := ds.call(func() error {
		snap := ds.db().NewSnapshot()
		defer func() { _ = snap.Close() }() // fails only if closed twice
		// Rows that cannot be read are of no use to a merge either.
		if own, _ := a.MergeState(snap); own.Into != 0 {
			into, _ := ds.pendingAbsorber(snap, g)
			installing, _ := get(snap, rowKey(own.Into, rowInstall)) // then the other group's rows say nothing
			if into != 0 || installing != nil {
				return errs.Newf(errs.Busy, "multiraft.destroy", "", "group %d may still take over the rows of group %d", own.Into, g)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return ds.flush()
}

// stopAbsorbed stops the drive's replica of a group that was merged into r's. When it returns, that replica changes no
// row any more. Replicas wait only for those of later keys, so never for each other.
func (r *replica) stopAbsorbed(g topology.GroupID) {
	r.absorbs = append(r.absorbs, g)
	if other, _, _ := r.ds.replicaOf(g); other != nil {
		other.cut(errs.Newf(errs.Gone, "multiraft.merge", string(other.id), "the range was merged into group %d", r.g.id))
		other.writing.Lock()
		defer other.writing.Unlock()
		other.absorbed.Store(true)
	}
}

// absorb is called by the state machine before it takes over the rows of a group.
func (r *replica) absorb(g topology.GroupID) error {
	r.stopAbsorbed(g)
	in, err := get(r.ds.db(), rowKey(g, rowInstall))
	if in != nil {
		return errs.Newf(errs.Corrupt, "multiraft.merge", string(r.id), "the rows of group %d are replaced only in part", g)
	}
	return err
}

// markAbsorbed adds to b that the replicas which r has halted never run again.
func (r *replica) markAbsorbed(b *pebble.Batch) error {
	for _, g := range r.absorbs {
		if err := b.Set(rowKey(g, rowGone), []byte{rowFormat}, nil); err != nil {
			return err
		}
	}
	return nil
}

// absorbOverlapped halts the group that is frozen for r's, if a snapshot overlaps it, and returns its spans. The
// snapshot is newer than r's state, in which the range ends where the frozen one begins. So it is from after their
// merge.
func (r *replica) absorbOverlapped(h streamHeader) (spans []topology.KeySpan, err error) {
	err = r.ds.eachOther(r.ds.db(), r.g.id, func(g topology.GroupID, theirs []topology.KeySpan) error {
		if !overlap(theirs, h.Spans) {
			return nil
		}
		into, err := r.ds.pendingAbsorber(r.ds.db(), g)
		if into == r.g.id {
			r.stopAbsorbed(g)
			spans = append(spans, theirs...)
		}
		return err
	})
	return spans, err
}

// clearAbsorbed adds to b the removal of what absorbOverlapped has returned. b must also begin the install.
func (r *replica) clearAbsorbed(b *pebble.Batch, spans []topology.KeySpan) error {
	for _, s := range spans {
		if err := b.DeleteRange(s.Start, s.End, nil); err != nil {
			return err
		}
	}
	for _, g := range r.absorbs { // destroying the replica must not clear the spans of an install of its own
		if err := b.Delete(rowKey(g, rowInstall), nil); err != nil {
			return err
		}
	}
	return r.markAbsorbed(b)
}

// destroyAbsorbed destroys the replicas that r has halted, after the batch that marks them is committed. It does not
// wait. If it fails, DropMerged or the next start destroys them.
func (r *replica) destroyAbsorbed() {
	for _, g := range r.absorbs {
		r.h.spawn(func() {
			if err := r.h.dropGroup(r.ds, g); err != nil {
				r.h.cfg.Logger.Warn("failed to remove the replica of a merged range, will retry", "group", g, "drive", r.ds.d.ID.Short(), "err", err)
			}
		})
	}
	r.absorbs = nil
}

// DropMerged destroys the local replicas of ranges that were merged into others, except those whose rows a replica here
// has yet to take over, and the banned replicas of splits that a recovery has undone. It may be repeated.
// Errors as in DestroyReplica.
func (h *Host) DropMerged(t *topology.Topology) error {
	var failed []error
	h.groups.Range(func(k, _ any) bool {
		g := k.(topology.GroupID)
		if _, recorded := t.Groups[g]; recorded {
			return true
		}
		for _, ds := range h.openDrives() {
			if !t.Merged(g) && !ds.isAbandoned(g, t) {
				continue
			}
			if err := h.dropGroup(ds, g); !errs.Is(err, errs.Busy) {
				failed = append(failed, err)
			}
		}
		if t.Merged(g) {
			h.releaseGroup(g)
		}
		return true
	})
	return errors.Join(failed...)
}

// dropGroup destroys a drive's replica of a range that was merged into another one.
func (h *Host) dropGroup(ds *driveStore, g topology.GroupID) error {
	if !h.lockAdmin(ds) {
		return nil
	}
	defer h.admin.Unlock()
	var id topology.ReplicaID
	switch r, lost, held := ds.replicaOf(g); {
	case r != nil:
		id = r.id
	case lost.why != nil:
		id = lost.id
	case held.Replica != "":
		id = held.Replica
	default:
		return nil
	}
	// The merge has taken over the rows, but not the changes that only a banned replica has.
	return ds.remove(g, id, func() error { return ds.archiveIfNeeded(g, id, enoughCopies) })
}

// releaseGroup frees the local part of a group, unless it has a replica here.
func (h *Host) releaseGroup(g topology.GroupID) {
	select {
	case h.admin <- struct{}{}: // no replica starts meanwhile
		defer h.admin.Unlock()
		if !h.hasReplica(g) {
			h.groups.Delete(g)
		}
	default: // the next call does it
	}
}
