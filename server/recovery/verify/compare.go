package verify

import (
	"context"
	"fmt"
	"slices"

	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// chunk contains everything that rows and frames say about one chunk.
type chunk struct {
	id     storage.ChunkID
	rows   []named
	frames []frame
	owners map[[16]byte]storage.Owner
}

// frame is a frame that was found on a drive.
type frame struct {
	id     storage.ShardID
	drive  int // index in Config.Drives
	bytes  int
	bad    string // why it cannot be read; "" if it is intact
	owner  [16]byte
	layout storage.Layout
}

// chunk compares the rows that name a chunk with its frames.
func (r *run) chunk(ctx context.Context, c *chunk) error {
	r.count(func(k *counts) { k.examined++ })
	var live []named
	garbage := false
	for _, n := range c.rows {
		if n.by == byGarbage {
			garbage = true
		} else {
			live = append(live, n)
		}
	}
	if len(live) == 0 {
		return r.garbage(ctx, c)
	}
	n := &live[0]
	if garbage || len(live) > 1 {
		others := len(c.rows) - 1
		r.problem(r.about(KindTwice, n.owner.Bucket, n.owner.Key, n.version, "chunk %v is named by %d other rows as well (by garbage: %v)", c.id, others, garbage))
	}
	if err := r.readFrames(ctx, storage.PGID(n.ref.Pg), c, true); err != nil {
		return err
	}
	pg, ok := r.topo.PGs[storage.PGID(n.ref.Pg)]
	if ok {
		if x := r.examine(c, n, n.ref, &pg); x.fine() {
			r.countFrames(x)
			return nil
		}
	}
	return r.recheck(ctx, c, n)
}

// garbage counts the shards of a chunk that awaits removal. After a split, a version that also names it may be in a
// range that is examined at another time.
func (r *run) garbage(ctx context.Context, c *chunk) error {
	if err := r.readFrames(ctx, storage.PGID(c.rows[0].ref.Pg), c, false); err != nil {
		return err
	}
	r.count(func(k *counts) { k.awaiting += int64(len(c.frames)) })
	for _, o := range c.owners {
		if r.unknown(&o) {
			continue
		}
		ref, err := r.cfg.Meta.Ref(ctx, o, c.id)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if ref != nil {
			r.problem(r.about(KindTwice, o.Bucket, o.Key, "", "chunk %v is named by a garbage row as well", c.id))
		}
	}
	return nil
}

// place identifies a shard of a chunk.
type place struct{ stripe, index int }

// lack is the reason why a shard is missing from its place.
type lack struct {
	why     string
	corrupt bool // it exists, but is damaged
}

// exam is the result of comparing the frames of a chunk with its row.
type exam struct {
	good      map[place]bool // on the right drive, intact, and consistent with the row
	elsewhere map[place]bool // likewise, on the drive that it is being moved from
	missing   map[place]lack // on drives that were read
	unread    map[place]bool // the drive was not read
	odd       map[place]bool // a frame exists, but see owner and layout
	strays    []frame        // frames in the wrong place
	owner     []frame        // right place, wrong owner
	layout    []frame        // right place, wrong layout

	leftover, moved int64
}

func (x *exam) fine() bool {
	return len(x.missing)+len(x.unread)+len(x.strays)+len(x.owner)+len(x.layout) == 0
}

func (r *run) countFrames(x *exam) {
	if x.leftover+x.moved > 0 {
		r.count(func(k *counts) { k.leftover += x.leftover; k.moved += x.moved })
	}
}

// examine compares the frames with a reference.
func (r *run) examine(c *chunk, n *named, ref *metapb.ChunkRef, pg *topology.PG) *exam {
	l := layoutOf(ref)
	x := &exam{good: map[place]bool{}, elsewhere: map[place]bool{}, missing: map[place]lack{}, unread: map[place]bool{}, odd: map[place]bool{}}
	want := ownerHash(&n.owner)
	for i := range c.frames {
		x.add(&c.frames[i], r.cfg.Drives[c.frames[i].drive].ID, ref, pg, want)
	}
	for stripe := range l.Stripes() {
		for i := range min(l.Scheme.Shards(), len(pg.Drives)) {
			at := place{stripe, i}
			if _, known := x.missing[at]; known || x.good[at] || x.odd[at] {
				continue
			}
			if _, read := r.drives[pg.Drives[i]]; read {
				x.missing[at] = lack{why: "there is no frame of it"}
			} else {
				x.unread[at] = true
			}
		}
	}
	x.settleMoves(ref)
	return x
}

// settleMoves removes strays that are now intact in their correct place. The drive that they were moved from reclaims
// their space automatically.
func (x *exam) settleMoves(ref *metapb.ChunkRef) {
	x.strays = slices.DeleteFunc(x.strays, func(f frame) bool {
		moved := uint32(f.id.PG) == ref.Pg && x.good[place{int(f.id.Stripe), int(f.id.Index)}]
		if moved {
			x.moved++
		}
		return moved
	})
}

// add classifies a frame that was found on a drive.
func (x *exam) add(f *frame, drive storage.DriveID, ref *metapb.ChunkRef, pg *topology.PG, owner [16]byte) {
	l := layoutOf(ref)
	at := place{int(f.id.Stripe), int(f.id.Index)}
	if uint32(f.id.PG) != ref.Pg || at.index >= l.Scheme.Shards() || at.index >= len(pg.Drives) {
		x.strays = append(x.strays, *f)
		return
	}
	here := drive == pg.Drives[at.index]
	switch previous := at.index < len(pg.Previous) && drive == pg.Previous[at.index]; {
	case at.stripe >= l.Stripes():
		x.leftover++
	case !here && !previous:
		x.strays = append(x.strays, *f)
	case !here:
		x.elsewhere[at] = x.elsewhere[at] || f.bad == "" && f.owner == owner && agrees(f, ref)
	case f.bad != "":
		if !x.good[at] {
			x.missing[at] = lack{f.bad, true}
		}
	case f.owner != owner:
		x.owner, x.odd[at] = append(x.owner, *f), true
	case !agrees(f, ref):
		x.layout, x.odd[at] = append(x.layout, *f), true
	default:
		x.good[at] = true
		delete(x.missing, at)
	}
}

// agrees reports whether the frame's layout matches the reference. A write that continued in another placement group
// truncates the chunk to whole stripes.
func agrees(f *frame, ref *metapb.ChunkRef) bool {
	l := layoutOf(ref)
	cut := f.layout.Length > l.Length && l.Length%int64(l.StripeBytes) == 0
	return f.layout.Scheme == l.Scheme && f.layout.StripeBytes == l.StripeBytes &&
		(f.layout.Length == l.Length || f.layout.Length == 0 || cut) && f.bytes == l.ShardLen(int(f.id.Stripe))
}

// recheck checks a chunk with problems again, based on the current state.
func (r *run) recheck(ctx context.Context, c *chunk, n *named) error {
	ref, err := r.cfg.Meta.Ref(ctx, n.owner, c.id)
	if errs.Is(err, errs.Corrupt) {
		r.count(func(k *counts) { k.unknown += int64(len(c.frames)) })
		return nil // a row of the key is damaged, which has already been reported
	}
	if err != nil {
		return err
	}
	if ref == nil || refWrong(ref) != "" {
		r.count(func(k *counts) { k.changed++ })
		return nil // deleted or rewritten in the meantime
	}
	if r.cfg.Renew != nil && r.cfg.Topology().Younger(storage.PGID(ref.Pg)) {
		if err := r.cfg.Renew(ctx); err != nil {
			return err
		}
	}
	pg, ok := r.cfg.Topology().PGs[storage.PGID(ref.Pg)]
	if !ok || len(pg.Drives) != int(ref.K+ref.M) {
		r.problem(r.about(KindRow, n.owner.Bucket, n.owner.Key, n.version, "chunk %v is in placement group %d, which is not known, or has another code", c.id, ref.Pg))
		return nil
	}
	x := r.examine(c, n, ref, &pg)
	if err := r.lookAgain(ctx, c, n, ref, &pg, x); err != nil {
		return err
	}
	x.settleMoves(ref)
	r.countFrames(x)
	if x.fine() {
		r.count(func(k *counts) { k.changed++ })
		return nil
	}
	// The remaining findings may result from a removal of the chunk in the meantime.
	if ref2, err := r.cfg.Meta.Ref(ctx, n.owner, c.id); err != nil || ref2 == nil {
		r.count(func(k *counts) { k.changed++ })
		return err
	}
	r.reportChunk(ctx, c, n, ref, &pg, x)
	return ctx.Err()
}

// lookAgain reads suspicious shards from the drives again and removes those from x that are correct.
func (r *run) lookAgain(ctx context.Context, c *chunk, n *named, ref *metapb.ChunkRef, pg *topology.PG, x *exam) error {
	for at := range x.missing {
		id := storage.ShardID{PG: pg.ID, Chunk: c.id, Stripe: uint16(at.stripe), Index: uint8(at.index)}
		bad, err := r.look(ctx, pg.Drives[at.index], id, n, ref)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && !x.missing[at].corrupt:
			x.unread[at] = true
			delete(x.missing, at)
			r.count(func(*counts) { r.unread[pg.Drives[at.index]]++ })
			r.skip(item{what: itemComparison}, "Some shards could not be read. Verify again when all drives work.")
		case err != nil: // it cannot be checked again, so it stays corrupt
		case bad == nil:
			x.good[at] = true
			delete(x.missing, at)
		default:
			x.missing[at] = *bad
		}
	}
	changed := func(f frame) bool {
		h, err := r.cfg.Drives[f.drive].Store.Header(ctx, f.id)
		return errs.Is(err, errs.Gone) || errs.Is(err, errs.NotFound) || // removed in the meantime
			err == nil && h.Owner == n.owner && ownerHash(&n.owner) != f.owner // written again by its owner
	}
	for _, list := range []*[]frame{&x.strays, &x.owner, &x.layout} {
		*list = slices.DeleteFunc(*list, changed)
	}
	return ctx.Err()
}

