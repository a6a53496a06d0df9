package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/worker"
)

// A node that a recovery has given up may return with replicas, ranges and terms that the recovery never knew. So the
// others exchange only announcements with it until it announces the recovery's era. It may do that once it has banned
// its own replicas, for which it needs the proof of the system group's leader that the store serves without them.

const (
	proofLifetime = 5 * time.Second
	proofReadsMax = 64 // ranges that are read at the same time
	yieldTimeout  = 30 * time.Second
	// stalledAfter is how long ranges may elect leaders or be recovered before they count as dependent on lost nodes.
	stalledAfter = 15 * time.Second
)

// quarantine keeps lost nodes out, and takes this node back in if it is one of them.
type quarantine struct {
	*env
	view      *clusterView
	drives    *localDrives
	histories *histories

	asked   chan struct{}           // a node in quarantine has announced itself
	proved  chan *nodepb.Quarantine // the leader lets this node yield
	yielded atomic.Uint64           // the last cluster.Era to which this process has yielded
	proof   atomic.Pointer[proof]   // at the leader
	members atomic.Pointer[systemMembers]

	peersMu sync.Mutex
	peers   map[cluster.NodeID]announcedEra // at most peersMax
}

type announcedEra struct {
	era cluster.Era
	at  time.Time
}

// proof says which groups have served without the nodes in quarantine.
type proof struct {
	served    []uint64 // sorted
	complete  bool     // they have all keys
	needsLost bool     // each other range may have its last copies on lost nodes
	since, at time.Time
}

// systemMembers caches the nodes with a replica of the system group. A recovery removes all but one from the record.
type systemMembers struct {
	of    *cluster.Topology
	nodes map[cluster.NodeID]bool
}

func newQuarantine(e *env, view *clusterView, drives *localDrives, h *histories) *quarantine {
	return &quarantine{
		env: e, view: view, drives: drives, histories: h,
		asked: make(chan struct{}, 1), proved: make(chan *nodepb.Quarantine, 1), peers: map[cluster.NodeID]announcedEra{},
	}
}

// CheckQuarantine returns Unavailable if a node is in quarantine. It is quick enough for every call.
func (q *quarantine) CheckQuarantine(id cluster.NodeID) error {
	if q.missedEra(id) == 0 {
		return nil
	}
	return errs.Newf(errs.Unavailable, "member", "", "the store was recovered without node %s, which has not set its metadata aside yet", id)
}

// missedEra returns the era that a node must reach to leave the quarantine, or 0 if it is not in quarantine.
func (q *quarantine) missedEra(id cluster.NodeID) cluster.Era {
	lost := q.cfg.Groups.LostNodes()
	if len(lost) == 0 || id == q.cfg.Node {
		return 0
	}
	t, era := q.view.Topology(), lost[id]
	own := cluster.EraOf(t.Version)
	if _, known := t.Nodes[id]; !known && own >= lost.LastEra() { // it may have joined after the recovered copy ends
		era = lost.LastEra()
	}
	if era == 0 || own >= era && q.hasSystemReplica(t, id) {
		return 0
	}
	q.peersMu.Lock()
	defer q.peersMu.Unlock()
	if q.peers[id].era >= era {
		return 0
	}
	return era
}

func (q *quarantine) hasSystemReplica(t *cluster.Topology, id cluster.NodeID) bool {
	m := q.members.Load()
	if m == nil || m.of != t {
		m = &systemMembers{t, map[cluster.NodeID]bool{}}
		for _, r := range t.Groups[cluster.SystemGroup].Replicas {
			m.nodes[t.Drives[r.Drive].Node] = true
		}
		q.members.Store(m)
	}
	return m.nodes[id]
}

// Quarantined returns the nodes in quarantine that are running.
func (q *quarantine) Quarantined() []cluster.NodeID {
	q.peersMu.Lock()
	peers := maps.Clone(q.peers)
	q.peersMu.Unlock()
	maps.DeleteFunc(peers, func(id cluster.NodeID, a announcedEra) bool {
		return time.Since(a.at) > refusalLifetime || q.missedEra(id) == 0
	})
	return slices.Sorted(maps.Keys(peers))
}

// ownEra returns the era for the announcements of this node.
func (q *quarantine) ownEra() uint64 {
	return max(q.yielded.Load(), uint64(cluster.EraOf(q.view.Topology().Version)))
}

