package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/cluster/pki"
	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/pulse"
	"cairn/storage/retry"
	"cairn/storage/worker"
)

// A node with a majority of its own cannot tell from its drives that the store was recovered without it. So each
// announcement carries the copies of the metadata in both directions (package lineage). A node commits nothing before
// its first announcement, and the system group's leader repeats it to the nodes that it regards as down.

const (
	firstAnnounceTimeout = 2 * time.Second // includes the handshakes; a node that is silent for longer counts as down
	refusalLifetime      = 5 * time.Second // a connection that is refused is tried again each second
)

// Releases before 0.5.0 read the first two texts, and rejected.txt contains the last two, so they must not change.
const (
	removalOpFormat    = "member in era %d" // the operation in the refusal of a removed node
	forkedReason       = "This machine was removed from the cluster, which was recovered without it"
	twoHistoriesReason = "The store has two histories, because this machine and another one each continued without the other"
)

// histories is what a node knows about other histories of its store.
type histories struct {
	*env
	view   *clusterView
	lease  *lease
	drives *localDrives

	holdMu    sync.Mutex                 // guards the rest
	announced bool                       // the first announcement has ended
	awaited   []cluster.NodeID           // see awaitSecondary
	met       map[cluster.NodeID]bool    // until announced
	stop      string                     // why the process must stop
	refusals  map[cluster.NodeID]refusal // the latest of each node that this one calls
	laterCA   time.Time                  // when one of them last showed a pki.LaterAuthorityError
	losers    map[cluster.NodeID]bool    // nodes that had a second history at their last announcement
}

type refusal struct {
	*rpc.Refusal
	at time.Time
}

// historyLoop looks for nodes that have continued without this one.
func (h *histories) historyLoop(ctx context.Context, quarantined func(cluster.NodeID) error, announce announceFunc) {
	announce(ctx, h.view.OtherNodes(), firstAnnounceTimeout)
	h.awaitSecondary(ctx, quarantined, announce)
	h.updateHold(func() { h.announced = ctx.Err() == nil })
	for worker.Report(ctx, nil); retry.Sleep(ctx, pulse.Within(h.cfg.Cluster.SessionEvery)); worker.Report(ctx, nil) {
		ask := slices.DeleteFunc(h.view.OtherNodes(), func(id cluster.NodeID) bool {
			if h.drives.suspension.isActive() { // other lost nodes may not know yet
				return false
			}
			if h.view.isNodeUp(id) {
				return quarantined(id) == nil // otherwise, this node may have missed its return
			}
			return !h.view.LeadsSystem()
		})
		if len(ask) > 0 {
			announce(ctx, ask, callTimeout)
		}
		h.updateHold(func() {
			maps.DeleteFunc(h.refusals, func(_ cluster.NodeID, r refusal) bool { return time.Since(r.at) > refusalLifetime })
			nodes := h.view.Topology().Nodes
			maps.DeleteFunc(h.losers, func(id cluster.NodeID, _ bool) bool { return nodes[id].State == cluster.NodeRemoved })
		})
	}
}

// awaitSecondary keeps a former primary from serving its old state only because it has booted first.
func (h *histories) awaitSecondary(ctx context.Context, quarantined func(cluster.NodeID) error, announce announceFunc) {
	t, err := readLoggedTopology(h.cfg.Groups)
	if err != nil {
		return
	}
	others := slices.DeleteFunc(secondariesOf(t, h.cfg.Node), func(id cluster.NodeID) bool { return quarantined(id) != nil })
	waits := func() (waits bool) {
		h.updateHold(func() {
			h.awaited = others
			waits = len(others) > 0 && !slices.ContainsFunc(others, func(id cluster.NodeID) bool { return h.met[id] })
		})
		return waits
	}
	for end := time.Now().Add(secondaryWait); waits() && time.Now().Before(end) && retry.Sleep(ctx, h.cfg.Cluster.SessionEvery); {
		h.logOnce("secondary", slog.LevelWarn, h.cfg.Groups.WritesHeld())
		announce(ctx, others, firstAnnounceTimeout)
	}
}

