package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// A node with a majority of its own cannot tell from its drives that the store was recovered without it. So it commits
// nothing before its first announcement, and the system group's leader repeats that to the nodes that it regards as down.

const (
	firstAnnounceTimeout = 2 * time.Second // includes the handshakes; a node that is silent for longer counts as down
	refusalLifetime      = 5 * time.Second // a connection that is refused is tried again each second
)

// histories compares the generation of this node with those of the others.
type histories struct {
	*env
	view   *clusterView
	lease  *lease
	drives *localDrives

	peers       atomic.Pointer[map[topology.NodeID]peerGeneration] // at most peersMax; replaced under holdMu
	needsChoice atomic.Bool                                        // this node is superseded, and has changes that the store lacks
	driveEra    atomic.Uint64                                      // that the drives remembered at the start
	wake        chan struct{}                                      // wakes rejoinLoop

	holdMu   sync.Mutex                  // guards the rest
	start    startHold                   // see awaitSecondary
	stop     string                      // why the process must stop
	refusals map[topology.NodeID]refusal // the latest of each node that this one calls
	laterCA  time.Time                   // when one of them last showed a pki.LaterAuthorityError
}

func newHistories(e *env, view *clusterView, l *lease, drives *localDrives) *histories {
	h := &histories{
		env: e, view: view, lease: l, drives: drives,
		wake: make(chan struct{}, 1), refusals: map[topology.NodeID]refusal{}, start: startHold{ended: e.cfg.Cluster == nil},
	}
	h.peers.Store(&map[topology.NodeID]peerGeneration{})
	if e.cfg.ReadGeneration {
		e.cfg.Groups.SetReadOnly()
	}
	drives.generations.onChange = func() { h.updateHold(func() {}) }
	return h
}

type refusal struct {
	*rpc.Refusal
	at time.Time
}

// historyLoop looks for nodes of other generations.
func (h *histories) historyLoop(ctx context.Context, announce announceFunc) {
	h.awaitSecondary(ctx, announce)
	h.updateHold(func() { h.start.ended = h.start.ended || ctx.Err() == nil })
	for worker.Report(ctx, nil); retry.Sleep(ctx, pulse.Within(h.cfg.Cluster.SessionEvery)); worker.Report(ctx, nil) {
		ask := slices.DeleteFunc(h.view.OtherNodes(), func(id topology.NodeID) bool {
			if h.drives.generations.GenerationState() != generation.Current { // other superseded nodes may not know yet
				return false
			}
			if _, met := (*h.peers.Load())[id]; h.view.isNodeUp(id) {
				return met && h.CheckGeneration(id) == nil
			}
			return !h.view.LeadsSystem()
		})
		if len(ask) > 0 {
			announce(ctx, ask, callTimeout)
		}
		h.updateHold(func() {
			maps.DeleteFunc(h.refusals, func(_ topology.NodeID, r refusal) bool { return time.Since(r.at) > refusalLifetime })
		})
	}
}

// rejoinLoop does the work that takes too long for an announcement.
func (h *histories) rejoinLoop(ctx context.Context, announce func(context.Context)) {
	g := h.drives.generations
	for worker.Report(ctx, nil); ; worker.Report(ctx, nil) {
		var again <-chan time.Time
		if g.GenerationState() != generation.Current {
			again = time.After(h.cfg.Cluster.SessionEvery)
		}
		select {
		case <-ctx.Done():
			_ = h.drives.saveGeneration(context.WithoutCancel(ctx)) // a drive that cannot store it fails
			return
		case <-h.wake:
		case <-again:
		}
		worker.Fail(ctx, h.drives.saveGeneration(context.WithoutCancel(ctx)))
		if g.GenerationState() == generation.Current {
			continue
		}
		_ = h.rejoin(ctx, false) // the hold says what the node waits for
		if g.GenerationState() == generation.Current {
			announce(ctx)
		}
	}
}

// announceFunc is sessions.announceToAll.
type announceFunc func(context.Context, []topology.NodeID, time.Duration)

// updateHold changes what is known, and then decides whether this node may commit.
func (h *histories) updateHold(change func()) {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	change()
	h.applyHoldLocked()
}

// applyHoldLocked passes the decision to the replicas. The caller holds holdMu.
func (h *histories) applyHoldLocked() {
	t, why := h.view.Topology(), ""
	own := topology.EraOf(t.Version)
	for id, r := range h.refusals {
		switch {
		case t.Version == 0:
		case r.Era > own && r.Removed && h.view.LeadsSystem():
			h.stop = forkedReason
		case r.Era > own:
			why = fmt.Sprintf("node %s has metadata from a later recovery, and rejects this node: %v", id, r.Err)
		case own > 0 && r.Removed && t.Nodes[id].State != topology.NodeRemoved && h.view.LeadsSystem():
			why = fmt.Sprintf("the store has two histories: node %s has removed this node, which was recovered without it. Shut one of them down permanently", id)
		}
	}
	state := h.drives.generations.GenerationState()
	if state != generation.Superseded {
		h.needsChoice.Store(false)
	}
	lost := state != generation.Current && !h.cfg.ReadGeneration
	switch {
	case h.stop != "":
		why = h.stop
	case lost:
		why = h.supersededText()
	case time.Since(h.laterCA) < refusalLifetime && !h.lease.isReady(): // an unproven claim must not stop a node that serves
		why = "another node has a later cluster CA, so the cluster has continued without this one. Run 'cairn status' there. If this node was removed and 'cairn verify' passes there, empty it, and let it join again"
	case !h.start.ended:
		why = h.start.reason()
	}
	h.cfg.Groups.HoldWrites(why)
	h.cfg.Groups.SetSuspended(lost || h.stop != "" || h.start.forbidsReads())
}

// stopReason returns why the process must stop, or "".
func (h *histories) stopReason() string {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	return h.stop
}

// NoteRefusal takes the error of a connection to another node. Nodes that refuse each other cannot compare their
// copies, so their eras decide. Only a later era stops this node: both sides may have removed each other, and a node
// that lags may not know that the name has joined again.
func (h *histories) NoteRefusal(err error) {
	if _, later := errors.AsType[pki.LaterAuthorityError](err); later {
		h.updateHold(func() { h.laterCA = time.Now() })
	}
	r, ok := errors.AsType[*rpc.Refusal](err)
	if !ok {
		return
	}
	h.updateHold(func() { h.refusals[r.Node] = refusal{r, time.Now()} })
}

// convertAll converts at most replicasMax IDs.
func convertAll[To, From ~string](ids []From) (out []To) {
	for _, id := range ids[:min(len(ids), replicasMax)] {
		out = append(out, To(id))
	}
	return out
}