// noteEra takes the era that a node has announced. That of another history means nothing here.
func (q *quarantine) noteEra(node string, era uint64, sameHistory bool) {
	if !sameHistory {
		era = 0
	}
	q.peersMu.Lock()
	defer q.peersMu.Unlock()
	if _, known := q.peers[cluster.NodeID(node)]; known || len(q.peers) < peersMax {
		q.peers[cluster.NodeID(node)] = announcedEra{cluster.Era(era), time.Now()}
	}
}

// termsFor returns what a node in quarantine must give up, or nil if this node cannot tell yet.
func (q *quarantine) termsFor(id cluster.NodeID) *nodepb.Quarantine {
	era := q.missedEra(id)
	if era == 0 || !q.view.LeadsSystem() || cluster.EraOf(q.view.Topology().Version) < era {
		return nil
	}
	poke(q.asked)
	switch p := q.proof.Load(); {
	case p == nil || time.Since(p.at) > proofLifetime:
	case p.complete:
		return &nodepb.Quarantine{Era: uint64(era), All: true}
	case p.needsLost && p.at.Sub(p.since) >= stalledAfter:
		return &nodepb.Quarantine{Era: uint64(era), Groups: p.served}
	}
	return nil
}

// acceptTerms takes the result of the leader's termsFor. It does not wait.
func (q *quarantine) acceptTerms(terms *nodepb.Quarantine) {
	if terms.GetEra() > q.ownEra() {
		select {
		case q.proved <- terms:
		default:
		}
	}
}

// quarantineLoop does the work that takes too long for an announcement.
func (q *quarantine) quarantineLoop(ctx context.Context, announce func(context.Context)) {
	for err := error(nil); ; {
		worker.Report(ctx, err)
		select {
		case <-ctx.Done():
			return
		case <-q.asked:
			q.prove(ctx)
			err = nil
		case terms := <-q.proved:
			if err = q.yield(ctx, terms); err == nil {
				announce(ctx)
			}
		}
	}
}

// prove reads from each range. The record alone may be older than a split whose child only lost nodes have.
func (q *quarantine) prove(ctx context.Context) {
	began := time.Now()
	t, err := q.view.readTopology(ctx)
	if err != nil { // the node asks again
		return
	}
	p := &proof{served: []uint64{uint64(cluster.SystemGroup)}, complete: true, needsLost: true, since: began}
	var mu sync.Mutex
	var reads errgroup.Group
	reads.SetLimit(proofReadsMax)
	for id, g := range t.Groups {
		if id == cluster.SystemGroup {
			continue
		}
		reads.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
			defer cancel()
			bounds, err := q.cfg.Cluster.ReadBounds(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if p.complete = p.complete && err == nil && bounds == g.Bounds; err == nil {
				p.served = append(p.served, uint64(id))
			} else if len(g.Out) > 0 && !q.hasLostVoter(t, g) { // it was recovered, and waits for another node
				p.needsLost = false
			}
			return nil
		})
	}
	_ = reads.Wait() // no read returns an error
	slices.Sort(p.served)
	if last := q.proof.Load(); last != nil && !last.complete && began.Sub(last.at) < proofLifetime && slices.Equal(last.served, p.served) {
		p.since = last.since
	}
	p.at = time.Now()
	q.proof.Store(p)
}

// hasLostVoter reports whether a node that was given up has a voter of a group that may still act.
func (q *quarantine) hasLostVoter(t *cluster.Topology, g cluster.Group) bool {
	return slices.ContainsFunc(g.Replicas, func(r cluster.Replica) bool {
		return r.Voter && !slices.Contains(g.Out, r.ID) && q.missedEra(t.Drives[r.Drive].Node) != 0
	})
}

// yield gives up the metadata that this node had before a recovery.
func (q *quarantine) yield(ctx context.Context, terms *nodepb.Quarantine) error {
	if terms.Era <= q.ownEra() || q.histories.stopReason() != "" {
		return nil
	}
	if uint64(q.drives.storedMemory().Era) < terms.Era { // otherwise, it has returned before, and only lacks a topology
		ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
		defer cancel()
		err := q.cfg.Groups.Yield(ctx, func(g cluster.GroupID) bool {
			_, served := slices.BinarySearch(terms.Groups, uint64(g))
			return terms.All || served
		})
		if errs.Is(err, errs.Conflict) {
			q.histories.updateHold(func() { q.histories.stop = twoHistoriesReason })
		}
		if err != nil {
			return fmt.Errorf("cannot give up the metadata from before the recovery: %w", err)
		}
		q.log.Warn("gave up the metadata from before the recovery, rejoining the store", "all", terms.All)
	}
	q.yielded.Store(terms.Era)
	return nil
}
