package importer

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	checkpointInterval = 5 * time.Second
	// While clients may write to the old store, passes repeat after this time, and take at most a tenth of the time.
	pauseMin = time.Minute
)

// listLoop runs passes over all buckets, until one that began after all clients had switched is complete.
func (w *jobRunner) listLoop(ctx context.Context) error {
	resume := func() {} // ends the wait for an inaccessible bucket, which lasts through the passes over the others
	defer func() { resume() }()
	for {
		began := time.Now()
		err := w.listAll(ctx)
		resume()
		resume = func() {}
		switch {
		case whyInaccessible(err) != "":
			resume = w.setWaiting(err)
		case err != nil:
			return err
		default:
			if w.succeeded(); w.job.Switched {
				return nil
			}
		}
		if !retry.Sleep(ctx, max(pauseMin, 9*time.Since(began))) {
			return ctx.Err()
		}
	}
}

// listAll runs a pass over each bucket that has not had its last one, first over those that never had one. An
// inaccessible bucket does not stop the others.
func (w *jobRunner) listAll(ctx context.Context) error {
	src, err := w.confirmedSource(ctx)
	if err != nil {
		return err
	}
	begun, err := w.discoverBuckets(ctx, src)
	if err != nil {
		return err
	}
	w.succeeded()
	begun = slices.DeleteFunc(begun, func(b *bucketRow) bool { return b.Skipped != "" })
	slices.SortStableFunc(begun, func(a, b *bucketRow) int { return int(min(a.Listed.Versions, 1) - min(b.Listed.Versions, 1)) })
	var inaccessible error
	for _, row := range begun {
		if err := w.listBucket(ctx, row); whyInaccessible(err) != "" {
			inaccessible = err
		} else if err != nil && !bucketGone(err) { // the comparison reports that
			return err
		}
	}
	return inaccessible
}

// listBucket is listAll for one bucket.
func (w *jobRunner) listBucket(ctx context.Context, row *bucketRow) error {
	src, err := w.source(ctx)
	if err != nil {
		return err
	}
	b, err := w.syncBucketState(ctx, src, row.Name, false)
	if err == nil && shared(b) {
		err = w.pass(ctx, b, row)
	}
	return aboutBucket(row.Name, err)
}

// followDeletes looks for the last deletes of clients, just before they count as switched. Deletes have no date, so
// those that it does not find in time become problems, like losses.
func (s *Service) followDeletes(ctx context.Context) {
	begun, _ := listRows[bucketRow](ctx, s, bucketPrefix) // the comparison reports what any failure here leaves
	for _, row := range begun {
		b, err := s.cfg.Objects.ImportedBucket(ctx, row.Name)
		if err != nil || b.Import == nil || !shared(&b) {
			continue
		}
		for p := (&scan{s: s, bucket: &b, at: &cursor{}}); !p.done; {
			m, err := p.next(ctx)
			if err != nil || p.matchRows(ctx, m) != nil {
				break
			}
			p.advance(m)
		}
	}
}

// retryPage is retryStep for a step that concerns a bucket. It gives up if that is gone or inaccessible.
func (w *jobRunner) retryPage(ctx context.Context, step func(context.Context) error) error {
	var gone error
	err := w.retryStep(ctx, func(ctx context.Context) (err error) {
		if err = step(ctx); bucketGone(err) || whyInaccessible(err) != "" {
			gone, err = err, nil
		}
		return err
	})
	if err == nil {
		w.succeeded()
	}
	return cmp.Or(err, gone)
}

// pass merges the whole listing of a bucket. It continues the last pass if it can.
func (w *jobRunner) pass(ctx context.Context, b *objects.Bucket, row *bucketRow) error {
	defer w.setActivity(listing, "listing "+row.Name)()
	final := w.job.Switched
	if row.Pass == nil || row.Pass.Final != final {
		row.Pass = &cursor{Final: final}
	}
	if row.Pass.After == (position{}) {
		if err := w.followRules(ctx, row); err != nil {
			return err
		}
	}
	p, stored := &scan{s: w.Service, bucket: b, at: row.Pass, metadata: final}, time.Now()
	for !p.done {
		if err := w.retryPage(ctx, func(ctx context.Context) error { return w.mergeNext(ctx, p) }); err != nil {
			return err
		}
		if !p.done && time.Since(stored) >= checkpointInterval {
			if err := w.putRow(ctx, w.job.Generation, bucketPrefix+row.Name, row); err != nil {
				return err
			}
			stored = time.Now()
		}
	}
	if final || !b.Import.GetIndexed() { // requests will rely on this listing
		if _, err := w.confirmedSource(ctx); err != nil {
			return err
		}
	}
	// The row comes first: no pass follows the last one.
	row.Listed, row.Pass = row.Pass.Count, nil
	if err := w.putRow(ctx, w.job.Generation, bucketPrefix+row.Name, row); err != nil {
		return err
	}
	return w.setBucketState(ctx, b, func(to *metapb.BucketImport) {
		if to.Indexed = true; final {
			to.State = metapb.BucketImport_SWITCHED
		}
	})
}

