package chunkio

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// uploadRepairsMax is the number of chunks that UploadRepair rebuilds at the same time.
const uploadRepairsMax = 4

// UploadRepair is the worker that rebuilds the shards that open uploads have missed, when their drives return. Other
// repairs skip chunks without a row. The writer cannot do it, because it may be waiting for its client, and at the end
// of the upload, the next node of a rolling restart may be down.
type UploadRepair struct{ Plane *Plane }

// Name returns the name of the worker.
func (UploadRepair) Name() string { return "upload repair" }

// Left returns the number of chunks that lack their quorum, or shards whose drives are still down. The latter count
// because this node may be the last to learn of a return.
func (r UploadRepair) Left() (n int64, ok bool) {
	v := r.Plane.view()
	for _, c := range r.Plane.openChunks() {
		now := r.Plane.staged.read(c)
		if g, missing := now.lacks(v); g != nil && (!g.isQuorum(^missing) || missing&^g.active != 0) {
			n++
		}
	}
	return n, true
}

// Step makes one attempt for each chunk that lacks its quorum.
func (r UploadRepair) Step(ctx context.Context) (done int64, more bool, err error) {
	p := r.Plane
	var repairs errgroup.Group
	var repaired atomic.Int64
	repairs.SetLimit(uploadRepairsMax)
	for _, c := range p.openChunks() {
		v, now := p.view(), p.staged.read(c)
		if g, missing := now.lacks(v); g == nil || g.isQuorum(^missing) || missing&g.active == 0 {
			continue
		}
		repairs.Go(func() error {
			_, err := p.restoreQuorum(ctx, p.view(), c)
			if err == nil {
				repaired.Add(1)
			} else if errs.Is(err, errs.Gone) { // the upload was canceled
				return nil
			}
			return err
		})
	}
	err = repairs.Wait()
	return repaired.Load(), false, err
}

// openChunks returns the staged chunks of clients that have data.
func (p *Plane) openChunks() []*stagedChunk {
	p.staged.mu.Lock()
	defer p.staged.mu.Unlock()
	all := slices.Collect(maps.Values(p.staged.chunks))
	return slices.DeleteFunc(all, func(c *stagedChunk) bool { return c.background || c.layout.Length == 0 })
}

// lacks returns the chunk's group in v, or nil if that is gone, and the shards that its drives lack.
func (c *stagedChunk) lacks(v *view) (g *group, missing shardSet) {
	if g = v.groups[c.group.pg.ID]; g == c.group {
		return g, c.missing
	}
	lacking, _, ok := placement.Recheck(&c.group.pg, v.topology, c.group.pg.ID, uint64(c.missing))
	if !ok {
		return nil, c.missing
	}
	return g, shardSet(lacking)
}

// restoreQuorum rebuilds the shards that active drives lack, if the chunk has no quorum in v without them. It returns
// the shards that are still missing. Several calls may work on the same chunk.
func (p *Plane) restoreQuorum(ctx context.Context, v *view, c *stagedChunk) (missing shardSet, err error) {
	now := p.staged.read(c)
	g, missing := now.lacks(v)
	if g == nil {
		return 0, errs.Newf(errs.Gone, "chunkio.write", "", "placement group %d ended during the write", now.group.pg.ID)
	}
	if g.isQuorum(^missing) {
		return missing, nil
	}
	p.staged.mu.Lock()
	c.sealed = true
	p.staged.mu.Unlock()
	if err := p.syncStaged(ctx, c); err != nil { // only synced shards can be read
		return 0, err
	}
	now = p.staged.read(c)
	_, now.missing = now.lacks(v)
	if missing = now.missing &^ g.active; !g.isQuorum(^missing) {
		return 0, errs.Newf(errs.Unavailable, "chunkio.write", "", "too few drives of placement group %d are up", g.pg.ID)
	}
	if err := p.RebuildMissing(ctx, now.owner, now.ref(), slices.Collect(now.missing.intersect(g.active).indexes())); err != nil {
		return 0, err
	}
	p.staged.mu.Lock()
	defer p.staged.mu.Unlock()
	c.group, c.missing = g, missing
	return missing, nil
}

// EnsureDurable makes sure that the staged ones of some chunks have their quorum in the newest topology, which it
// returns, and updates the missing shards in their references. Like a write, it waits for drives to return or to be
// recorded as down. Errors: Unavailable, errors of ctx.
func (p *Plane) EnsureDurable(ctx context.Context, refs []*metapb.ChunkRef) (*topology.Topology, error) {
	var failedAt time.Time
	for {
		v := p.view()
		err := p.ensureDurableIn(ctx, v, refs)
		switch {
		case err == nil && p.cfg.Topology() == v.topology:
			return v.topology, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err == nil:
			continue
		case failedAt.IsZero():
			failedAt = time.Now()
		}
		if errs.Is(err, errs.Gone) || time.Since(failedAt) >= p.cfg.QuorumWait || !retry.Sleep(ctx, resendPauseMax) {
			return nil, &errs.Error{Kind: errs.Unavailable, Op: "chunkio.write", Detail: "too few drives have the data", Err: err}
		}
	}
}

func (p *Plane) ensureDurableIn(ctx context.Context, v *view, refs []*metapb.ChunkRef) error {
	for _, ref := range refs {
		p.staged.mu.Lock()
		c := p.staged.findLocked(ref)
		p.staged.mu.Unlock()
		if c == nil {
			continue
		}
		if err := p.syncStaged(ctx, c); err != nil {
			return err
		}
		missing, err := p.restoreQuorum(ctx, v, c)
		if err != nil {
			return err
		}
		ref.Missing = uint64(missing)
	}
	return nil
}
