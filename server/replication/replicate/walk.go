package replicate

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// pageRows is the number of versions that are compared at a time.
const pageRows = 1000

// walk carries out the queue's walks until ctx ends.
func (d *sender) walk(ctx context.Context, wake chan struct{}) {
	failures, stuck := 0, false
	for more := true; more || d.await(ctx, wake, func(q *metapb.QueueRow) bool { return q.Walk != nil }); {
		var err error
		switch more, err = d.walkPage(ctx); {
		case err == nil, errs.Is(err, errs.Conflict):
			if failures = 0; stuck {
				d.recordProblem(nil)
			}
			stuck = false
			continue
		case errs.Is(err, errs.Busy): // the queue is full
			failures = 0
		case ctx.Err() == nil:
			d.recordProblem(err) // the destination may pass its tests, so only this says why the walk is stuck
			failures, stuck = failures+1, true
		}
		if !retry.Sleep(ctx, retry.Delay(retryMin, retryMax, failures+1)) {
			return
		}
	}
}

// walkPage queues what the next page of the walk lacks at the destination. more is false if there is no walk.
func (d *sender) walkPage(ctx context.Context) (more bool, err error) {
	var q *metapb.QueueRow
	var page *Page
	var last bool
	if err := d.svc.cfg.Meta.ReadGroup(ctx, d.id.group, func(v rangestate.Reader) (err error) {
		q, page, last, err = d.readPage(v)
		return err
	}); err != nil || page == nil {
		return err != nil, err
	}
	op := &metapb.WalkedOp{Bucket: uint64(d.id.bucket), Destination: d.id.destination, Running: q.Walk.Running, From: q.Walk.After, Examined: uint32(len(page.Rows))}
	if !last {
		op.To = page.Through
	}
	for _, r := range page.Rows {
		if replication.OmitsKMS(page.Rules, d.id.destination, r.Key, r.Row) {
			op.OmittedKms++
		}
	}
	if op.Versions, err = d.missingVersions(ctx, q, page); err != nil {
		return true, err
	}
	if op.LacksOlder, err = d.lacksOlder(ctx, q, page); err != nil {
		return true, err
	}
	_, err = d.svc.cfg.Meta.DoGroup(ctx, d.id.group, &metapb.RangeCommand{Op: &metapb.RangeCommand_Walked{Walked: op}})
	return true, err
}

// readPage reads the queue's row and the next page of its walk within the range; nil: there is no walk.
func (d *sender) readPage(v rangestate.Reader) (q *metapb.QueueRow, page *Page, last bool, err error) {
	entries, err := v.Entries(&metapb.EntriesQuery{Bucket: uint64(d.id.bucket), Destination: d.id.destination})
	if q = entries.GetQueue(); err != nil || q.GetWalk() == nil {
		return nil, nil, false, err
	}
	b, err := v.Bucket(d.id.bucket) // after the queue, so that the rules are not older than the walk
	if err != nil {
		return nil, nil, false, err
	}
	info, err := v.Info()
	if err != nil {
		return nil, nil, false, err
	}
	page = &Page{After: q.Walk.After, Rules: b.Replication}
	if start := info.Bounds.Start; page.After == nil && start.Bucket == d.id.bucket && start.Key != "" {
		page.After = rangestate.Before([]byte(start.Key))
	}
	rows, err := v.Versions(&metapb.VersionsQuery{Bucket: uint64(d.id.bucket), After: page.After, Limit: cmp.Or(d.svc.cfg.WalkRows, pageRows)})
	if errs.Is(err, errs.WrongRange) { // the rest was split off, with a walk of its own
		return q, page, true, nil
	}
	if err != nil {
		return nil, nil, false, err
	}
	if page.Rows = rows.Rows; len(page.Rows) > 0 {
		page.Through = posOf(page.Rows[len(page.Rows)-1])
	}
	return q, page, !rows.More, nil
}

