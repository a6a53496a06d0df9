package controller

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/worker"
)

// A node that a recovery has given up may return with replicas, ranges and terms that the recovery never knew. So the
// others exchange only announcements with it until it announces the recovery's era. It may do that once it has banned
// its own replicas, for which it needs the proof of the system group's leader that the store serves without them.

const yieldTimeout = 30 * time.Second

// quarantine keeps lost nodes out, and takes this node back in if it is one of them.
type quarantine struct {
	*env
	view      *clusterView
	drives    *localDrives
	histories *histories

	proved chan *nodepb.YieldTerms // the leader lets this node yield
	record atomic.Pointer[systemRecord]

	peersMu sync.Mutex
	peers   map[cluster.NodeID]announcedEra // at most peersMax
}

type announcedEra struct {
	era cluster.Era
	at  time.Time
}

// systemRecord caches what a topology says about the system group.
type systemRecord struct {
	of    *cluster.Topology
	era   cluster.Era
	nodes map[cluster.NodeID]bool // with a replica that is not banned; a lost node gets one only after its quarantine
}

func newQuarantine(e *env, view *clusterView, drives *localDrives, h *histories) *quarantine {
	return &quarantine{
		env: e, view: view, drives: drives, histories: h,
		proved: make(chan *nodepb.YieldTerms, 1), peers: map[cluster.NodeID]announcedEra{},
	}
}

// CheckQuarantine returns Unavailable if a node is in quarantine. It is quick enough for every call.
func (q *quarantine) CheckQuarantine(id cluster.NodeID) error {
	if id != q.cfg.Node && q.drives.suspension.holdsForRecovery() { // any node may know the bans of the copies here
		return errs.Newf(errs.Unavailable, "member", "", "node %s waits for a second recovery", q.cfg.Node)
	}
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
	rec, missed := q.recorded(), lost[id]
	// An unknown node may have joined after the recovered copy ends. If it took part in the recovery, ranges may need it.
	if _, known := rec.of.Nodes[id]; !known && rec.era >= lost.Last() && !q.drives.prover.recovery.Load().hasSurvivor(id) {
		missed = lost.Last()
	}
	if missed == 0 || rec.era >= missed && rec.nodes[id] {
		return 0
	}
	q.peersMu.Lock()
	defer q.peersMu.Unlock()
	if q.peers[id].era >= missed {
		return 0
	}
	return missed
}

func (q *quarantine) recorded() *systemRecord {
	t, rec := q.view.Topology(), q.record.Load()
	if rec == nil || rec.of != t {
		rec = &systemRecord{t, recordedEra(t), map[cluster.NodeID]bool{}}
		system := t.Groups[cluster.SystemGroup]
		for _, r := range system.Replicas {
			if !slices.Contains(system.Out, r.ID) {
				rec.nodes[t.Drives[r.Drive].Node] = true
			}
		}
		q.record.Store(rec)
	}
	return rec
}

// isForgotten reports whether a node in quarantine is missing from the recovered metadata. It could not rejoin, so it
// must learn nothing that would make it yield.
func (q *quarantine) isForgotten(id cluster.NodeID) bool {
	rec, missed := q.recorded(), q.missedEra(id)
	_, known := rec.of.Nodes[id]
	return !known && missed != 0 && rec.era >= missed
}

// Quarantined returns the nodes in quarantine that are running, and can rejoin.
func (q *quarantine) Quarantined() []cluster.NodeID {
	q.peersMu.Lock()
	peers := maps.Clone(q.peers)
	q.peersMu.Unlock()
	maps.DeleteFunc(peers, func(id cluster.NodeID, a announcedEra) bool {
		return time.Since(a.at) > refusalLifetime || q.missedEra(id) == 0 || q.isForgotten(id)
	})
	return slices.Sorted(maps.Keys(peers))
}

