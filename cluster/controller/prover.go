package controller

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

const (
	proofLifetime    = 5 * time.Second
	proofReadTimeout = 5 * time.Second // for each group
	proofReadsMax    = 64              // ranges that are read at the same time
)

// proof says that a generation has served all keys that it has continued. Superseded drives need one to rejoin.
type proof struct {
	of       generation.ID
	unserved []generation.Keys // of the other ranges
	at       time.Time
}

// prover finds out whether the store serves without the nodes and drives that it has superseded, and admits them.
type prover struct {
	*env
	view        *clusterView
	generations *generations

	latest atomic.Pointer[proof]
	wanted chan struct{} // wakes proofLoop
}

// proofLoop renews the proof while a drive waits for it. It also completes a recovery that has not begun its era.
func (pr *prover) proofLoop(ctx context.Context) {
	for worker.Report(ctx, nil); ; worker.Report(ctx, nil) {
		var again <-chan time.Time
		if pr.lacksEra(pr.view.Topology()) {
			again = time.After(pr.cfg.Tick)
		}
		select {
		case <-ctx.Done():
			return
		case <-again:
			if pr.view.LeadsSystem() {
				_ = pr.ReachEra(ctx) // the next round repeats it
			}
		case <-pr.wanted:
			if pr.generations.GenerationState() == generation.Current {
				_ = pr.ProveRecovery(ctx) // they ask again, and status names the ranges that are unavailable
			}
		}
	}
}

func (pr *prover) lacksEra(t *topology.Topology) bool {
	return topology.EraOf(t.Version) < pr.generations.Generation().Era
}

// ReachEra begins the era of this generation, unless the recovery of the system group has done so. Even a group that has
// kept its majority may consist of snapshots. Errors: Unavailable, Timeout.
func (pr *prover) ReachEra(ctx context.Context) error {
	t, err := pr.view.readTopology(ctx)
	if err != nil || !pr.lacksEra(t) {
		return err
	}
	return pr.beginEra(ctx, t, pr.generations.Generation().Era)
}

func (pr *prover) beginEra(ctx context.Context, t *topology.Topology, era topology.Era) error {
	system := t.Groups[topology.SystemGroup]
	op := &metapb.SetReplicasOp{
		Group: uint64(system.ID), IfMembers: system.Members, Replicas: sysstate.ReplicasToRow(system.Replicas), Recovered: true, Era: uint64(era),
	}
	_, err := pr.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}})
	return err
}

// LeapRange moves the counters of a range that has kept its majority into an era. Errors: Unavailable, Timeout.
func (pr *prover) LeapRange(ctx context.Context, g topology.GroupID, era topology.Era) error {
	op := &metapb.RangeCommand_Recovered{Recovered: &metapb.RecoveredOp{Era: uint64(era)}}
	_, err := pr.view.meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: op})
	return err
}

// admission asks to let a node or drive rejoin.
type admission struct {
	node    topology.NodeID // "" for a drive
	Version uint64          `json:"version,omitempty"` // of the node's topology, which only a later one replaces
	Lossy   []string        `json:"lossy,omitempty"`   // drives with changes that the store lacks
}

// admit prepares the store for a rejoin, and returns the keys that it cannot serve. It may be repeated. Errors: Conflict,
// Unavailable, Timeout.
func (pr *prover) admit(ctx context.Context, a admission) (terms GenerationReport, err error) {
	if err = pr.ProveRecovery(ctx); err != nil {
		return terms, errs.Newf(errs.Unavailable, "rejoin", "", "the store does not serve all its metadata yet (%v). Run 'cairn recover'", err)
	}
	terms.Unserved = pr.latest.Load().unserved
	t, err := pr.view.readTopology(ctx)
	if err != nil {
		return terms, err
	}
	if n, known := t.Nodes[a.node]; a.node != "" && (!known || n.State == topology.NodeRemoved) {
		return terms, errs.Newf(errs.Conflict, "rejoin", "", "the store does not know node %s, which has joined after its metadata ends. "+
			"Keep its drives until 'cairn verify' passes. Then empty it, and let it join again", a.node)
	}
	era := topology.EraOf(a.Version)
	if a.Version >= t.Version || (a.Version != 0 && era >= topology.EraOf(t.Version)) {
		if err := pr.beginEra(ctx, t, era+1); err != nil {
			return terms, err
		}
	}
	// The other generation may have deleted shards that this one names, and its own data must outlast the scrub.
	for _, text := range a.Lossy {
		id, err := storage.ParseDriveID(text)
		if _, known := t.Drives[id]; err != nil || !known {
			continue
		}
		if _, err := pr.view.propose(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: id[:], KeepReplicas: true,
			MetadataLost: true})); err != nil {
			return terms, err
		}
	}
	return terms, nil
}

// freshProof returns the latest proof, or nil if that is too old.
func (pr *prover) freshProof() *proof {
	if p := pr.latest.Load(); p != nil && p.of == pr.generations.Generation().ID && time.Since(p.at) < proofLifetime {
		return p
	}
	return nil
}

// ProveRecovery returns an error unless all ranges serve, except those that the last recovery could not continue.
// It reads from each, because the record may be older than a split whose child only lost nodes have.
func (pr *prover) ProveRecovery(ctx context.Context) error {
	current := pr.generations.Generation()
	p := &proof{of: current.ID}
	reading, cancel := context.WithTimeout(ctx, proofReadTimeout)
	defer cancel()
	t, err := pr.view.readTopology(reading)
	if err != nil {
		return err
	}
	if pr.lacksEra(t) {
		return errs.New(errs.Unavailable, "recover", "", "the recovery has not been recorded yet")
	}
	var mu sync.Mutex
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(proofReadsMax)
	for id, g := range t.Groups {
		if id == topology.SystemGroup {
			continue
		}
		reads.Go(func() error {
			err := pr.checkServes(ctx, g)
			if err == nil || !current.Lacks(g.Bounds) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			p.unserved = append(p.unserved, generation.KeysOf(g.Bounds))
			return nil
		})
	}
	if err = reads.Wait(); err == nil {
		p.at = time.Now()
		pr.latest.Store(p)
	}
	return err
}

// checkServes returns an error unless the leader of a range has the recorded bounds.
func (pr *prover) checkServes(ctx context.Context, g topology.Group) (err error) {
	ctx, cancel := context.WithTimeout(ctx, proofReadTimeout)
	defer cancel()
	var bounds topology.Bounds
	if pr.cfg.Cluster != nil {
		bounds, err = pr.cfg.Cluster.ReadBounds(ctx, g.ID)
	} else {
		err = pr.cfg.Groups.Read(ctx, g.ID, func(state pebble.Reader) (err error) {
			bounds, err = storedBounds(state, g.ID)
			return err
		})
	}
	if err == nil && bounds != g.Bounds {
		return errs.Newf(errs.Unavailable, "recover", "", "the bounds of range %d are not recorded yet", g.ID)
	}
	return err
}

func storedBounds(state pebble.Reader, g topology.GroupID) (topology.Bounds, error) {
	v, err := rangestate.NewView(state, g)
	if err != nil {
		return topology.Bounds{}, err
	}
	return rangestate.Bounds(v.Descriptor().Start, v.Descriptor().End), nil
}
