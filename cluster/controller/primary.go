package controller

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// The primary of two machines has a majority alone, so only the other machine can tell it that the store was recovered
// while it was off. Neither time nor its own records can: a machine that was recorded as down may have returned and been
// recovered. So each start waits for that machine, until an operator names it as lost. That word lasts for the
// rest of the machine's outage.

// aloneName is the file in the data directory with an aloneRecord. Without it, a start only waits again.
const aloneName = "alone.json"

// aloneRecord has the outages in which an operator has named nodes as lost.
type aloneRecord struct {
	Format      int                       `json:"format"`
	DownSinceMS map[topology.NodeID]int64 `json:"down_since_ms"` // topology.Node.DownSinceMS, which identifies an outage
}

// covers reports whether a node has not returned since it was named as lost.
func (r *aloneRecord) covers(n topology.Node) bool {
	since, named := r.DownSinceMS[n.ID]
	return named && n.State == topology.NodeDown && n.DownSinceMS == since
}

// secondariesOf returns the nodes that may have been recovered without a node whose machine needs no other one for a
// majority.
func secondariesOf(t *topology.Topology, node topology.NodeID) []topology.NodeID {
	domains, replicas := topology.NewDomains(t.SortedDrives()), t.Groups[topology.SystemGroup].Replicas
	for _, isOwn := range []func(topology.NodeID) bool{
		func(n topology.NodeID) bool { return domains.Machine(n) == domains.Machine(node) },
		func(n topology.NodeID) bool { return n == node }, // all nodes may be on one machine
	} {
		votes := map[bool]int{}
		var others []topology.NodeID
		for _, r := range replicas {
			n := t.Drives[r.Drive].Node
			if r.Voter {
				votes[isOwn(n)]++
			}
			if state := t.Nodes[n].State; !isOwn(n) && (state == topology.NodeActive || state == topology.NodeDown) {
				others = append(others, n)
			}
		}
		if votes[true] > votes[false] && len(others) > 0 {
			slices.Sort(others)
			return slices.Compact(others)
		}
	}
	return nil
}

// startHold is the state of the hold with which a node of a cluster starts.
type startHold struct {
	ended      bool
	examined   bool              // the next two are known
	awaited    []topology.NodeID // see secondariesOf
	noTopology bool              // no open drive has it, so a disk that is mounted later may show that this node is a primary
}

// forbidsReads reports whether this node may be a former primary, whose replicas could serve the past without any other.
func (s *startHold) forbidsReads() bool {
	return !s.ended && (!s.examined || s.noTopology || len(s.awaited) > 0)
}

// reason returns why the node may not commit before the hold has ended.
func (s *startHold) reason() string {
	switch {
	case len(s.awaited) > 0:
		names := convertAll[string](s.awaited)
		return fmt.Sprintf("this node waits for %s, because the store may have been recovered there. Start that machine. "+
			"If it is lost, run 'cairn recover --lost %s'", strings.Join(names, ", "), strings.Join(names, ","))
	case s.noTopology:
		return noContactText
	}
	return startHoldReason
}

const startHoldReason = "this node is asking the others whether they were recovered without it"

// awaitSecondary makes the first announcement, and repeats it until this node cannot be a former primary, or ctx ends.
func (h *histories) awaitSecondary(ctx context.Context, announce announceFunc) {
	h.examineStart()
	for {
		announce(ctx, h.view.OtherNodes(), firstAnnounceTimeout)
		h.examineStart()
		if h.mayEndStart() || !retry.Sleep(ctx, h.cfg.Cluster.SessionEvery) {
			return
		}
		if len(h.AwaitedNodes()) > 0 && h.drives.generations.GenerationState() == generation.Current {
			h.logOnce("secondary", slog.LevelWarn, h.cfg.Groups.WritesHeld())
		}
		worker.Report(ctx, nil)
	}
}

// examineStart finds the nodes for which the start must wait.
func (h *histories) examineStart() {
	var awaited []topology.NodeID
	t, err := readLoggedTopology(h.cfg.Groups)
	known := err == nil && t != nil && t.Version > 0
	if known {
		var alone aloneRecord
		if _, err := readJSON(h.cfg.FS, filepath.Join(h.cfg.DataDir, aloneName), &alone); err != nil {
			alone = aloneRecord{}
		}
		awaited = slices.DeleteFunc(secondariesOf(t, h.cfg.Node), func(id topology.NodeID) bool { return alone.covers(t.Nodes[id]) })
	}
	noTopology := !known && len(h.view.OtherNodes()) > 0
	h.updateHold(func() { h.start.examined, h.start.awaited, h.start.noTopology = true, awaited, noTopology })
}

// mayEndStart reports whether this node would have learned of a later generation by now. Its own generation proves
// nothing, because that changes when a disk is mounted late.
func (h *histories) mayEndStart() bool {
	own := h.drives.generations.Generation().ID
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	for id, peer := range *h.peers.Load() {
		// A node that acts has either been running all the time, or has ended the same wait.
		if slices.Contains(h.start.awaited, id) || (!peer.Held && peer.ID == own) {
			return true
		}
	}
	for id := range h.refusals { // applyHoldLocked decides what these mean
		if h.start.noTopology || slices.Contains(h.start.awaited, id) {
			return true
		}
	}
	return h.cfg.ReadGeneration || !h.start.forbidsReads()
}

// AwaitedNodes returns the nodes of the other machine while the start of this node waits for them.
func (h *histories) AwaitedNodes() []topology.NodeID {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	if h.start.ended {
		return nil
	}
	return h.start.awaited
}

// StopAwaiting ends the wait for AwaitedNodes, which an operator has named as lost.
func (h *histories) StopAwaiting() { h.updateHold(func() { h.start.ended = true }) }

// RecordLostSecondaries keeps later starts from waiting for those of some nodes that are down. Call it when the wait of
// this start has ended, and repeat it after an error.
func (h *histories) RecordLostSecondaries(ctx context.Context, lost []string) error {
	t, err := h.view.readTopology(ctx)
	if err != nil {
		return err
	}
	alone := aloneRecord{Format: 1, DownSinceMS: map[topology.NodeID]int64{}}
	for _, id := range secondariesOf(t, h.cfg.Node) {
		returned := time.Since((*h.peers.Load())[id].at) <= refusalLifetime
		switch n := t.Nodes[id]; {
		case returned || !slices.Contains(lost, string(id)):
		case n.State != topology.NodeDown:
			return errs.Newf(errs.Unavailable, "recover", "", "node %s is not recorded as down yet", id)
		default:
			alone.DownSinceMS[id] = n.DownSinceMS
		}
	}
	if len(alone.DownSinceMS) == 0 {
		return nil
	}
	return writeJSON(h.cfg.FS, filepath.Join(h.cfg.DataDir, aloneName), alone)
}
