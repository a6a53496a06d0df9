package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// clusterView is what this node knows about the store, and its client of the system group.
type clusterView struct {
	*env
	meta     *metaclient.Client
	topology atomic.Pointer[topology.Topology]
	peers    peerTable
	spaces   usageCache
	reading  chan struct{} // full during a read of sharedTopology; not a mutex, because its holder waits for a leader

	converted     chan struct{} // see Converted
	markConverted func()        // closes it once

	wakeMetadata func(context.Context) // restManager.WakeMetadata

	// The local copy of the system group lags behind its leader, so each has its own cache.
	localCache, leaderCache sysstate.TopologyCache
	baseView                atomic.Pointer[topologyView] // see replicaView

	identity  NodeIdentity                  // changed by the start and topologyLoop only
	startZone atomic.Pointer[topology.Zone] // that node.json named at the start; nil if there was none
	joinedMS  atomic.Int64                  // see NodeIdentity.JoinedMS

	nodeFile syncx.KeyedMutex[struct{}] // held while node.json is written or repaired

	unreachable atomic.Pointer[[]string] // of the latest links.Advice
	// sessionOverdue is true while this node leads the system group, and may be about to record a node as down. A new
	// leader would first wait for LeaderGrace, so planned handovers wait instead.
	sessionOverdue atomic.Bool

	// Guarded by mu.
	knownVersion   uint64    // newest topology version heard of
	knownVersionAt time.Time // since when
	subs           map[int]chan struct{}
	nextSub        int
	nodeDownSince  map[topology.NodeID]time.Time // nodes that are down, and when that was first seen here
	nodeUpSince    map[topology.NodeID]time.Time // nodes that were down, and when they were seen to be back
	driveDownSince map[storage.DriveID]time.Time // drives that are not active, and when that was first seen here
	nextRead       *sharedRead                   // that has not begun; nil: no caller waits for one
}

func newClusterView(e *env) *clusterView {
	cv := &clusterView{
		env:            e,
		reading:        make(chan struct{}, 1),
		subs:           map[int]chan struct{}{},
		nodeDownSince:  map[topology.NodeID]time.Time{},
		nodeUpSince:    map[topology.NodeID]time.Time{},
		driveDownSince: map[storage.DriveID]time.Time{},
	}
	cv.peers.nodes, cv.peers.replicas = map[topology.NodeID]*peer{}, map[topology.ReplicaID]topology.NodeID{}
	cv.topology.Store(&topology.Topology{})
	cv.converted = make(chan struct{})
	cv.markConverted = sync.OnceFunc(func() { close(cv.converted) })
	var groups metaclient.Groups = e.cfg.Groups
	if e.cfg.Cluster != nil {
		groups = leaderProposer{e.cfg.Groups, e.cfg.Cluster.Proposer}
	}
	cv.meta = metaclient.New(groups, metaclient.Config{
		Wake:     func(ctx context.Context) { cv.wakeMetadata(ctx) },
		Topology: cv.Topology, Now: e.cfg.Now, Rand: e.cfg.Rand, Timeout: proposeTimeout,
	})
	return cv
}

// proposeTimeout bounds one command of the loops, so that one without a leader holds up the others only so long.
const proposeTimeout = 5 * time.Second

// leaderProposer goes to the group's leader wherever it is; reads are those of this process.
type leaderProposer struct {
	Groups
	to Proposer
}

func (p leaderProposer) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	return p.to.Propose(ctx, g, data)
}

// Topology is the newest topology published; never nil. It is immutable.
func (cv *clusterView) Topology() *topology.Topology { return cv.topology.Load() }

// Local reports whether a drive is recorded as this node's.
func (cv *clusterView) Local(id storage.DriveID) bool {
	return cv.Topology().Drives[id].Node == cv.cfg.Node
}

