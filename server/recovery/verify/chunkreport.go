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

// reportChunk converts the remaining findings of an exam to problems: one for each shard index, not for each stripe,
// and one more if data is lost.
func (r *run) reportChunk(ctx context.Context, c *chunk, n *named, ref *metapb.ChunkRef, pg *topology.PG, x *exam) {
	what := fmt.Sprintf("chunk %v", c.id)
	if n.by == byPart {
		what = fmt.Sprintf("part %d %s", n.part, what)
	}
	about := func(kind string, format string, args ...any) {
		r.problem(r.about(kind, n.owner.Bucket, n.owner.Key, n.version, "%s: "+format, append([]any{what}, args...)...))
	}
	good := func(at place) bool { return x.good[at] || x.elsewhere[at] }
	possible := func(at place) bool {
		return good(at) || x.unread[at] && r.unchecked(pg.Drives[at.index]) || at.index < len(pg.Previous) && r.unchecked(pg.Previous[at.index])
	}
	s, left := worstStripe(ref, possible)
	lost := left < int(ref.K)
	if lost && n.part == storage.PartListNumber {
		return // the object is intact without it, and nothing can repair it
	}
	if lost {
		r.problem(r.about(KindLost, n.owner.Bucket, n.owner.Key, n.version, "%s", r.describeLoss(ctx, n)))
		if r.cfg.OnLost != nil {
			r.cfg.OnLost(n.owner, ref, fmt.Sprintf("stripe %d has at most %d good shards and %d are needed", s, left, ref.K))
		}
	} else if s, left := worstStripe(ref, good); left < int(ref.K) {
		about(KindDrive, "stripe %d has %d good shards and %d are needed, but drives that were not checked may have more. Bring them back and verify again", s, left, ref.K)
	}
	for _, i := range indexesOf(x.missing) {
		stripes, first := stripesOf(x.missing, i)
		l := x.missing[place{first, i}]
		kind, next := KindMissing, ""
		switch {
		case i < len(pg.DirtySince) && pg.DirtySince[i] != 0:
			kind, next = KindRepairing, "its drive is being filled again"
		case ref.Missing&(1<<i) != 0:
			kind, next = KindRepairing, "it missed its write and is queued"
		case l.corrupt:
			kind = KindCorrupt
		}
		p := r.on(r.about(kind, n.owner.Bucket, n.owner.Key, n.version, "%s shard %d of %s (%s)", what, i, stripes, l.why), pg.Drives[i])
		if kind == KindRepairing {
			p.Detail += "; " + next
			r.problem(p)
			continue
		}
		if r.cfg.OnBad != nil {
			k := errs.NotFound
			if l.corrupt {
				k = errs.Corrupt
			}
			r.cfg.OnBad(n.owner, ref, first, i, pg.Drives[i], errs.New(k, "verify", what, l.why))
		}
		if !lost || r.cfg.Mend != nil { // too few shards are left to promise a repair
			r.mend(ctx, &p, n, ref, i)
		}
		r.problem(p)
	}
	r.reportFrames(c, n, ref, what, x)
}

// describeLoss says what to do about a lost chunk. The problems of its shards have the details.
func (r *run) describeLoss(ctx context.Context, n *named) string {
	why := "too few shards are intact"
	if n.by == byPart {
		why = fmt.Sprintf("too few shards of part %d are intact", n.part)
	}
	if r.cfg.DoubtOfLoss != nil && r.cfg.DoubtOfLoss() != "" {
		return why + ". " + r.cfg.DoubtOfLoss()
	}
	if r.cfg.InHistory != nil && r.cfg.InHistory(ctx, n.owner) {
		return status.LostInHistory(why)
	}
	return why + ", so cairn cannot repair it. Bring back any missing drives. Otherwise, delete this version, and upload it again " +
		"from a backup. If --lost has given a drive up, first run 'cairn salvage get --output DIR DRIVE...' with all drives"
}

// mend repairs the shard of p, if that was requested, and adds the result to p.
func (r *run) mend(ctx context.Context, p *status.Problem, n *named, ref *metapb.ChunkRef, index int) {
	if r.cfg.Mend == nil {
		p.Detail += "; 'cairn verify --repair' makes it again, as scrub does when it comes by"
		return
	}
	if err := r.cfg.Mend(ctx, n.owner, ref, index); err != nil {
		p.Detail += "; it could not be rebuilt: " + err.Error()
		return
	}
	p.Detail += "; it was rebuilt and read back"
	p.Repaired = true
}

// reportFrames reports frames that contradict the row.
func (r *run) reportFrames(c *chunk, n *named, ref *metapb.ChunkRef, what string, x *exam) {
	one := func(fs []frame, kind string, detail func(frame) string) {
		told := map[int]bool{} // one problem per drive
		for _, f := range fs {
			if told[f.drive] {
				continue
			}
			told[f.drive] = true
			p := r.about(kind, n.owner.Bucket, n.owner.Key, n.version, "%s stripe %d shard %d: %s", what, f.id.Stripe, f.id.Index, detail(f))
			r.problem(r.on(p, r.cfg.Drives[f.drive].ID))
		}
	}
	one(x.strays, KindWrongDrive, func(f frame) string {
		return fmt.Sprintf("it is in placement group %d on a drive that does not hold shard %d there; the row names group %d", f.id.PG, f.id.Index, ref.Pg)
	})
	one(x.owner, KindOwner, func(f frame) string {
		o := c.owners[f.owner]
		return fmt.Sprintf("its frame says that it belongs to bucket %d key %q write %v, the row's write is %v", o.Bucket, string(o.Key), o.Write, n.owner.Write)
	})
	one(x.layout, KindLayout, func(f frame) string {
		l := layoutOf(ref)
		return fmt.Sprintf("its frame says %v, stripes of %d, chunk of %d, shard of %d bytes; the row says %v, %d, %d, %d",
			f.layout.Scheme, f.layout.StripeBytes, f.layout.Length, f.bytes, l.Scheme, l.StripeBytes, l.Length, l.ShardLen(int(f.id.Stripe)))
	})
}

// worstStripe returns the stripe with the fewest shards that count as intact.
func worstStripe(ref *metapb.ChunkRef, intact func(place) bool) (stripe, good int) {
	l := layoutOf(ref)
	good = l.Scheme.Shards()
	for s := range l.Stripes() {
		n := 0
		for i := range l.Scheme.Shards() {
			if intact(place{s, i}) {
				n++
			}
		}
		if n < good {
			stripe, good = s, n
		}
	}
	return stripe, good
}

func indexesOf(m map[place]lack) (out []int) {
	for at := range m {
		if !slices.Contains(out, at.index) {
			out = append(out, at.index)
		}
	}
	slices.Sort(out)
	return out
}

// stripesOf returns the stripes that lack the shard, as text for people, and the first of them.
func stripesOf(m map[place]lack, index int) (stripes string, first int) {
	n := 0
	for at := range m {
		if at.index != index {
			continue
		}
		if n == 0 || at.stripe < first {
			first = at.stripe
		}
		n++
	}
	if n == 1 {
		return fmt.Sprintf("stripe %d", first), first
	}
	return fmt.Sprintf("%d stripes from %d on", n, first), first
}
