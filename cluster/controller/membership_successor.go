package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A machine with an empty data directory and a valid token succeeds the node of its name that is down. It inherits the
// records of the drives, so it opens those that it still has, its empty directories replace the others like any emptied
// drive, and no other data moves. The predecessor then has joined earlier than its node, and never gets a session again
// (formerMachineRejection). That cannot be undone, so the successor first waits for longer than a reboot takes. Without
// a drive of the node, it also waits until the other nodes have all the data.

const (
	successorWait   = 5 * time.Minute
	successorNotice = time.Minute      // from its first request, so that an operator can stop a machine with the wrong name
	lastCopiesEvery = time.Minute      // between two searches of all metadata for one successor
	successorMemory = 30 * time.Second // a waiting successor asks every second
)

// successor is a machine that waits for the place of a node.
type successor struct {
	sighting
	sinceMS    int64     // its first request, in the store's time; 0 while that is not known
	searchedAt time.Time // when a search last found data that only the predecessor may have
}

// admitSuccessor is Admit for a valid token and a name that is in use. It returns Conflict if that node runs, and
// Unavailable while the machine must wait.
func (ms *membership) admitSuccessor(ctx context.Context, j JoinRequest, conflict error) ([]topology.Node, error) {
	t, err := ms.view.readTopology(ctx)
	if err != nil {
		return nil, err
	}
	n, known := t.Nodes[j.Node]
	if known && !n.Leaving && n.State == topology.NodeActive {
		return nil, errs.Newf(errs.Conflict, "join", string(j.Node), "there is a node %q already, and it counts as up. If this machine "+
			"replaces it, start this one again when 'cairn status' shows that node as down. Otherwise, choose another name", n.ID)
	}
	if !n.Leaving && (n.State != topology.NodeDown || n.Exclusion != nil) {
		return nil, conflict
	}
	if why := ms.successorObstacle(ctx, t, &n, &j); why != "" {
		return nil, errs.New(errs.Unavailable, rpc.JoinHeldOp, string(j.Node), why)
	}
	j.succeeds = n.DownSinceMS
	nodes, err := ms.Admit(ctx, j)
	if err == nil {
		ms.log.Warn("machine took the place of a lost node", "node", j.Node, "addresses", j.Addresses, "kept_drives", len(j.Drives))
		ms.mu.Lock()
		delete(ms.successors, j.Node)
		ms.mu.Unlock()
	}
	return nodes, err
}

// successorObstacle returns why a machine cannot take the place of a node yet, or "". A machine that waits also joins
// once the node has been removed.
func (ms *membership) successorObstacle(ctx context.Context, t *topology.Topology, n *topology.Node, j *JoinRequest) string {
	switch {
	case n.Leaving && len(j.Drives) > 0: // after the removal, checkKeptDrives would reject it
		return fmt.Sprintf("node %s is being removed, but this machine has its drives. To keep their data, run '%s --cancel' on another node",
			n.ID, plan.NodeRemoval(t, n.ID).Command)
	case n.Leaving:
		return fmt.Sprintf("the former node %s is still being removed: this one joins when that is done", n.ID)
	case j.Zone != "" && j.Zone != n.Zone:
		return fmt.Sprintf("node %s exists and is down. To take its place, start this machine with --zone %s. "+
			"Otherwise, choose another name", n.ID, n.Zone)
	}
	now, dueMS := ms.cfg.Groups.Time(), n.DownSinceMS+successorWait.Milliseconds()
	ms.updateSuccessor(n.ID, func(s *successor) {
		if s.sinceMS == 0 || time.Since(s.at) > successorMemory {
			s.sinceMS = now.UnixMilli()
		}
		s.sighting = sighting{j.Addresses, time.Now()}
		dueMS = max(dueMS, s.sinceMS+successorNotice.Milliseconds())
	})
	if !now.ReachedMS(dueMS) {
		return fmt.Sprintf("node %s exists and is down. Unless it returns, this machine takes its place at %s. "+
			"Stop it if it only lacks a mount or has the wrong name", n.ID, time.UnixMilli(dueMS).UTC().Format("15:04:05 UTC"))
	}
	if !ms.sessions.lease.peerStatesSettled() {
		return "the cluster is still finding out which nodes are up"
	}
	if len(j.Drives) == 0 && ms.mayHaveLastCopies(ctx, t, n.ID) {
		return fmt.Sprintf("node %s exists and is down, and may have the last copies of some data. Bring back the other nodes and drives "+
			"that are down. To give that data up, see docs/failures/lost-data.md", n.ID)
	}
	return ""
}

// checkKeptDrives rejects a joining machine that has drives, unless its node still uses one of them.
func (ms *membership) checkKeptDrives(ctx context.Context, j *JoinRequest) error {
	if len(j.Drives) == 0 {
		return nil
	}
	t, err := ms.view.readTopology(ctx)
	if err != nil || slices.ContainsFunc(j.Drives, func(id storage.DriveID) bool {
		return t.Drives[id].Node == j.Node && t.Drives[id].State != topology.DriveRemoved
	}) {
		return err
	}
	return errs.Newf(errs.InvalidArgument, "join", string(j.Node), "the cluster no longer uses the drives of this machine. "+
		"Keep their data until 'cairn verify' passes in the cluster. Then empty them, and start again")
}

// mayHaveLastCopies reports whether objects could be lost if no drive of a node that is down ever returns. Data
// that a recovery has left without rows does not count: it stays on those drives, where it can still be salvaged.
func (ms *membership) mayHaveLastCopies(ctx context.Context, t *topology.Topology, node topology.NodeID) bool {
	var needed []storage.DriveID
	for _, id := range plan.NodeRemoval(t, node).Drives {
		pgs, groups := plan.LastCopies(t, id)
		if groups > 0 {
			return true
		}
		if pgs+plan.UnreplicatedOn(t, id) > 0 {
			needed = append(needed, id)
		}
	}
	if len(needed) == 0 {
		return false
	}
	recent := false
	ms.updateSuccessor(node, func(s *successor) { recent = time.Since(s.searchedAt) < lastCopiesEvery })
	if recent {
		return true
	}
	if ms.onlyEmptyGroups(ctx, t, needed...) {
		return false
	}
	ms.updateSuccessor(node, func(s *successor) { s.searchedAt = time.Now() })
	return true
}

func (ms *membership) updateSuccessor(node topology.NodeID, change func(*successor)) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	s := ms.successors[node]
	change(&s)
	ms.successors[node] = s
}

// Successors returns the addresses of the machines that are asking this node for the place of another one.
func (ms *membership) Successors() map[topology.NodeID][]string {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return recentAddresses(ms.successors, successorMemory)
}