// look reads an entire shard from its drive in its current state. bad describes what is wrong with the shard. err means
// that its state could not be determined.
func (r *run) look(ctx context.Context, drive storage.DriveID, id storage.ShardID, n *named, ref *metapb.ChunkRef) (bad *lack, err error) {
	err = r.useDrive(ctx, r.drives[drive], func(s storage.ShardStore) error {
		h, err := s.Header(ctx, id)
		if err == nil && h.Owner != n.owner {
			bad = &lack{fmt.Sprintf("its frame says that it belongs to bucket %d key %q", h.Owner.Bucket, string(h.Owner.Key)), false}
			return nil
		}
		if err == nil {
			err = readShard(ctx, s, id, layoutOf(ref).ShardLen(int(id.Stripe)))
		}
		bad, err = wrong(err)
		return err
	})
	return bad, err
}

// wrong distinguishes a bad shard from a drive that does not respond.
func wrong(err error) (*lack, error) {
	switch k := errs.KindOf(err); k {
	case errs.NotFound, errs.Gone, errs.Corrupt, errs.InvalidArgument:
		return &lack{err.Error(), k == errs.Corrupt}, nil
	}
	return nil, err
}

// unreferenced handles a chunk that has frames, but is named by no row. If the row of an object was lost in all
// replicas, this is the result. A write that ended before its commit looks the same. The only differences are the age
// of the chunk and whether all of its data exists.
func (r *run) unreferenced(ctx context.Context, c *chunk) error {
	// The range's time determines the age of chunks. If a range gets no writes, its time is old, so the later one of it
	// and the local time is used.
	age := max(r.timeMS, r.cfg.Now().UnixMilli()) - c.id.BirthMS()
	whole := c.whole()
	lost := whole && r.lacksRows(c)
	if r.cfg.RemoveOrphan != nil && !lost && age > storage.OrphanAge.Milliseconds() {
		if removed, _ := r.cfg.RemoveOrphan(ctx, c.frames[0].id.PG, c.id); removed { // otherwise, the chunk is reported
			r.count(func(k *counts) { k.freed += int64(len(c.frames)) })
			return nil
		}
	}
	if age < r.cfg.Grace.Milliseconds() && !lost {
		r.count(func(k *counts) {
			if k.young += int64(len(c.frames)); whole {
				k.wholeYoung++
			}
			if r.cfg.Keeps != nil && r.cfg.Keeps(c.id) {
				k.keptYoung += int64(len(c.frames))
			}
		})
		return nil
	}
	if !lost && r.cfg.Keeps != nil && r.cfg.Keeps(c.id) {
		r.count(func(k *counts) { k.kept += int64(len(c.frames)) })
		return nil
	}
	if lost {
		r.reportLostRow(c)
		return ctx.Err()
	}
	r.reportOrphan(ctx, c, age, whole)
	return ctx.Err()
}

