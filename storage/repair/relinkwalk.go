package repair

import (
	"context"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/repair/walker"
)

const (
	// RelinkFileBytesMax limits RelinkConfig.File, which has about 200 bytes for each placement group.
	RelinkFileBytesMax = 16 << 20
	// relinkGroups is the number of placement groups that are searched at a time. Each needs up to 5 MB for its lists.
	relinkGroups = 32
	// relinkWrites is the number of writes with several chunks that are assembled at a time.
	relinkWrites = 4
)

// Counters in the saved state of a pass, after its key. They stand for the results that an interruption loses.
const (
	countUnclean = " unclean" // something was changed or has failed, so another round must follow
	countHeld    = " held"    // chunks were held, so the pass no longer has all chunks of a write
)

// relinkPosition is the next chunk to check.
type relinkPosition struct {
	PG    storage.PGID    `json:"pg"`
	Chunk storage.ChunkID `json:"chunk"`
}

func (r *Relink) newWalker() *walker.Walker[relinkPosition] {
	return walker.New(walker.Config[relinkPosition]{
		Name: r.Name(), Parallel: relinkGroups, File: r.cfg.File, Walk: r.walkGroup,
		Parts: func(context.Context) ([]walker.Part[relinkPosition], error) { return r.run.parts, nil },
		Ready: func() bool { return r.runsHere() && r.round.scope.covers(r.cfg.Cluster.Topology()) },
	})
}

// Progress returns the progress of the current pass.
func (r *Relink) Progress() walker.Status { return r.walker.Status() }

// divide makes each placement group a part. The names contain everything that the result depends on, so the walker
// forgets the positions of any other search.
func (run *relinkRun) divide(scope relinkScope, groupBytes map[storage.PGID]int64) {
	run.key = fmt.Sprintf("%x", xxhash.Sum64(fmt.Append(nil, scope, run.writes[0])))
	for pg, size := range groupBytes {
		run.parts = append(run.parts, walker.Part[relinkPosition]{Name: fmt.Sprintf("%s %d", run.key, pg), Start: relinkPosition{PG: pg}, Size: size})
	}
}

// advance continues the search, up to the end of a pass. failed is set if a round has ended and must be repeated.
func (r *Relink) advance(ctx context.Context) (failed, err error) {
	if r.run == nil {
		if r.run, err = r.begin(ctx, r.cfg.Cluster.Topology()); err != nil {
			return nil, err
		}
	}
	r.walker.Begin()
	if err = r.walker.Run(ctx); err != nil && ctx.Err() == nil {
		r.next = time.Now().Add(r.cfg.Retry)
		return nil, err // a list could not be read: its group continues later
	}
	if err != nil || !r.walker.Status().Began.IsZero() {
		r.run = nil // groups were stopped within a page, and would hold its chunks twice
		return nil, err
	}
	if r.run.resumed[r.run.key+countHeld] > 0 {
		r.run = nil // repeat the pass
		return nil, nil
	}
	var pool errgroup.Group
	pool.SetLimit(relinkWrites)
	for owner, found := range r.run.pending {
		pool.Go(func() error { return r.failed(ctx, r.settle(ctx, owner, found), "key", string(owner.Key)) })
	}
	if err := pool.Wait(); err != nil {
		r.run = nil
		return nil, err
	}
	return r.end(), nil
}

// walkGroup checks the chunks of a placement group.
func (r *Relink) walkGroup(ctx context.Context, c *walker.Cursor[relinkPosition]) error {
	at := c.Position()
	var srcs []*source
	for _, id := range r.run.holders[at.PG] {
		store := r.cfg.Cluster.Store(id)
		if store == nil {
			return errs.New(errs.Unavailable, "relink", id.Short(), "the drive does not respond")
		}
		srcs = append(srcs, &source{drive: id, store: store})
	}
	defer r.recordResults(c)
	for {
		chunks, next, last, err := page(ctx, at.PG, srcs, at.Chunk, r.cfg.PageMax)
		if err != nil {
			return err
		}
		for _, s := range srcs {
			if s.err != nil {
				return s.err
			}
		}
		var size int64
		for i := range chunks {
			if err := r.failed(ctx, r.look(ctx, at.PG, chunks, &chunks[i]), "chunk", chunks[i].id, "pg", at.PG); err != nil {
				return err
			}
			for _, s := range chunks[i].shards {
				size += int64(s.bytes)
			}
		}
		if r.count(func(s *RelinkStats) { s.Checked += int64(len(chunks)) }); last {
			return nil
		}
		r.recordResults(c)
		at.Chunk = next
		c.Advance(ctx, at, size)
	}
}

// recordResults must precede each change of a saved position.
func (r *Relink) recordResults(c *walker.Cursor[relinkPosition]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.run.held > 0 {
		c.Count(r.run.key+countHeld, 1)
	}
	if r.round.failed != nil || r.round.changes != r.mu.stats.Linked+r.mu.stats.Moved {
		c.Count(r.run.key+countUnclean, 1)
	}
}