// Subscribe returns a channel that is signaled after every publication of a topology, and a function that ends the
// subscription. The channel holds one signal; read Topology after each.
func (cv *clusterView) Subscribe() (<-chan struct{}, func()) {
	ch := make(chan struct{}, 1)
	cv.mu.Lock()
	defer cv.mu.Unlock()
	id := cv.nextSub
	cv.nextSub++
	cv.subs[id] = ch
	return ch, func() {
		cv.mu.Lock()
		defer cv.mu.Unlock()
		delete(cv.subs, id)
	}
}

// propose proposes a command of the system group. cmd keeps its id, so that it may be handed in again after
// OutcomeUnknown.
func (cv *clusterView) propose(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	res, err := cv.meta.Sys(ctx, cmd)
	worker.Fail(ctx, err)
	if err == nil {
		cv.observeVersion(res.Version)
	}
	return res, err
}

// refused reports whether an error is the system group's definite no.
func refused(err error) bool {
	switch errs.KindOf(err) {
	case errs.Foreign, errs.Conflict, errs.InvalidArgument, errs.InvalidRequest, errs.NotFound:
		return true
	}
	return false
}

// observeVersion notes that there is a topology of this version.
func (cv *clusterView) observeVersion(version uint64) {
	if cv.cfg.Cluster == nil {
		return
	}
	cv.mu.Lock()
	if version <= cv.knownVersion {
		cv.mu.Unlock()
		return
	}
	cv.knownVersion, cv.knownVersionAt = version, time.Now()
	cv.mu.Unlock()
	poke(cv.poked)
}

// isCurrent reports whether the topology here is as new as any that was heard of.
func (cv *clusterView) isCurrent() bool {
	cv.mu.Lock()
	defer cv.mu.Unlock()
	return cv.Topology().Version >= cv.knownVersion
}

// setTopology makes t the current topology, if it is newer. Only localDrives.publish may call it.
func (cv *clusterView) setTopology(t *topology.Topology) {
	if t.Version <= cv.Topology().Version {
		return
	}
	cv.topology.Store(t)
	cv.applyBans(t)
	cv.cfg.Groups.SetTopology(t)
	if !upgrade.Pending(t) {
		cv.markConverted()
	}
	cv.mu.Lock()
	cv.trackOutages(t)
	subs := slices.Collect(maps.Values(cv.subs))
	cv.mu.Unlock()
	for _, ch := range subs {
		poke(ch)
	}
}

// applyBans passes the replicas that are recorded as banned to the metadata plane.
func (cv *clusterView) applyBans(t *topology.Topology) {
	for id, g := range t.Groups {
		cv.cfg.Groups.PutOut(id, g.Out)
	}
}

// trackOutages keeps since when this process has seen nodes and drives that are not there. The caller holds mu.
func (cv *clusterView) trackOutages(t *topology.Topology) {
	for id, d := range t.Drives {
		if d.State == topology.DriveActive {
			delete(cv.driveDownSince, id)
		} else if _, ok := cv.driveDownSince[id]; !ok {
			cv.driveDownSince[id] = time.Now()
		}
	}
	for id, n := range t.Nodes {
		if n.State == topology.NodeActive {
			if _, was := cv.nodeDownSince[id]; was {
				cv.nodeUpSince[id] = time.Now()
			}
			delete(cv.nodeDownSince, id)
		} else if _, ok := cv.nodeDownSince[id]; !ok {
			cv.nodeDownSince[id] = time.Now()
		}
	}
}

// isLongDown reports whether this process has seen for longDownAfter that a drive is not there. No wall clock decides
// it.
func (cv *clusterView) isLongDown(id storage.DriveID) bool {
	cv.mu.Lock()
	defer cv.mu.Unlock()
	since, ok := cv.driveDownSince[id]
	return ok && time.Since(since) >= longDownAfter
}

// stableCooldowns is for how many times LeaderCooldown a node must be up before groups are handed to it.
const stableCooldowns = 6

func (cv *clusterView) isStable(id topology.NodeID) bool {
	if cv.cfg.Cluster == nil || id == cv.cfg.Node {
		return true
	}
	cv.mu.Lock()
	defer cv.mu.Unlock()
	back, ok := cv.nodeUpSince[id]
	return !ok || time.Since(back) >= stableCooldowns*cv.cfg.Cluster.LeaderCooldown
}