// mergeNext merges the next page of a pass.
func (w *jobRunner) mergeNext(ctx context.Context, p *scan) error {
	m, err := p.next(ctx)
	if err != nil {
		return err
	}
	m.admits = func(i int) bool { return w.mergesLate() || !m.src.isAfterCutoff(&m.page.entries[i], w.job.CutoffMS) }
	if err := p.merge(ctx, m); err != nil {
		return err
	}
	if p.at.Final {
		if err := m.followProperties(ctx); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(m.results, func(r *metapb.RangeResult) bool { return r.GetImported() == metapb.ImportOutcome_IMPORT_ADDED }) {
		signal(w.added)
	}
	p.advance(m)
	return nil
}

// followProperties imports the changes of tags and locks of the page's versions.
func (m *merge) followProperties(ctx context.Context) error {
	heads, ctx := errgroup.WithContext(ctx)
	heads.SetLimit(headConcurrency)
	for i := range m.page.entries {
		e, row := &m.page.entries[i], m.rows[i]
		if !row.GetOrigin().GetDescribed() || e.marker || e.reported != nil && !propertiesOutdated(row, e.reported) {
			continue
		}
		heads.Go(func() error {
			a, err := m.src.head(ctx, m.src.refOf(m.bucket.Name, e.key, row))
			if err == nil && a.matches(row) {
				err = m.s.storeAttributes(ctx, m.src, m.bucket, row, a)
			}
			switch { // the comparison reports what concerns only this version
			case isTemporary(err):
				return m.src.checkReachable(ctx, m.bucket.Name)
			case isSourceError(err), errs.Is(err, errs.InvalidRequest):
				return nil
			}
			return err
		})
	}
	return heads.Wait()
}

// scan reads the listing of a bucket page by page, next to its rows.
type scan struct {
	s        *Service
	bucket   *objects.Bucket
	at       *cursor
	metadata bool // see query
	done     bool
}

// next returns a merge for the next page.
func (p *scan) next(ctx context.Context) (*merge, error) {
	src, err := p.s.source(ctx)
	if err != nil {
		return nil, err
	}
	first := p.at.After == position{}
	page, err := src.list(ctx, query{bucket: p.bucket.Name, after: p.at.After, max: pageMax, metadata: p.metadata, recheck: first})
	if err != nil {
		return nil, aboutBucket(p.bucket.Name, err)
	}
	m := p.s.newMerge(src, p.bucket, page, 0)
	if len(page.entries) > 0 && page.entries[0].key == p.at.Key {
		m.newerSeq = p.at.Seq
	}
	return m, nil
}

func (p *scan) merge(ctx context.Context, m *merge) error {
	if err := p.matchRows(ctx, m); err != nil {
		return err
	}
	return m.add(ctx)
}

// advance counts a page that has been merged, and moves past it.
func (p *scan) advance(m *merge) {
	at := p.at
	for _, e := range m.page.entries {
		if !e.marker {
			at.Count.add(e.size)
		}
	}
	if last := m.page.last(); last != "" && last >= at.Key {
		// The page may have only entries without a row for its last key. Then all rows of that key are still to come.
		at.Key, at.Seq = last, cmp.Or(m.lastSeq(), rangestate.Before(nil).Seq)
	}
	if p.done = m.page.next == nil; !p.done {
		at.After = *m.page.next
	}
}

// matchRows passes the rows to a merge that lie between the previous page and the end of its own.
func (p *scan) matchRows(ctx context.Context, m *merge) error {
	at := p.at
	var after, through *metapb.VersionPos
	var last entry
	if at.Key != "" {
		after = &metapb.VersionPos{Key: []byte(at.Key), Seq: at.Seq}
	}
	if n := len(m.page.entries); m.page.next != nil {
		if n == 0 || m.page.entries[n-1].key < at.Key {
			return nil
		}
		last = m.page.entries[n-1]
		through = &metapb.VersionPos{Key: []byte(last.key)}
	}
	for more := true; more; {
		var rows []*metapb.KeyedRow
		var err error
		if rows, more, err = p.s.cfg.Meta.Versions(ctx, p.bucket.ID, after, through, pageMax+pageMax/8); err != nil {
			return err
		}
		if more {
			after = &metapb.VersionPos{Key: rows[len(rows)-1].Key, Seq: rows[len(rows)-1].Row.Seq}
		}
		// The last key may have a million older versions, which belong to later pages.
		for i, r := range rows {
			if o := r.Row.Origin; o == nil || r.Row.RemovedMs != 0 || string(r.Key) != last.key {
				continue
			} else if _, listed := m.index[[2]string{last.key, o.VersionId}]; o.VersionId == last.id {
				rows, more = rows[:i+1], false
				break
			} else if !listed && r.Row.ModifiedMs <= last.modifiedMS {
				rows, more = rows[:i], false
				break
			}
		}
		if err := m.matchRows(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// eachRemote calls fn for the versions of a bucket that have not been copied.
func (w *jobRunner) eachRemote(ctx context.Context, b *objects.Bucket, fn func(*metapb.KeyedRow) error) error {
	return w.eachRow(ctx, b, func(r *metapb.KeyedRow) error {
		if !rangestate.Remote(r.Row) {
			return nil
		}
		return fn(r)
	})
}

// eachRow calls fn for the versions, delete markers and tombstones of a bucket, until it fails.
func (s *Service) eachRow(ctx context.Context, b *objects.Bucket, fn func(*metapb.KeyedRow) error) error {
	var after *metapb.VersionPos
	for more := true; more; {
		var rows []*metapb.KeyedRow
		var err error
		if rows, more, err = s.cfg.Meta.Versions(ctx, b.ID, after, nil, pageMax); err != nil {
			return err
		}
		for _, r := range rows {
			after = &metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}
			if err := fn(r); err != nil {
				return err
			}
		}
	}
	return nil
}
