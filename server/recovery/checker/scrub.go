package checker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// MetadataScrub is the worker that reads all blocks of the metadata on this node's drives. Requests and MetadataCheck
// read only the leaders' replicas, so damage of the others would stay unnoticed until they are needed.
// Each drive is a part of its walk, and is read as a whole, because compactions keep replacing its tables.
type MetadataScrub struct {
	*walker.Walker[storage.DriveID]
	node     *Node
	first    time.Time         // of the first pass after the start; zero once it has begun
	retryAt  time.Time         // earliest time for another attempt to replace known damage
	replaced []storage.DriveID // in this step
}

// FirstScrubDelay is the time from a start to the first scrub, which finds what has happened while the node was down.
const FirstScrubDelay = 15 * time.Minute

// NewMetadataScrub returns a MetadataScrub. For delay, see FirstScrubDelay.
func NewMetadataScrub(n *Node, file walker.File, delay time.Duration) *MetadataScrub {
	w := &MetadataScrub{node: n, first: time.Now().Add(delay)}
	w.Walker = walker.New(walker.Config[storage.DriveID]{
		Name: "metadata scrub", Period: checkInterval, Share: walker.ShareUsual, File: file, Parts: w.parts, Walk: w.walk, End: w.replaceDamaged,
	})
	return w
}

// Step implements worker.Worker.
func (w *MetadataScrub) Step(ctx context.Context) (int64, bool, error) {
	n, now := w.node, time.Now()
	early := n.Controller.InWindow() && topology.Ago(w.Status().Ended, now) >= windowInterval
	regular := !now.Before(w.first) && (!w.first.IsZero() || w.Due() || early) && !n.Controller.MetadataRests()
	// The scrubs of IntactReplicas and Verify find damage, too.
	if regular || !now.Before(w.retryAt) && len(n.Groups.Damaged()) > 0 || len(n.unconfirmedDamage()) > 0 {
		if n.Controller.MetadataRests() { // a spin-up would count as work, and the pause after it would stop the disks again
			n.Controller.WakeDrives(ctx, storage.WakeBackground)
		}
		w.first = time.Time{}
		w.Begin()
	}
	if regular || len(n.KeyFiles.DamagedFiles()) > 0 {
		n.KeyFiles.CheckFiles()
	}
	w.replaced = nil
	err := w.Run(ctx)
	return 0, false, errors.Join(err, n.recordDamage(w.replaced))
}

func (w *MetadataScrub) parts(context.Context) (parts []walker.Part[storage.DriveID], _ error) {
	for id := range w.node.Groups.Scrubbed() {
		if n := w.node; n.Controller.Resting(id) && !n.Groups.HasReplicas(id) && !slices.Contains(n.unconfirmedDamage(), id) {
			continue
		}
		parts = append(parts, walker.Part[storage.DriveID]{Name: id.String(), Start: id})
	}
	return parts, nil
}

func (w *MetadataScrub) walk(ctx context.Context, cursor *walker.Cursor[storage.DriveID]) error {
	began := time.Now()
	return w.node.Groups.Scrub(ctx, cursor.Position(), func() {
		_ = cursor.Rest(ctx, began) // Scrub returns the same error
		began = time.Now()
	})
}

// discardable returns the damaged stores, except on drives whose identity is damaged, which would not open again.
func (n *Node) discardable() []multiraft.Damage {
	all := n.Groups.Damaged()
	return slices.DeleteFunc(slices.Clone(all), func(d multiraft.Damage) bool {
		return slices.ContainsFunc(all, func(other multiraft.Damage) bool { return other.Drive == d.Drive && !other.InStore() })
	})
}

// replaceDamaged discards the damaged stores that the other replicas can replace.
func (w *MetadataScrub) replaceDamaged(ctx context.Context, _ map[string]storage.DriveID) error {
	n := w.node
	if len(n.discardable()) == 0 {
		if len(n.Groups.Damaged()) > 0 {
			w.retryAt = time.Now().Add(recheckInterval) // an operator may repair the identity
		}
		return nil
	}
	_ = n.recordDamage(nil) // now, because the other nodes may take long. Step reports a failure
	// Another node may be about to discard its own store, so only replicas that were just read count.
	intact, err := n.IntactReplicas(ctx)
	if err != nil {
		return err
	}
	for _, d := range n.discardable() { // as read again just now
		if hasQuorumWithout(n.Controller.Topology(), n.Groups.Status(), d.Drive, intact) {
			n.Logger.Error("metadata damaged, replacing it from the other replicas", "drive", d.Drive.Short(), "err", d.Err)
			d.Discard()
			w.replaced = append(w.replaced, d.Drive)
			continue
		}
		w.retryAt = time.Now().Add(recheckInterval)
		// The rest of the store is still readable, and may be the only copy.
		n.Logger.Error("metadata damaged, and too few intact replicas are available to replace it: back up the metadata, and bring back missing drives", "drive", d.Drive.Short(), "err", d.Err)
	}
	return nil
}

