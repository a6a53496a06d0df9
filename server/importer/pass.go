package importer

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
)

const (
	checkpointEvery = 5 * time.Second
	// While clients may write to the old store, passes repeat after this time, and take at most a tenth of the time.
	restMin = time.Minute
)

// keepListing runs passes over all buckets, until one that began after all clients had switched is complete.
func (w *work) keepListing(ctx context.Context) error {
	for {
		began := time.Now()
		if err := w.listAll(ctx, func(b *metapb.BucketImport) bool { return b.State == metapb.BucketImport_SHARED }); err != nil || w.job.Switched {
			return err
		}
		if !sleep(ctx, max(restMin, 9*time.Since(began)), nil) {
			return ctx.Err()
		}
	}
}

// listAll runs a pass over each bucket that needs one, first over those that never had one.
func (w *work) listAll(ctx context.Context, needs func(*metapb.BucketImport) bool) error {
	src, err := w.source(ctx)
	if err != nil {
		return err
	}
	begun, err := w.discover(ctx, src)
	if err != nil {
		return err
	}
	w.succeeded()
	begun = slices.DeleteFunc(begun, func(b *bucketRow) bool { return b.Skipped != "" })
	slices.SortStableFunc(begun, func(a, b *bucketRow) int { return int(min(a.Listed.Versions, 1) - min(b.Listed.Versions, 1)) })
	for _, row := range begun {
		b, err := w.align(ctx, src, row.Name)
		if err == nil && needs(b.Import) {
			err = (&pass{work: w, bucket: b, row: row}).run(ctx)
		}
		if err != nil && !bucketGone(err) { // the comparison reports that
			return err
		}
	}
	return nil
}

// pass merges the whole listing of a bucket.
type pass struct {
	*work
	bucket *objects.Bucket
	row    *bucketRow
	check  *comparison // nil: the pass only imports
}

// run continues the bucket's last pass if it can, and otherwise starts a new one.
func (p *pass) run(ctx context.Context) error {
	verb := "listing "
	if p.check != nil {
		verb = "comparing "
	}
	defer p.does(listing, verb+p.row.Name)()
	if p.row.Pass == nil || p.row.Pass.Final != p.job.Switched || p.check != nil {
		p.row.Pass = &cursor{Final: p.job.Switched}
	}
	stored := time.Now()
	for more := true; more; {
		var gone error
		if err := p.persist(ctx, func(ctx context.Context) (err error) {
			if more, err = p.step(ctx); bucketGone(err) {
				gone, err = err, nil
			}
			return err
		}); err != nil {
			return err
		}
		if gone != nil {
			return gone
		}
		if p.succeeded(); more && p.check == nil && time.Since(stored) >= checkpointEvery {
			if err := p.put(ctx, p.job.Turn, bucketPrefix+p.row.Name, p.row); err != nil {
				return err
			}
			stored = time.Now()
		}
	}
	err := p.mark(ctx, p.bucket, func(to *metapb.BucketImport) {
		if to.Indexed = true; p.job.Switched {
			to.State = metapb.BucketImport_SWITCHED
		}
	})
	if err != nil {
		return err
	}
	p.row.Listed, p.row.Pass = p.row.Pass.Count, nil
	return p.put(ctx, p.job.Turn, bucketPrefix+p.row.Name, p.row)
}

// step merges the next page, and reports whether another one follows. After an error, nothing has been counted.
func (p *pass) step(ctx context.Context) (more bool, err error) {
	src, err := p.source(ctx)
	if err != nil {
		return false, err
	}
	at := p.row.Pass
	page, err := src.list(ctx, query{bucket: p.row.Name, after: at.After, max: pageMax, metadata: p.check != nil})
	if err != nil {
		return false, err
	}
	m, found := p.newMerge(src, p.bucket, page, 0), &comparison{}
	if len(page.entries) > 0 && page.entries[0].key == at.Key {
		m.newerSeq = at.Seq
	}
	if p.check != nil {
		m.gone = func(ctx context.Context, key string, row *metapb.ObjectRow) error {
			return p.deleted(ctx, found, key, row)
		}
	}
	if err := p.seeRows(ctx, m); err != nil {
		return false, err
	}
	if err := m.add(ctx); err != nil {
		return false, err
	}
	if p.check != nil {
		if err := p.compare(ctx, m, found); err != nil {
			return false, err
		}
		p.check.addAll(found)
	}
	for i, e := range page.entries {
		if !e.marker {
			at.Count.add(e.size)
		}
		if m.results[i].GetImported() == metapb.ImportOutcome_IMPORT_ADDED {
			signal(p.added)
		}
	}
	if last := page.last(); last != "" && last >= at.Key {
		// The page may have only entries without a row for its last key. Then all rows of that key are still to come.
		at.Key, at.Seq = last, cmp.Or(m.lastSeq(), rangestate.Before(nil).Seq)
	}
	if page.next != nil {
		at.After = *page.next
	}
	return page.next != nil, nil
}

// seeRows passes the rows to a merge that lie between the previous page and the end of its own.
func (p *pass) seeRows(ctx context.Context, m *merge) error {
	at := p.row.Pass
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
		if rows, more, err = p.cfg.Meta.Versions(ctx, p.bucket.ID, after, through, pageMax+pageMax/8); err != nil {
			return err
		}
		if more {
			after = &metapb.VersionPos{Key: rows[len(rows)-1].Key, Seq: rows[len(rows)-1].Row.Seq}
		}
		// The last key may have a million older versions, which belong to later pages.
		for i, r := range rows {
			if o := r.Row.Origin; o == nil || string(r.Key) != last.key {
				continue
			} else if _, listed := m.index[[2]string{last.key, o.VersionId}]; o.VersionId == last.id {
				rows, more = rows[:i+1], false
				break
			} else if !listed && r.Row.ModifiedMs <= last.modifiedMS {
				rows, more = rows[:i], false
				break
			}
		}
		if err := m.see(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// eachRemote calls fn for the versions of a bucket that have not been copied.
func (w *work) eachRemote(ctx context.Context, b *objects.Bucket, fn func(*metapb.KeyedRow) error) error {
	var after *metapb.VersionPos
	for more := true; more; {
		var rows []*metapb.KeyedRow
		var err error
		if rows, more, err = w.cfg.Meta.Versions(ctx, b.ID, after, nil, pageMax); err != nil {
			return err
		}
		for _, r := range rows {
			if after = (&metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}); rangestate.Remote(r.Row) {
				if err := fn(r); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
