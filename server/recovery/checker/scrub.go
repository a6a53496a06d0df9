package checker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/retry"
)

// MetadataScrub is the worker that reads all blocks of the metadata on this node's drives. Requests and MetadataCheck
// read only the leaders' replicas, so damage of the others would stay unnoticed until they are needed.
type MetadataScrub struct {
	Node    *Node
	Delay   time.Duration // see FirstScrubDelay
	next    time.Time     // zero before the first step
	retryAt time.Time     // earliest time for another attempt to replace known damage
}

// FirstScrubDelay is the time from a start to the first scrub, so that a node that restarts daily is scrubbed, too.
const FirstScrubDelay = 15 * time.Minute

// Name implements worker.Worker.
func (*MetadataScrub) Name() string { return "metadata scrub" }

// Step implements worker.Worker.
func (w *MetadataScrub) Step(ctx context.Context) (_ int64, _ bool, err error) {
	n, resumed := w.Node, time.Now()
	var replaced []storage.DriveID
	defer func() { err = errors.Join(err, n.recordDamage(replaced)) }()
	if w.next.IsZero() {
		w.next = resumed.Add(w.Delay)
	}
	// The scrubs of IntactReplicas find damage, too.
	if resumed.Before(w.next) && (resumed.Before(w.retryAt) || len(n.Groups.Damaged()) == 0) && len(n.unconfirmedDamage()) == 0 {
		return 0, false, nil
	}
	found, err := n.Groups.Scrub(ctx, func() {
		retry.Sleep(ctx, pauseFactor*time.Since(resumed))
		resumed = time.Now()
	})
	if err != nil {
		return 0, false, err
	}
	w.next = time.Now().Add(checkInterval)
	if len(found) == 0 {
		return 0, false, nil
	}
	_ = n.recordDamage(nil) // now, because the other nodes may take an hour. The deferred call reports a failure
	w.retryAt = time.Now().Add(recheckInterval)
	// Another node may be about to discard its own store, so only replicas that were just read count.
	intact, err := n.IntactReplicas(ctx)
	if err != nil {
		return 0, false, err
	}
	for _, d := range found {
		if hasQuorumWithout(n.Controller.Topology(), n.Groups.Status(), d.Drive, intact) {
			n.Logger.Error("metadata damaged, replacing it from the other replicas", "drive", d.Drive.Short(), "err", d.Err)
			d.Discard()
			replaced = append(replaced, d.Drive)
			continue
		}
		// The rest of the store is still readable, and may be the only copy.
		n.Logger.Error("metadata damaged, and too few intact replicas are available to replace it: back up the metadata, and bring back missing drives", "drive", d.Drive.Short(), "err", d.Err)
	}
	return int64(len(found)), false, nil
}

// remoteScrubTimeout limits the time in which another node reads all of its metadata without a pause.
const remoteScrubTimeout = time.Hour

// IntactReplicas scrubs the metadata on all nodes now, and returns the replicas that run on undamaged drives. The
// replicas of a node that does not respond are missing. Error: ctx's.
func (n *Node) IntactReplicas(ctx context.Context) (map[cluster.ReplicaID]bool, error) {
	var (
		mu     sync.Mutex
		wg     sync.WaitGroup
		intact = map[cluster.ReplicaID]bool{}
	)
	for id, peer := range n.Controller.Topology().Nodes {
		if n.Peers == nil || id == n.Self || peer.State == cluster.NodeRemoved {
			continue
		}
		wg.Go(func() {
			ids, err := n.scrubMetadata(ctx, id)
			if err != nil {
				n.Logger.Warn("cannot scrub metadata of another node", "peer", id, "err", err)
			}
			mu.Lock()
			defer mu.Unlock()
			for _, id := range ids {
				intact[cluster.ReplicaID(id)] = true
			}
		})
	}
	here, _ := n.Groups.Intact(ctx) // its error is ctx's
	wg.Wait()
	for _, id := range here {
		intact[id] = true
	}
	return intact, ctx.Err()
}

func (n *Node) scrubMetadata(ctx context.Context, id cluster.NodeID) (intact []string, err error) {
	conn, err := n.Peers.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, remoteScrubTimeout)
	defer cancel()
	resp, err := nodepb.NewStatusClient(conn).ScrubMetadata(ctx, &nodepb.ScrubMetadataRequest{})
	return resp.GetIntact(), err
}

// DamagedMetadata returns the damage that the latest scrub has found on this node's drives, for status.
func (n *Node) DamagedMetadata() (problems []status.Problem) {
	t := n.Controller.Topology()
	var earlier []multiraft.Damage
	for _, id := range n.unconfirmedDamage() {
		earlier = append(earlier, multiraft.Damage{Drive: id, Err: errors.New("before the drive was opened again")})
	}
	for _, d := range slices.Concat(earlier, n.Groups.Damaged()) {
		problems = append(problems, status.Problem{
			Kind: verify.KindReplica, Drive: n.Controller.DriveDir(t.Drives[d.Drive]),
			Detail: fmt.Sprintf("the scrub of node %s found a damaged table (%v). cairn replaces it when enough other replicas are intact. If this message stays, run 'cairn backup metadata --output DIRECTORY' before you restart a node, and bring back missing drives", n.Self, d.Err),
		})
	}
	slices.SortStableFunc(problems, func(a, b status.Problem) int { return strings.Compare(a.Drive, b.Drive) })
	return problems
}

// hasQuorumWithout reports whether every group with a replica on a drive has enough intact voters on other drives.
// local is the status of the groups in this process, which is newer than the topology.
func hasQuorumWithout(t *cluster.Topology, local []multiraft.GroupStatus, drive storage.DriveID, intact map[cluster.ReplicaID]bool) bool {
	for _, g := range local {
		if !slices.ContainsFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return r.Drive == drive }) {
			continue
		}
		var voters []cluster.Drive
		left := 0
		for _, r := range g.Replicas {
			if !r.Voter {
				continue
			}
			d, works := t.Drives[r.Drive], r.State == multiraft.ReplicaRunning
			for _, rec := range t.Groups[g.Group].Replicas {
				if rec.ID == r.ID && r.State == multiraft.ReplicaAway {
					d = t.Drives[rec.Drive]
					works = !rec.Lost && d.Node != t.Drives[drive].Node
				}
			}
			if voters = append(voters, d); works && d.State == cluster.DriveActive && d.ID != drive && intact[r.ID] {
				left++
			}
		}
		if g.Leader == "" || left < placement.VotersNeeded(t, voters) {
			return false
		}
	}
	return true
}