// isNodeUp reports whether a node is recorded as being there.
func (cv *clusterView) isNodeUp(node topology.NodeID) bool {
	return cv.Topology().Nodes[node].State == topology.NodeActive
}

// hasLocalReplica reports whether a drive of this node contains a recorded replica of the group.
func (cv *clusterView) hasLocalReplica(g topology.GroupID) bool {
	t := cv.Topology()
	for _, r := range t.Groups[g].Replicas {
		if t.Drives[r.Drive].Node == cv.cfg.Node {
			return true
		}
	}
	return false
}

// topologyView is the plan.NewView of a topology, which all groups share.
type topologyView struct {
	topology *topology.Topology
	view     *plan.View
}

// VoterView returns the view of a new group.
func (cv *clusterView) VoterView(t *topology.Topology) *plan.View {
	return cv.replicaView(t, nil, func(id storage.DriveID) bool { return plan.IsUp(t, id) })
}

// replicaView returns the view of a group with some replicas, without its members.
func (cv *clusterView) replicaView(t *topology.Topology, replicas []topology.Replica, usable func(storage.DriveID) bool) *plan.View {
	base := cv.baseView.Load()
	if base == nil || base.topology != t {
		base = &topologyView{t, plan.NewView(t, nil)}
		cv.baseView.Store(base)
	}
	v := base.view.ForReplicas(t, replicas)
	v.Avoid, v.Want, v.Usable = map[storage.DriveID]bool{}, cv.cfg.Voters, usable
	v.Now, v.GraceMS = cv.cfg.Groups.Time(), cv.cfg.VoterGrace.Milliseconds()
	v.ByNode = v.ByNode && cv.cfg.Cluster != nil
	if spaces := cv.Spaces(); spaces != nil {
		v.ByMedium, v.Spaces = plan.VotersByMedium(v.Drives, *spaces), *spaces
	}
	return v
}

// Zone returns the zone of this node of a cluster.
func (cv *clusterView) Zone() topology.Zone {
	if n, ok := cv.Topology().Nodes[cv.cfg.Node]; ok && n.State != topology.NodeRemoved {
		return n.Zone
	}
	if zone := cv.startZone.Load(); zone != nil {
		return *zone
	}
	return cv.cfg.Cluster.Zone
}

// saveFirstNode records in the data directory that it belongs to a store's first node.
func (cv *clusterView) saveFirstNode(store string) error {
	cv.identity = NodeIdentity{Format: 1, StoreID: store, Node: cv.cfg.Node, Zone: cv.cfg.Cluster.Zone}
	return WriteNode(cv.cfg.FS, cv.cfg.DataDir, cv.identity)
}

// saveNode writes this node's zone and the other nodes' addresses down when they have changed.
func (cv *clusterView) saveNode() {
	peers := map[topology.NodeID][]string{}
	for _, n := range cv.Topology().SortedNodes() {
		if n.ID != cv.cfg.Node {
			peers[n.ID] = cv.Addresses(n.ID)
		}
	}
	if len(peers) == 0 {
		peers = cv.identity.Peers
	}
	zone, joined := cv.Zone(), cv.joinedMS.Load()
	same := zone == cv.identity.Zone && joined == cv.identity.JoinedMS && len(peers) == len(cv.identity.Peers)
	for id, a := range peers {
		same = same && slices.Equal(a, cv.identity.Peers[id])
	}
	if same {
		return
	}
	next := cv.identity
	next.Zone, next.Peers, next.JoinedMS = zone, peers, joined
	defer cv.nodeFile.Lock(struct{}{})()
	if err := WriteNode(cv.cfg.FS, cv.cfg.DataDir, next); err != nil {
		cv.logErrorOnce("node", fmt.Sprintf("%s in the data directory cannot be written: %v", nodeName, err))
		return
	}
	cv.identity = next
}
