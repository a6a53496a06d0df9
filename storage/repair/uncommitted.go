package repair

import (
	"context"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	uncommittedAfter = time.Minute // after the creation of a chunk; hardly any write that is committed later is still in progress then
	uncommittedMax   = 256         // maximum number of chunks to check
)

// HoldsOnlyUncommitted reports whether a placement group contains only data of interrupted writes: no row refers to any
// of its chunks, and all are older than a minute. Such a chunk stays until it is an orphan by the rule of Scrub. Its
// write may merely be slow and still be committed, and the data must then be as safe as any other. HoldsOnlyUncommitted
// returns false if an active drive of the group cannot be queried.
func HoldsOnlyUncommitted(ctx context.Context, t *topology.Topology, pg *topology.PG, cluster Cluster, refers Referrer) bool {
	srcs := sources(t, pg, cluster)
	for from, asked, last := (storage.ChunkID{}), 0, false; !last; {
		chunks, next, done, err := page(ctx, pg.ID, srcs, from, 4*uncommittedMax)
		if err != nil {
			return false
		}
		for _, s := range srcs {
			if s.err != nil {
				return false
			}
		}
		for i := range chunks {
			c := &chunks[i]
			if asked++; asked > uncommittedMax {
				return false
			}
			h, err := c.header(ctx, pg.ID, nil)
			if errs.Is(err, errs.Gone) {
				continue // just removed
			}
			if err != nil {
				return false
			}
			named, timeMS, err := refers.Refers(ctx, h.Owner, c.id)
			if err != nil || named || timeMS-c.id.BirthMS() < uncommittedAfter.Milliseconds() {
				return false
			}
		}
		from, last = next, done
	}
	return true
}