// announceFunc is sessions.announceToAll.
type announceFunc func(context.Context, []cluster.NodeID, time.Duration)

// noteMet records that a node has shown its metadata, or has refused this one.
func (h *histories) noteMet(id cluster.NodeID) {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	if !h.announced {
		h.met[id] = true
	}
}

// updateHold changes what is known, and then decides whether this node may commit.
func (h *histories) updateHold(change func()) {
	h.holdMu.Lock()
	lost := &h.drives.suspension.lost
	before := lost.Load()
	change()
	h.applyHoldLocked()
	// After a stop, rejected.txt keeps the node out instead, and the operator may start it alone.
	if h.stop != "" || h.announced && !h.drives.suspension.isActive() {
		h.drives.suspension.followReplicas(h.serves())
	}
	changed := lost.Load() != before
	h.holdMu.Unlock()
	if changed {
		_ = h.drives.writeRegistry() // it logs an error, and is repeated
	}
}

// applyHoldLocked passes the decision to the replicas. The caller holds holdMu.
func (h *histories) applyHoldLocked() {
	t, why := h.view.Topology(), ""
	own := cluster.EraOf(t.Version)
	for id, r := range h.refusals {
		switch {
		case t.Version == 0:
		case r.Era > own && r.Removed && h.view.LeadsSystem():
			h.stop = forkedReason
		case r.Era > own:
			why = fmt.Sprintf("node %s has metadata from a later recovery, and rejects this node: %v", id, r.Err)
		case own > 0 && r.Removed && t.Nodes[id].State != cluster.NodeRemoved && h.view.LeadsSystem():
			why = fmt.Sprintf("the store has two histories: node %s has removed this node, which was recovered without it. Shut one of them down permanently", id)
		}
	}
	lost := h.drives.suspension.isActive()
	switch {
	case h.stop != "":
		why = h.stop
	case h.drives.suspension.holdsForRecovery():
		why = "this node waits for a second recovery. Run 'cairn recover' on it, or delete " + againName + " in its data directory and restart it"
	case lost: // lost nodes may have a majority of their own
		why = "the store was recovered without this node, which rejoins once the other nodes serve all metadata. Run 'cairn status' there. If they are lost, see \"Lost nodes and drives that return\" in docs/recovery.md"
	case time.Since(h.laterCA) < refusalLifetime && !h.lease.isReady(): // an unproven claim must not stop a node that serves
		why = "another node has a later cluster CA, so the cluster has continued without this one. Run 'cairn status' there. If this node was removed and 'cairn verify' passes there, empty it, and let it join again"
	case !h.announced && len(h.awaited) > 0:
		why = fmt.Sprintf("this node waits up to two minutes for %s, because the store may have been recovered there. Start that machine",
			strings.Join(convertAll[string](h.awaited), ", "))
	case !h.announced:
		why = startHoldReason
	}
	h.cfg.Groups.HoldWrites(why)
	h.cfg.Groups.SetSuspended(lost || h.stop != "")
}

const startHoldReason = "this node is asking the others whether they were recovered without it"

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
	if !r.Removed && r.Err.Kind == errs.Foreign { // a release before 0.5.0 sends only the text
		_, err := fmt.Sscanf(r.Err.Op, removalOpFormat, &r.Era)
		r.Removed = err == nil
	}
	h.updateHold(func() { h.refusals[r.Node] = refusal{r, time.Now()} })
	h.noteMet(r.Node)
}

// storedNodeBans returns nothing while the drives open or close, because their copies may show a history that loses.
func (h *histories) storedNodeBans() []string {
	h.mu.Lock()
	closed := h.drives.closed
	h.mu.Unlock()
	if closed || !h.drives.opened.Load() || h.stopReason() != "" {
		return nil
	}
	return convertAll[string](h.drives.suspension.lostNodes().Bans)
}

// announcement is what the request and the response have in common.
type announcement interface {
	GetHello() *nodepb.Hello
	GetCopies() []*nodepb.MetadataCopy
	GetNodeBans() []string
}