// CheckFollowsRecovery returns Conflict if another node is in an era that this one has not reached.
func (q *quarantine) CheckFollowsRecovery() error {
	own := cluster.Era(q.ownEra())
	q.peersMu.Lock()
	defer q.peersMu.Unlock()
	for id, a := range q.peers {
		if a.era > own && time.Since(a.at) <= refusalLifetime {
			return errs.Newf(errs.Conflict, "recover", "", "this node has not rejoined since the last recovery. Run 'cairn recover' on node %s", id)
		}
	}
	return nil
}

// Resume ends the suspension, once the system group has the second recovery in its log.
func (q *quarantine) Resume() {
	q.histories.updateHold(func() {
		q.drives.suspension.lost.Store(nil)
		q.drives.suspension.resumed.Store(true)
	})
}

// EndSecondRecovery records that no further group can continue. Until then, a repetition begins anew. Errors:
// DriveFailed.
func (q *quarantine) EndSecondRecovery() error {
	s, marker := q.drives.suspension, filepath.Join(q.cfg.DataDir, againName)
	if !s.again.Load() || !s.resumed.Load() {
		return nil
	}
	err := removeFile(q.cfg.FS, marker)
	s.again.Store(err != nil)
	return errs.Wrap(errs.DriveFailed, "recover", marker, err)
}

// ownEra returns the era for the announcements of this node.
func (q *quarantine) ownEra() uint64 {
	if q.histories.stopReason() != "" { // without its copies, it would no longer look like a second history
		return 0
	}
	return max(q.drives.suspension.entered.Load(), uint64(q.recorded().era))
}

// Memory returns the state of the store that this node's drives remember, and the last era that it has heard of.
func (q *quarantine) Memory() cluster.Memory {
	return q.drives.storedMemory().Join(cluster.Memory{Era: max(cluster.EraOf(q.view.Topology().Version), q.cfg.Groups.LostNodes().Last(), q.drives.suspension.lostNodes().SuspendedIn)})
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

// requestYield takes the result of the leader's termsForNode. It does not wait.
func (q *quarantine) requestYield(terms *nodepb.YieldTerms) {
	if terms.GetEra() > q.ownEra() {
		select {
		case q.proved <- terms:
		default:
		}
	}
}

// quarantineLoop does the work that takes too long for an announcement.
func (q *quarantine) quarantineLoop(ctx context.Context, announce func(context.Context)) {
	q.readDriveEras()
	for worker.Report(ctx, nil); ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case terms := <-q.proved:
			worker.Fail(ctx, q.yield(ctx, terms))
			if q.ownEra() >= terms.Era { // otherwise, the response would repeat the request without a pause
				announce(ctx)
			}
		}
	}
}

// readDriveEras lets a node that has rejoined before show that without its replica of the system group.
func (q *quarantine) readDriveEras() {
	q.drives.suspension.entered.Store(max(q.drives.suspension.entered.Load(), uint64(q.drives.storedMemory().Era)))
}

// yield gives up the metadata that this node had before an era.
func (q *quarantine) yield(ctx context.Context, terms *nodepb.YieldTerms) error {
	if q.readDriveEras(); terms.Era <= q.ownEra() || q.drives.suspension.holdsForRecovery() || q.histories.stopReason() != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	open := q.drives.stores.Load()
	err := q.cfg.Groups.Yield(ctx, keepWithin(boundsFromWire(terms.Unserved)))
	if err == nil {
		err = q.giveUpOthers(open, terms.Recovery, terms.Era)
	}
	if errs.Is(err, errs.Conflict) {
		q.histories.updateHold(func() { q.histories.stop = twoHistoriesReason })
	}
	if err != nil {
		return fmt.Errorf("cannot give up the metadata from before the recovery: %w", err)
	}
	q.log.Warn("gave up the metadata from before the recovery, rejoining the store")
	q.histories.updateHold(func() { q.drives.suspension.entered.Store(terms.Era) })
	return nil
}
