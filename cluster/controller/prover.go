package controller

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/worker"
)

const (
	proofLifetime    = 5 * time.Second
	proofReadTimeout = 5 * time.Second // for each group
	proofReadsMax    = 64              // ranges that are read at the same time
)

// proof says that the store has served all keys that a recovery has continued. Lost nodes and drives need one to yield.
type proof struct {
	recovery *recoveryRecord
	era      cluster.Era
	unserved []cluster.Bounds // of unrecovered ranges
	cutoff   cutoff           // the latest of these ranges; older nodes and drives wait
	at       time.Time
}

// prover finds out whether the store serves without the nodes and drives that a recovery has given up.
type prover struct {
	*env
	view *clusterView

	recovery atomic.Pointer[recoveryRecord] // the last one, or nil; changed under mu, and kept in drives.json
	latest   atomic.Pointer[proof]
	wanted   chan struct{} // wakes proofLoop
}

// proofLoop renews the proof while a lost node or drive waits for it.
func (pr *prover) proofLoop(ctx context.Context) {
	for worker.Report(ctx, nil); ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-pr.wanted:
			_ = pr.ProveRecovery(ctx) // they ask again, and status names the ranges that are unavailable
		}
	}
}

// freshProof returns the latest proof, or nil if that is too old.
func (pr *prover) freshProof() *proof {
	if p := pr.latest.Load(); p != nil && p.recovery.hasSameTerms(pr.recovery.Load()) && time.Since(p.at) < proofLifetime {
		return p
	}
	return nil
}

// ProveRecovery returns an error unless all ranges serve, except those that the last recovery could not continue.
// It reads from each, because the record may be older than a split whose child only lost nodes have.
func (pr *prover) ProveRecovery(ctx context.Context) error {
	p := &proof{recovery: pr.recovery.Load()}
	reading, cancel := context.WithTimeout(ctx, proofReadTimeout)
	defer cancel()
	t, err := pr.view.readTopology(reading)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(proofReadsMax)
	for id, g := range t.Groups {
		if id == cluster.SystemGroup {
			continue
		}
		reads.Go(func() error {
			err := pr.checkServes(ctx, g)
			if err == nil || p.recovery == nil || !slices.Contains(p.recovery.Unrecovered, uint64(id)) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			p.unserved = append(p.unserved, g.Bounds)
			c := p.recovery.Cutoffs[uint64(id)]
			p.cutoff = cutoff{max(p.cutoff.Era, c.Era), max(p.cutoff.Number, c.Number)}
			return nil
		})
	}
	if err = reads.Wait(); err == nil {
		p.era, p.at = recordedEra(t), time.Now()
		pr.latest.Store(p)
	}
	return err
}

// checkServes returns an error unless the leader of a range has the recorded bounds.
func (pr *prover) checkServes(ctx context.Context, g cluster.Group) (err error) {
	ctx, cancel := context.WithTimeout(ctx, proofReadTimeout)
	defer cancel()
	var bounds cluster.Bounds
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

func storedBounds(state pebble.Reader, g cluster.GroupID) (cluster.Bounds, error) {
	v, err := rangestate.NewView(state, g)
	if err != nil {
		return cluster.Bounds{}, err
	}
	return rangestate.Bounds(v.Descriptor().Start, v.Descriptor().End), nil
}

// keepWithin selects the replicas of ranges that have only unserved keys. Their IDs prove nothing, because they may
// have split or merged since the recovered copy of the system group ends.
func keepWithin(unserved []cluster.Bounds) multiraft.KeepFunc {
	return func(g cluster.GroupID, state pebble.Reader) (bool, error) {
		if g == cluster.SystemGroup || len(unserved) == 0 {
			return false, nil
		}
		b, err := storedBounds(state, g)
		if errs.Is(err, errs.NotFound) { // it waits for its first snapshot
			return false, nil
		}
		return err == nil && isCovered(b, unserved), err
	}
}

// isCovered reports whether each key of b is in one of the parts.
func isCovered(b cluster.Bounds, parts []cluster.Bounds) bool {
	for at := b.Start; b.Contains(at); {
		i := slices.IndexFunc(parts, func(p cluster.Bounds) bool { return p.Contains(at) })
		if i < 0 {
			return false
		}
		if at = parts[i].End; at == (cluster.Pos{}) {
			break
		}
	}
	return true
}

func boundsToWire(all []cluster.Bounds) (out []*nodepb.KeyBounds) {
	pos := func(p cluster.Pos) *metapb.PosPB { return &metapb.PosPB{Bucket: uint64(p.Bucket), Key: []byte(p.Key)} }
	for _, b := range all {
		out = append(out, &nodepb.KeyBounds{Start: pos(b.Start), End: pos(b.End)})
	}
	return out
}

func boundsFromWire(all []*nodepb.KeyBounds) (out []cluster.Bounds) {
	for _, b := range all {
		out = append(out, rangestate.Bounds(b.Start, b.End))
	}
	return out
}
