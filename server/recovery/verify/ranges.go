package verify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// walk reads the ranges from the first key to the last. Each range begins where the previous one ends, so together they
// cover every key exactly once.
func (r *run) walk(ctx context.Context) error {
	over, ranges := map[rangestate.CounterOf]*metapb.CounterRow{}, map[topology.GroupID]*Range{}
	for at, more := (topology.Pos{}), true; more; {
		found := r.found()
		rg, err := r.cfg.Meta.Walk(ctx, at, func(it *rangestate.Item) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			r.count(func(c *counts) { c.rows++ })
			for n := range references(it) {
				r.expect(n)
			}
			return r.row(it)
		})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errs.Is(err, errs.Timeout) || errs.Is(err, errs.Conflict) || err != nil && r.found() != found:
			return err // some rows have been read, and would be read twice
		case err != nil:
			if r.away == nil && !errs.Is(err, errs.Corrupt) {
				r.away = err
			}
			at, more = r.unreadable(at, err)
			if err := r.checkParts(ctx); err != nil {
				return err
			}
			continue
		}
		for _, f := range rg.Faults {
			r.problem(status.Problem{Kind: KindRow, Detail: fmt.Sprintf("group %d, %s: %s", rg.Group, f.What, f.Why)})
		}
		for of, c := range rg.Over {
			if over[of] == nil {
				over[of] = &metapb.CounterRow{}
			}
			rangestate.AddCounters(over[of], c)
		}
		r.timeMS, r.faulty[rg.Group], ranges[rg.Group] = max(r.timeMS, rg.TimeMS), r.faulty[rg.Group] || r.found() != found, rg
		if err := r.checkParts(ctx); err != nil {
			return err
		}
		at, more = rg.Bounds.End, rg.Bounds.End != topology.Pos{}
	}
	r.lineage(ranges)
	r.counters(over)
	r.tick(item{what: itemRows})
	if r.cfg.Others == nil {
		return nil
	}
	err := r.cfg.Others(ctx, func(p status.Problem) {
		if r.problem(p); p.Kind == KindMetadata {
			r.skip(item{what: itemSystem}, metadataUnavailable)
		} else if p.Unchecked {
			r.skip(item{what: itemSystem}, "A key service or a node does not respond. Verify again when it does.")
		}
	})
	if err == nil {
		r.tick(item{what: itemSystem})
	}
	return err
}

const metadataUnavailable = "Some metadata cannot be read. See 'cairn status', and verify again afterwards."

func (r *run) found() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.report.Found
}

// unreadable reports that the range at a position cannot be read, and returns the start of the next one.
func (r *run) unreadable(at topology.Pos, err error) (next topology.Pos, more bool) {
	for id, g := range r.cfg.Topology().Groups {
		if start := g.Bounds.Start; id != topology.SystemGroup && start.Compare(at) > 0 && (!more || start.Compare(next) < 0) {
			next, more = start, true
		}
	}
	r.blind = append(r.blind, topology.Bounds{Start: at, End: next})
	r.skip(item{what: itemRows}, metadataUnavailable)
	r.skip(item{what: itemComparison}, metadataUnavailable)
	to := "the last one"
	if more {
		to = r.place(next)
	}
	r.problem(status.Problem{Kind: KindMetadata, Unchecked: Unreachable(err), Detail: fmt.Sprintf("the range of the keys from %s to %s cannot be read: %v; what belongs there is not verified", r.place(at), to, err)})
	return next, more
}

// Unreachable reports whether an error means that metadata could not be reached, which says nothing about its contents.
func Unreachable(err error) bool {
	return errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Timeout) || errs.Is(err, errs.NotLeader)
}

// LeavesShardsUnchecked reports whether a problem is a drive or metadata that the verification could not read.
func LeavesShardsUnchecked(p status.Problem) bool {
	return p.Kind == KindDrive || p.Kind == KindMetadata || p.Kind == KindFile
}

func (r *run) place(at topology.Pos) string {
	if at == (topology.Pos{}) {
		return "the first one"
	}
	return fmt.Sprintf("%s/%q", r.cfg.BucketName(at.Bucket), string(at.Key))
}

// unknown reports whether an owner belongs to a range that could not be read.
func (r *run) unknown(o *storage.Owner) bool {
	return slices.ContainsFunc(r.blind, func(b topology.Bounds) bool { return b.Contains(topology.Pos{Bucket: o.Bucket, Key: o.Key}) })
}

// lineage checks that each range knows the ranges that were split off from it, because it redirects clients to them.
func (r *run) lineage(ranges map[topology.GroupID]*Range) {
	for _, g := range slices.Sorted(maps.Keys(ranges)) {
		if p := ranges[ranges[g].Parent]; p != nil && !p.Children[g] {
			r.problem(status.Problem{Kind: KindRowLost, Detail: fmt.Sprintf("group %d does not know group %d, which was split off from it: the row is missing", p.Group, g)})
			r.faulty[p.Group] = true
		}
	}
}

// counters compares the number of versions and uploads with the counters. Every command changes both together, so a
// difference means that rows were lost in all replicas.
func (r *run) counters(over map[rangestate.CounterOf]*metapb.CounterRow) {
	if len(r.blind) > 0 {
		r.note("whether rows are missing is not known: not all ranges could be read")
		return
	}
	for _, of := range slices.SortedFunc(maps.Keys(over), func(a, b rangestate.CounterOf) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Class, b.Class))
	}) {
		c := over[of]
		var parts []string
		lost := false
		for _, x := range []struct {
			n    int64
			what string
		}{{c.Objects, "objects"}, {c.Versions, "noncurrent versions"}, {c.Markers, "delete markers"}, {c.Uploads, "uploads in progress"}, {c.Bytes, "bytes of objects"}, {c.UploadBytes, "bytes of uploads"},
			{c.Hidden, "versions in history"}, {c.HiddenBytes, "bytes of history"}, {c.UploadParts, "parts of uploads"}} {
			if x.n != 0 {
				parts, lost = append(parts, fmt.Sprintf("%d %s", x.n, x.what)), lost || x.n > 0
			}
		}
		if len(parts) == 0 {
			continue
		}
		r.short[of.Bucket] = r.short[of.Bucket] || lost
		detail := "rows are missing in all replicas, of " + strings.Join(parts, ", ") + ": restore the objects, or the metadata, from a backup"
		if !lost {
			detail = "the counter is wrong: there are more rows than it counts, by " + strings.ReplaceAll(strings.Join(parts, ", "), "-", "")
		}
		r.problem(status.Problem{Kind: KindRowLost, Bucket: r.cfg.BucketName(of.Bucket), Detail: "storage class " + of.Class + ": " + detail})
	}
}