// IntactReplicas scrubs the metadata on all nodes now, and returns the replicas that run on undamaged drives. The
// replicas of a node that does not respond are missing. Error: ctx's.
func (n *Node) IntactReplicas(ctx context.Context) (map[topology.ReplicaID]bool, error) {
	intact, failed := n.scrubNodes(ctx)
	for id, err := range failed {
		n.Logger.Warn("cannot scrub metadata of another node", "peer", id, "err", err)
	}
	return intact, ctx.Err()
}

// scrubNodes has all nodes read their metadata without a pause.
func (n *Node) scrubNodes(ctx context.Context) (intact map[topology.ReplicaID]bool, failed map[topology.NodeID]error) {
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	intact, failed = map[topology.ReplicaID]bool{}, map[topology.NodeID]error{}
	for id, peer := range n.Controller.Topology().Nodes {
		if n.Peers == nil || id == n.Self || peer.State == topology.NodeRemoved {
			continue
		}
		wg.Go(func() {
			ids, err := n.scrubMetadata(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed[id] = err
			}
			for _, id := range ids {
				intact[topology.ReplicaID(id)] = true
			}
		})
	}
	here, _ := n.ScrubNow(ctx) // its error is ctx's
	wg.Wait()
	for _, id := range here {
		intact[id] = true
	}
	return intact, failed
}

// remoteScrubTimeout is long, because the time grows with the store. A connection notices a dead node much earlier.
const remoteScrubTimeout = checkInterval

func (n *Node) scrubMetadata(ctx context.Context, id topology.NodeID) (intact []string, err error) {
	conn, err := n.Peers.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, remoteScrubTimeout)
	defer cancel()
	resp, err := nodepb.NewStatusClient(conn).ScrubMetadata(ctx, &nodepb.ScrubMetadataRequest{})
	return resp.GetIntact(), err
}

// DamagedMetadata returns the damage that the latest scrub has found on this node, for status.
func (n *Node) DamagedMetadata() (problems []status.Problem) {
	t := n.Controller.Topology()
	var earlier []multiraft.Damage
	for _, id := range n.unconfirmedDamage() {
		earlier = append(earlier, multiraft.Damage{Drive: id, InTable: true, Err: errors.New("the drive had a damaged file before it was opened again, and cairn is about to check it")})
	}
	for _, d := range slices.Concat(earlier, n.Groups.Damaged()) {
		detail := fmt.Sprintf("on node %s, %v", n.Self, d.Err)
		if d.InStore() {
			detail = fmt.Sprintf("node %s has a damaged file (%v). If enough other replicas are intact, cairn starts to replace it within "+
				"five minutes. Otherwise, the next start can fail: stop the clients, run 'cairn backup metadata --output DIRECTORY', and see "+
				"\"Data is damaged\" in docs/failures/damaged-data.md", n.Self, d.Err)
		}
		kind := verify.KindFile
		if d.InTable {
			kind = verify.KindReplica
		}
		problems = append(problems, status.Problem{Kind: kind, Drive: n.Controller.DriveDir(t.Drives[d.Drive]), Detail: detail})
	}
	for _, err := range n.KeyFiles.DamagedFiles() {
		problems = append(problems, status.Problem{Kind: verify.KindFile, Detail: fmt.Sprintf("on node %s, %v", n.Self, err)})
	}
	slices.SortStableFunc(problems, func(a, b status.Problem) int { return strings.Compare(a.Drive, b.Drive) })
	return problems
}

// hasQuorumWithout reports whether every group with a replica on a drive has enough intact voters on other drives.
// local is the status of the groups in this process, which is newer than the topology.
func hasQuorumWithout(t *topology.Topology, local []multiraft.GroupStatus, drive storage.DriveID, intact map[topology.ReplicaID]bool) bool {
	for _, g := range local {
		if !slices.ContainsFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return r.Drive == drive }) {
			continue
		}
		var voters []topology.Drive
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
			if voters = append(voters, d); works && d.State == topology.DriveActive && d.ID != drive && intact[r.ID] {
				left++
			}
		}
		if g.Leader == "" || left < placement.VotersNeeded(t, voters) {
			return false
		}
	}
	return true
}