// meet compares the copies here with those of another node, and reports whether that belongs to this node's history or
// to a later one. A node in quarantine bans nothing here: without the proof that the store serves, its copies may be
// the last ones.
func (h *histories) meet(from announcement, serves, quarantined bool) bool {
	node, copies := from.GetHello().GetNode(), CopiesFromWire(from.GetCopies())
	suspension := h.drives.suspension
	lost := suspension.announcedBy(from, copies[cluster.SystemGroup])
	missed := suspension.hasMissed(lost.SuspendedIn)
	var verdict lineage.Verdict
	if quarantined && missed || suspension.holdsForRecovery() {
		verdict = h.cfg.Groups.Compare(copies, serves)
	} else if verdict = h.cfg.Groups.Meet(copies, serves); verdict == lineage.Ancestor {
		h.log.Warn("store was recovered without this node, replacing its metadata", "by", node)
	}
	h.holdMu.Lock()
	if verdict == lineage.Wins {
		h.losers[cluster.NodeID(node)] = true
	} else if len(copies[cluster.SystemGroup].Replicas) > 0 { // a node that is stopping has none
		delete(h.losers, cluster.NodeID(node))
	}
	h.holdMu.Unlock()
	switch verdict {
	case lineage.Wins:
		h.logErrorOnce("history "+node, fmt.Sprintf("node %s has a second history of the store, and stops: see \"Two histories\" in docs/recovery.md", node))
	case lineage.Loses:
		h.updateHold(func() { h.stop = twoHistoriesReason })
	}
	follows := verdict == lineage.Same || verdict == lineage.Ancestor
	if follows && missed {
		h.updateHold(func() {
			if lost.SuspendedIn > suspension.lostNodes().SuspendedIn {
				suspension.lost.Store(&lost)
			}
		})
	}
	return follows
}

// rejectForgotten returns why a node that the recovered metadata lacks must stop, or "" if this node cannot be sure.
func (h *histories) rejectForgotten(node cluster.NodeID) string {
	if !h.view.LeadsSystem() || !h.serves() {
		return ""
	}
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	h.losers[node] = true
	return twoHistoriesReason
}

// SecondHistories returns the nodes that have stopped because they have a second history of the store.
func (h *histories) SecondHistories() []cluster.NodeID {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	return slices.Sorted(maps.Keys(h.losers))
}

// serves returns lineage.Copy.Serves. A node that has lost its majority does not serve, so a restore may replace it.
func (h *histories) serves() bool { return h.lease.isReady() && h.lease.connected() }

func copiesToWire(all map[cluster.GroupID]lineage.Copy) (out []*nodepb.MetadataCopy) {
	for g, c := range all {
		out = append(out, &nodepb.MetadataCopy{
			Group: uint64(g), Replicas: convertAll[string](c.Replicas), Bans: convertAll[string](c.Bans),
			Restored: uint64(c.Lineage.Restored), Recoveries: c.Lineage.Recoveries, Serves: c.Serves, Unshared: c.Unshared,
		})
	}
	return out
}

// CopiesFromWire returns the copies of the metadata that an announcement describes.
func CopiesFromWire(all []*nodepb.MetadataCopy) map[cluster.GroupID]lineage.Copy {
	out := map[cluster.GroupID]lineage.Copy{}
	for _, c := range all[:min(len(all), replicasMax)] {
		out[cluster.GroupID(c.Group)] = lineage.Copy{
			Replicas: convertAll[cluster.ReplicaID](c.Replicas), Bans: convertAll[cluster.ReplicaID](c.Bans),
			Lineage: lineage.Lineage{Restored: cluster.Era(c.Restored), Recoveries: c.Recoveries}, Serves: c.Serves, Unshared: c.Unshared,
		}
	}
	return out
}

// convertAll converts at most replicasMax IDs.
func convertAll[To, From ~string](ids []From) (out []To) {
	for _, id := range ids[:min(len(ids), replicasMax)] {
		out = append(out, To(id))
	}
	return out
}
