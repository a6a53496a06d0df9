package multiraft

import (
	"fmt"
	"math"
	"slices"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// The primary of two machines also acknowledges writes while the other one is away (mirror.go). If that one is
// recovered, or was recovered already, only the primary has these writes, and must not yield as a mere ancestor. So a
// leader marks its replica durably before it acknowledges the first of them, and removes the mark when the other
// machine has received the last (replica.unshared). Writes that were only in flight at a failure leave no mark.
//
// The absence of a mark proves nothing if the other machine was put back from a snapshot (generation.Ancestor.Mirrored).

// unsharedName is the row of the log with the mark. It contains the ID of the replica; that of an earlier replica means
// nothing.
func unsharedName(g topology.GroupID) string { return fmt.Sprintf("unshared/%016x", uint64(g)) }

// loadUnshared reads the mark. It has no index, so it covers the whole log.
func (r *replica) loadUnshared() error {
	r.savingUnshared = make(chan struct{}, 1)
	id, err := r.ds.log.Meta(unsharedName(r.g.id))
	if err == nil && topology.ReplicaID(id) == r.id {
		last, _ := r.view.Last()
		r.unshared.Store(max(last, r.markerPoint().Index))
	}
	return err
}

// noteUnshared must succeed before the result of an entry is returned that the other machine lacks.
// Error: OutcomeUnknown.
func (r *replica) noteUnshared(index uint64, command []byte) error {
	if c, ok := r.sm.(WriteClassifier); ok && !c.IsClientWrite(command) {
		return nil
	}
	r.savingUnshared <- struct{}{}
	var err error
	if r.unshared.Load() == 0 {
		err = r.saveUnshared([]byte(r.id))
	}
	if err == nil {
		raise(&r.unshared, index)
	}
	<-r.savingUnshared
	if err != nil || r.isCut.Load() { // it may have yielded in the meantime
		return &errs.Error{Kind: errs.OutcomeUnknown, Op: "multiraft.propose", Subject: string(r.id), Detail: "the leader stopped", Err: err}
	}
	for _, s := range r.configuration().Servers { // an idle member reports nothing more
		r.shareWith(topology.ReplicaID(s.ID), r.peerHas(topology.ReplicaID(s.ID)))
	}
	return nil
}

// shareWith takes how far a member has the leader's log. Another local replica may have a mark from an earlier term.
func (r *replica) shareWith(id topology.ReplicaID, index uint64) {
	if r.h.cfg.Remote == nil {
		return
	}
	for _, local := range r.g.replicas() {
		if local.unshared.Load() == 0 {
			continue
		}
		if _, certain, _ := r.mirrorOf(id); certain {
			local.noteShared(index)
		}
	}
}

// noteShared removes the mark if the other machine has the log up to index, and that suffices. It does not wait.
func (r *replica) noteShared(index uint64) {
	suffices := func() bool {
		last := r.unshared.Load()
		return last != 0 && last <= index
	}
	if !suffices() {
		return
	}
	r.h.spawn(func() {
		r.savingUnshared <- struct{}{}
		defer func() { <-r.savingUnshared }()
		if suffices() && r.saveUnshared(nil) == nil { // an error fails the drive
			r.unshared.Store(0)
		}
	})
}

func (r *replica) saveUnshared(value []byte) error {
	if !r.ds.users.Enter() {
		return errGone("multiraft.unshared", r.id)
	}
	defer r.ds.users.Leave()
	return r.ds.log.SetMeta(unsharedName(r.g.id), value)
}

// lacksUnshared reports whether a member on the other machine may lack an acknowledged write, however little it lags.
func (r *replica) lacksUnshared(id topology.ReplicaID) bool {
	if !slices.ContainsFunc(r.g.replicas(), func(local *replica) bool { return local.unshared.Load() != 0 }) {
		return false
	}
	possible, _, _ := r.mirrorOf(id)
	return possible
}

// hasUnshared reports whether this process has acknowledged writes that the other machine lacks.
func (h *Host) hasUnshared() (has bool) {
	h.replicas.Range(func(_, v any) bool {
		r := v.(*replica)
		has = r.unshared.Load() != 0 && !h.outs.has(r.id)
		return !has
	})
	return has
}

// noteLeader removes the mark if the leader is on the other machine, because a leader has every acknowledged write.
func (r *replica) noteLeader(leader topology.ReplicaID) {
	if r.unshared.Load() == 0 {
		return
	}
	if _, other, _ := r.mirrorOf(leader); other {
		r.noteShared(math.MaxUint64)
	}
}
