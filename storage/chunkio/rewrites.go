package chunkio

import (
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// A rewrite stores its copy before the original is freed. These rules keep it from filling a store, and let it proceed
// in a full one:
//
//   - If the copy is larger than the original, it leaves space for clients, unless it empties a leaving drive.
//   - If there is no other space, it may use the reserve of drives on which it frees as much.
//   - It waits for space instead of storing a large chunk as copies, which nothing would encode later.
//   - It takes only a part of the free space before the originals had the time to be freed.

// reclaimTime is how long the space of an original takes to return: the garbage is collected, the drive punches the
// holes, and its node reports the space.
const reclaimTime = 10 * time.Second

// original describes the data that a rewrite replaces.
type original struct {
	*group
	leaving    bool // one of its drives
	useReserve bool
	noCopies   bool
}

// original returns nil for a group that does not exist, such as 0.
func (v *view) original(id storage.PGID) *original {
	g := v.groups[id]
	if g == nil {
		return nil
	}
	return &original{
		group: g, leaving: slices.ContainsFunc(g.pg.Drives, func(d storage.DriveID) bool { return placement.IsLeaving(v.topology, d) }),
	}
}

// excludes reports whether the copy must not put the given bytes on a drive of g.
func (o *original) excludes(g *group, d *drive, bytes int64) bool {
	from, to := o.pg.Scheme, g.pg.Scheme
	switch {
	case o.noCopies && to.K == 1:
		return true
	case o.useReserve && to.K >= from.K && slices.Contains(o.drives, d):
		return d.refusedLately(byWork)
	case !o.leaving && to.Shards()*int(from.K) > from.Shards()*int(to.K):
		return d.full(bytes+d.spare.Load(), byClient)
	}
	return d.full(bytes, byWork)
}

// chooseForRewrite is choose for a chunk that has an original.
func (p *Plane) chooseForRewrite(v *view, c *choice, n *need) (*group, shardSet, error) {
	o := n.original
	o.useReserve, o.noCopies = false, false
	if best := p.pickByWeight(v, c, n); best != nil {
		return best, best.all, nil
	}
	mayCopy := o.leaving || c.ranks[0][0].pg.Scheme.K == 1 || o.pg.Scheme.K == 1 && !o.pg.Closed
	o.noCopies = !mayCopy && crowded(c.ranks[0], n.exceeds)
	best, try, err := p.pickByRank(c, n)
	if errs.Is(err, errs.DriveFull) && o.pg.Closed { // its chunks are replaced one by one, unlike those of other rewrites
		o.useReserve = true
		return p.pickByRank(c, n)
	}
	return best, try, err
}

// rewritePacer counts the bytes that this node's rewrites have put on each drive in the current period of reclaimTime.
type rewritePacer struct {
	mu    sync.Mutex
	ends  time.Time
	spent map[*drive]int64
}

// admit counts a copy that puts the given bytes on each drive of g, or returns how long it must wait. In a period, all
// nodes together take half of a drive's free space, but each at least one chunk.
func (r *rewritePacer) admit(g *group, bytes int64, nodes int) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait = time.Until(r.ends); wait <= 0 {
		r.ends, r.spent = time.Now().Add(reclaimTime), map[*drive]int64{}
	}
	for _, d := range g.drives {
		room := d.room[byClient].Load()
		if spent := r.spent[d]; room > 0 && spent > 0 && spent+bytes > max(room, d.spare.Load())/int64(2*max(1, nodes)) {
			return wait
		}
	}
	for _, d := range g.drives {
		r.spent[d] += bytes
	}
	return 0
}

// choosePaced is chooseInTime, but lets a rewrite wait for its turn.
func (w *writer) choosePaced(want *need) (*group, shardSet, error) {
	for {
		g, try, err := w.chooseInTime(want)
		if err != nil || want.original == nil {
			return g, try, err
		}
		wait := w.plane.rewrites.admit(g, want.on(g), len(w.plane.view().topology.Nodes))
		if wait == 0 {
			return g, try, nil
		}
		if err := w.sleep(wait); err != nil {
			return nil, 0, err
		}
	}
}