// missingVersions returns the versions of a page that the walk selects and the destination does not have in this state.
func (d *sender) missingVersions(ctx context.Context, q *metapb.QueueRow, page *Page) (all []*metapb.VersionPos, err error) {
	src, to, err := d.connect(ctx)
	if err != nil {
		return nil, err
	}
	var selected []*metapb.VersionPos
	for _, r := range page.Rows {
		switch {
		case rangestate.Remote(r.Row): // it is queued when the import has copied its data
		case r.Row.RemovedMs != 0 && !q.Walk.Deletes && !rangestate.SendsDelete(src.Destination, q, r.Row):
		case rangestate.WalkKeeps(q, r.Row) && replication.Suspended(page.Rules, src.Destination, r.Key, r.Row):
			all = append(all, posOf(r))
		case !rangestate.WalkSelects(q, src.RuleFor(page, r), r.Row):
		case r.Row.RemovedMs != 0: // even if the destination has nothing: a third site may be about to send it the version
			all = append(all, posOf(r))
		default:
			selected = append(selected, posOf(r))
		}
	}
	if len(selected) == 0 {
		return all, nil
	}
	page.Only = selected
	diffs, err := to.Compare(ctx, src, page)
	for _, diff := range diffs {
		at := &metapb.VersionPos{Key: bytes.Clone(diff.Key), Seq: diff.Seq}
		if _, found := slices.BinarySearchFunc(selected, at, rangestate.ComparePos); !found || !diff.Fixable {
			continue
		}
		// Like a tombstone, an old marker must not destroy a copy only because a rule has since begun to send deletes.
		if !diff.Permanent || q.Walk.Deletes || rangestate.WalkKeeps(q, page.rowAt(at)) {
			all = append(all, at)
		}
	}
	return all, err
}

// lacksOlder reports whether the destination lacks a version of a page that is not sent because it is older than its rule.
func (d *sender) lacksOlder(ctx context.Context, q *metapb.QueueRow, page *Page) (bool, error) {
	if q.Older != metapb.QueueRow_OLDER_CHECKING {
		return false, nil
	}
	src, to, err := d.connect(ctx)
	if err != nil {
		return false, err
	}
	older, err := olderVersions(ctx, src, q, page)
	if err != nil || len(older) == 0 {
		return false, err
	}
	page.Only = older
	diffs, err := to.Compare(ctx, src, page)
	return slices.ContainsFunc(diffs, func(diff Difference) bool {
		at := &metapb.VersionPos{Key: diff.Key, Seq: diff.Seq}
		if _, isOlder := slices.BinarySearchFunc(older, at, rangestate.ComparePos); !isOlder {
			return false
		}
		row := page.rowAt(at)
		// A site of kind s3 compares the latest state of the key, which may be a newer version on its way.
		isSuperseded := diff.VersionID != "" && diff.VersionID != VersionID(row.Seq, row.Nonce, row.NullVersion)
		lacksData := diff.Kind == status.DiffersMissing || diff.Kind == status.DiffersContent
		return lacksData && diff.Fixable && !isSuperseded
	}), err
}

// olderVersions returns the versions of a page that may be older than their rule, and that neither the walk nor an entry
// will send. Call it before the comparison, or an entry could be sent in between.
func olderVersions(ctx context.Context, src *Source, q *metapb.QueueRow, page *Page) (older []*metapb.VersionPos, err error) {
	for _, r := range page.Rows {
		rule := src.RuleFor(page, r)
		if !rangestate.IsOlder(q, rule, r.Row) || rangestate.WalkSelects(q, rule, r.Row) || rangestate.Remote(r.Row) {
			continue
		}
		hasEntry := false
		if q.Waiting+q.Failed > 0 && rangestate.MayBeQueued(q, r.Row) {
			if _, hasEntry, err = src.findEntry(ctx, r.Key, r.Row); err != nil {
				return nil, err
			}
		}
		if !hasEntry {
			older = append(older, posOf(r))
		}
	}
	return older, nil
}
