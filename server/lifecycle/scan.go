package lifecycle

import (
	"context"
	"slices"
	"sync"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// missesMax is the number of consecutive rows without a possible rule after which a scan jumps to the next row that a
// rule can match.
const missesMax = 64

// page contains the results of scanning some rows.
type page struct {
	w      *Worker
	scan   *scan
	bucket *bucket
	next   *rangestate.LifecyclePos // where to continue; nil at the end
	nowMS  int64
	key    storage.Key // of the latest row
	rows   int64
	misses int
	jump   *rangestate.LifecyclePos // next position that a rule can match
	over   bool                     // no rule matches any further key
	object rules.Object
	due    []dueEnd
	moves  []*move
	first  *rangestate.LifecyclePos // position before the first row that must be moved
}

// dueEnd is a removal that is due.
type dueEnd struct {
	entry  *metapb.ExpireEntry
	action rules.Action
	done   bool
	why    string // the range has rejected it
}

// whatOf returns the name of an action in commands.
func whatOf(a rules.What) metapb.ExpireEntry_What {
	switch a {
	case rules.Expire:
		return metapb.ExpireEntry_CURRENT
	case rules.RemoveNoncurrent:
		return metapb.ExpireEntry_NONCURRENT
	case rules.RemoveMarker:
		return metapb.ExpireEntry_MARKER
	case rules.Abort:
		return metapb.ExpireEntry_UPLOAD
	}
	return metapb.ExpireEntry_NOTHING
}

// read scans the rows of the page.
func (p *page) read(ctx context.Context) error {
	after := p.scan.after
	if after == nil {
		from, ok := p.bucket.rules.From("")
		if !ok {
			return nil
		}
		after = &rangestate.LifecyclePos{Key: from}
	}
	next, err := p.w.cfg.Meta.Scan(ctx, p.scan.group, p.bucket.ID, after, p.w.cfg.PageRows, p.begin, p.visit)
	if err != nil {
		return err
	}
	switch {
	case p.over:
		p.next = nil
	case p.jump != nil:
		p.next = p.jump
	default:
		p.next = next
	}
	return nil
}

// begin discards the results of a scan that starts over. It ignores the range's own time, which a clock that was ahead
// may have advanced.
func (p *page) begin(int64) {
	*p = page{w: p.w, scan: p.scan, bucket: p.bucket, nowMS: p.w.cfg.Clock.Time().UnixMilli()}
}

// visit processes a row and reports whether to continue.
func (p *page) visit(row *rangestate.LifecycleRow) (more bool) {
	p.rows++
	if string(p.key) != string(row.Key) {
		p.key = storage.Key(row.Key)
		if from, ok := p.bucket.rules.From(p.key); !ok {
			p.over = true
			return false
		} else if from == p.key {
			p.misses = 0
		} else if p.misses++; p.misses >= missesMax {
			p.jump = &rangestate.LifecyclePos{Key: from}
			return false
		}
	}
	if p.misses > 0 {
		return true
	}
	p.facts(row)
	p.w.makeYoung(&p.object)
	a := p.bucket.rules.Decide(&p.object, p.nowMS)
	if a.What == rules.Transition && p.w.isBlocked(route{p.bucket.ID, a.Class}) && p.object.Versioned {
		// It cannot be moved now. That must not delay the delete marker that is to replace it as the current version.
		plain := p.object
		plain.Versioned, plain.Locked = false, false
		if b := p.bucket.rules.Decide(&plain, p.nowMS); b.What == rules.Expire {
			a = b
		}
	}
	switch a.What {
	case rules.Nothing:
	case rules.Transition, rules.Retier:
		return p.moveLater(row, a)
	default:
		p.endSoon(row, a)
	}
	return true
}

// facts sets the properties on which decisions are based.
func (p *page) facts(row *rangestate.LifecycleRow) {
	if up := row.Upload; up != nil {
		p.object = rules.Object{Kind: rules.Upload, Key: p.key, ModifiedMS: up.InitiatedMs}
		return
	}
	p.object = factsOf(p.bucket, p.key, row.Object, row.Newest, p.nowMS)
	p.object.Only, p.object.Newer = row.Only, row.NewerNoncurrent
}

// factsOf returns the properties that a version's row contains.
func factsOf(b *bucket, key storage.Key, row *metapb.ObjectRow, newest bool, nowMS int64) rules.Object {
	a := row.GetAttributes()
	o := rules.Object{
		Kind: rules.Current, Key: key, Size: row.Size, Tags: a.GetTags(), ModifiedMS: row.ModifiedMs, NoncurrentMS: row.NoncurrentMs,
		Class: storage.StorageClass(a.GetStorageClass()), Marker: row.DeleteMarker,
		Versioned: b.Versioning == metapb.Versioning_VERSIONING_ENABLED || b.Versioning == metapb.Versioning_VERSIONING_SUSPENDED && !row.NullVersion,
		Locked:    a.GetLegalHold() || a.GetLockMode() != "" && a.GetLockUntilMs() > nowMS,
	}
	if o.Class == storage.IntelligentTiering {
		o.Tier, o.AccessedMS, o.RestoredMS = row.GetTiering().GetTier(), rangestate.LastAccess(row), row.GetRestore().CompletionMS()
	}
	if !newest {
		o.Kind = rules.Noncurrent
	}
	return o
}

// makeYoung adjusts an object's times to the latest possible values, in case the store's time was behind when they were
// set.
func (w *Worker) makeYoung(o *rules.Object) {
	for _, ms := range [...]*int64{&o.ModifiedMS, &o.NoncurrentMS, &o.AccessedMS} {
		*ms = w.cfg.Clock.Youngest(*ms)
	}
}

// endSoon adds a removal to the commands that follow the page.
func (p *page) endSoon(row *rangestate.LifecycleRow, a rules.Action) {
	if p.scan.moving {
		return
	}
	e := &metapb.ExpireEntry{What: whatOf(a.What), Key: []byte(p.key)}
	if up := row.Upload; up != nil {
		e.VersionSeq, e.VersionNonce = up.Seq, up.Nonce
	} else {
		o := row.Object
		e.Judged = &metapb.Judged{ModifiedMs: o.ModifiedMs, NoncurrentMs: o.NoncurrentMs, Size: o.Size}
		if a.What == rules.RemoveNoncurrent {
			e.Judged.NewerNoncurrent = p.bucket.rules.Keeps(a)
		}
		e.VersionSeq, e.VersionNonce, e.TagsHash = row.Object.Seq, row.Object.Nonce, rangestate.TagsHash(p.object.Tags)
	}
	if e.What == metapb.ExpireEntry_CURRENT {
		e.MarkerNonce, e.MarkerOwner = p.w.cfg.Rand(), p.bucket.Owner
	}
	p.due = append(p.due, dueEnd{entry: e, action: a})
}

// moveLater notes a version that must be moved. In a round, it notes only the position. In the scan that follows the
// round, it notes the version itself.
func (p *page) moveLater(row *rangestate.LifecycleRow, a rules.Action) (more bool) {
	if a.What == rules.Transition && !movable(a.Class) { // such a rule is never accepted
		p.w.status.trouble(p.bucket.Name, errs.Newf(errs.NotImplemented, "lifecycle", a.Rule, "no way into %s", a.Class))
		return true
	}
	if p.first == nil {
		p.first = &rangestate.LifecyclePos{Key: p.key}
	}
	m := &move{
		scan: p.scan, bucket: p.bucket, key: p.key, seq: storage.Seq(row.Object.Seq), noncurrent: !row.Newest, newer: row.NewerNoncurrent, action: a,
		size: int64(row.Object.Size),
	}
	copy(m.write[:], row.Object.WriteId)
	p.moves = append(p.moves, m)
	return !p.scan.moving || len(p.w.queue)+len(p.moves) < p.w.cfg.QueueMax
}

// movable reports whether the worker moves versions into a class.
func movable(class storage.StorageClass) bool {
	switch class {
	case storage.StandardIA, storage.OnezoneIA, storage.IntelligentTiering, storage.GlacierIR, storage.Glacier, storage.DeepArchive:
		return true
	}
	return false
}

// ready returns the removals that can be carried out now. The others are at the end of the page.
func (p *page) ready(ctx context.Context) []dueEnd {
	confirm := sync.OnceValue(func() error { return p.w.cfg.Homes.Confirm(ctx, p.bucket.Name) })
	mayExpire := sync.OnceValue(func() error { return p.w.cfg.Expiry.MayExpire(ctx) })
	var now, later []dueEnd
	for _, d := range p.due {
		var why error
		switch what := d.entry.What; {
		case mayExpire() != nil:
			why = mayExpire()
		case what != metapb.ExpireEntry_UPLOAD: // each site has its own uploads
			why = confirm()
		}
		if why == nil {
			now = append(now, d)
			continue
		}
		later = append(later, d)
		p.w.status.waits(p.scan, p.bucket, d.action, why)
		p.w.round.failed = true
	}
	p.due = append(now, later...)
	return p.due[:len(now)]
}

// end carries out the removals of the page. An error means that the page must be scanned again. done includes what was
// done before the error.
func (p *page) end(ctx context.Context) (done int64, err error) {
	for batch := range slices.Chunk(p.ready(ctx), rangestate.ExpireEntriesMax) {
		op := &metapb.ExpireOp{Bucket: uint64(p.bucket.ID), ConfigGeneration: p.bucket.Generation}
		for _, d := range batch {
			op.Entries = append(op.Entries, d.entry)
		}
		results, err := p.w.cfg.Meta.Expire(ctx, p.scan.group, op)
		if err == nil && len(results) != len(batch) {
			err = errs.Newf(errs.Corrupt, "lifecycle", p.bucket.Name, "%d results for %d entries", len(results), len(batch))
		}
		if err != nil {
			return done, err
		}
		for i, r := range results {
			kind := errs.Kind(r.Kind)
			batch[i].done = r.Ok
			switch {
			case r.Ok:
				done++
				p.w.status.did(p.bucket, batch[i].action, 0)
			case kind == errs.ObjectLocked:
				batch[i].done = true // it is no longer due: a lock takes precedence
			default:
				batch[i].why = r.Detail
				p.w.round.failed = true
			}
		}
	}
	return done, nil
}

// note saves what must be moved. In a round, it saves the position at which to begin, and in the scan that follows, the
// versions.
func (p *page) note() {
	switch {
	case p.first == nil:
	case p.scan.moving:
		p.w.queue = append(p.w.queue, p.moves...)
		p.w.moving.active = true
	default:
		known := slices.ContainsFunc(p.w.moves, p.scan.same)
		if !known {
			p.w.moves = append(p.w.moves, &scan{section: p.scan.section, after: p.first, moving: true})
		}
	}
}