// lacksRows reports whether an owner of the chunk is in a bucket that has lost rows.
func (r *run) lacksRows(c *chunk) bool {
	for _, o := range c.owners {
		if r.short[o.Bucket] {
			return true
		}
	}
	return false
}

// reportLostRow reports, once, an object whose row was probably lost: its bucket has lost rows, and the object's data
// exists.
func (r *run) reportLostRow(c *chunk) {
	for hash, o := range c.owners {
		r.mu.Lock()
		first := !r.named[hash] && len(r.named) < status.ProblemsMax
		if first {
			r.named[hash] = true
		}
		r.mu.Unlock()
		if !first {
			continue
		}
		r.problem(r.about(KindRowLost, o.Bucket, o.Key, "", "no replica has its row, but its data is still on the drives: copy it with "+
			"'cairn salvage get --output DIRECTORY DRIVE...' (docs/failures/lost-data.md). A write that was interrupted at its very end "+
			"looks the same"))
	}
}

func (r *run) reportOrphan(ctx context.Context, c *chunk, age int64, whole bool) {
	perDrive := map[int]int{}
	var owner storage.Owner
	for _, f := range c.frames {
		_, err := r.cfg.Drives[f.drive].Store.Header(ctx, f.id)
		if errs.Is(err, errs.Gone) || errs.Is(err, errs.NotFound) {
			continue // removed in the meantime
		}
		owner = c.owners[f.owner]
		perDrive[f.drive]++
	}
	what := "the write was interrupted"
	if whole {
		what = "all of its data is there: the write was interrupted at its very end, or the row of an object was lost"
	}
	for d, n := range perDrive {
		p := r.about(KindUnreferenced, owner.Bucket, owner.Key, "",
			"%d shards of chunk %v in placement group %d, born %d s ago, are named by no row; %s. "+
				"The scrub or 'cairn verify --repair' removes them unless rows are missing",
			n, c.id, c.frames[0].id.PG, age/1000, what)
		r.problem(r.on(p, r.cfg.Drives[d].ID))
	}
}

// whole reports whether the frames contain all data of the chunk, according to its layout.
func (c *chunk) whole() bool {
	shards, l := map[int]map[uint8]bool{}, storage.Layout{}
	for i := range c.frames {
		f := &c.frames[i]
		if f.bad != "" {
			continue
		}
		if l = f.layout; shards[int(f.id.Stripe)] == nil {
			shards[int(f.id.Stripe)] = map[uint8]bool{}
		}
		shards[int(f.id.Stripe)][f.id.Index] = true
	}
	if l.Length == 0 || l.StripeBytes == 0 || len(shards) < l.Stripes() {
		return false
	}
	for _, s := range shards {
		if len(s) < int(l.Scheme.K) {
			return false
		}
	}
	return true
}
