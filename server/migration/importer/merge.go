package importer

import (
	"context"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/s3dest"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// headConcurrency is how many versions of one page are looked up in the old store at the same time.
const headConcurrency = 16

// merge brings a bucket's rows up to date with one page of the old store's listing. Its caller passes the rows that the
// page should contain to see, and then calls add.
type merge struct {
	s      *Service
	src    *source
	bucket *objects.Bucket
	page   *page
	// newerSeq is the number of the version before the page's first one, if both have the same key.
	newerSeq uint64
	// admits reports whether the entry with this index may be imported.
	admits func(i int) bool
	// checks means that the merge is part of a comparison. It removes no row, and has results for the entries that it does
	// not admit.
	checks bool
	// unlisted is called for a row that the page lacks and that is kept, with whether the old store still has the version.
	// The calls are concurrent. nil: these rows are not looked for.
	unlisted func(ctx context.Context, key string, row *metapb.ObjectRow, exists bool) error
	// writtenBack is called likewise for the versions that were written in cairn and have a copy in the old store.
	writtenBack func(ctx context.Context, key string, row *metapb.ObjectRow) error
	allowLoss   bool // see FinishOptions

	index map[[2]string]int // of the entries, by key and ID
	// For each entry:
	rows          []*metapb.ObjectRow   // that was imported for it before; nil: none
	nullConflicts []bool                // another null version was imported for its key
	results       []*metapb.RangeResult // of add; nil: it was not needed
}

// newMerge returns a merge that admits what clients have written before they switched. The bucket's last pass has
// imported all of that.
func (s *Service) newMerge(src *source, b *objects.Bucket, p *page, newerSeq uint64) *merge {
	m := &merge{
		s: s, src: src, bucket: b, page: p, newerSeq: newerSeq, index: make(map[[2]string]int, len(p.entries)),
		rows: make([]*metapb.ObjectRow, len(p.entries)), results: make([]*metapb.RangeResult, len(p.entries)), nullConflicts: make([]bool, len(p.entries)),
	}
	m.admits = func(i int) bool { return shared(b) && !src.isAfterCutoff(&p.entries[i], src.cutoffMS.Load()) }
	p.entries = slices.DeleteFunc(p.entries, func(e entry) bool { // a version that moves while it is listed may appear twice
		_, twice := m.index[[2]string{e.key, e.id}]
		if !twice {
			m.index[[2]string{e.key, e.id}] = len(m.index)
		}
		return twice
	})
	return m
}

// shared reports whether a bucket has not had its last pass yet.
func shared(b *objects.Bucket) bool { return b.Import.GetState() == metapb.BucketImport_SHARED }

// matchRows matches rows with the page's entries. The old store may have deleted the others.
func (m *merge) matchRows(ctx context.Context, rows []*metapb.KeyedRow) error {
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(headConcurrency)
	for _, r := range rows {
		key, row := string(r.Key), r.Row
		if m.writtenBack != nil && row.Origin == nil && rangestate.WrittenBack(m.bucket.Import, row) != nil {
			checks.Go(func() error { return m.writtenBack(ctx, key, row) })
		}
		if row.Origin == nil || row.RemovedMs != 0 {
			continue
		}
		i, listed := m.index[[2]string{key, row.Origin.VersionId}]
		switch {
		case listed && m.page.entries[i].same(row):
			m.rows[i] = row
		case listed && row.NullVersion: // the range decides which one is newer
			m.nullConflicts[i] = !m.allowLoss || rangestate.FromOldStore(m.bucket.Import, row)
		case !listed && !rangestate.FromOldStore(m.bucket.Import, row): // the old store has never had it
		case listed && m.droppable(row) && !m.checks:
			checks.Go(func() error { return m.s.removeImported(ctx, m.bucket, key, row, false) })
		case listed:
			m.rows[i] = row
		case m.droppable(row) || m.unlisted != nil:
			checks.Go(func() error { return m.handleMissing(ctx, key, row) })
		}
	}
	return checks.Wait()
}

// droppable reports whether a row only reflects the old store, where clients may still delete. Then it follows a
// delete, which loses nothing. Once they have switched, a missing version may be a loss, even during the last pass, and
// its row stays as the evidence.
func (m *merge) droppable(row *metapb.ObjectRow) bool {
	return shared(m.bucket) && m.src.hasClients() && rangestate.FromOldStore(m.bucket.Import, row) && (row.DeleteMarker || rangestate.Remote(row))
}

// handleMissing handles a row that the page lacks. The row may be newer than the page, so the old store is asked again.
func (m *merge) handleMissing(ctx context.Context, key string, row *metapb.ObjectRow) error {
	_, err := m.src.head(ctx, m.src.refOf(m.bucket.Name, key, row))
	e := client.AsError(err)
	exists := e == nil || e.Status != http.StatusNotFound || row.DeleteMarker && e.Header.Get("X-Amz-Delete-Marker") == "true"
	drop := !exists && m.droppable(row)
	if drop {
		if drop, err = m.src.hasDeleted(ctx, m.bucket.Name, row); err != nil {
			return err
		}
	}
	if drop {
		needed, err := m.s.hidesDeleted(ctx, m.bucket, key, row)
		if err != nil {
			return err
		}
		drop = !needed
	}
	switch {
	case isTemporary(err):
		return err
	case drop && m.checks: // the next pass removes it
		return nil
	case drop:
		return m.s.removeImported(ctx, m.bucket, key, row, false)
	case m.unlisted == nil:
		return nil
	}
	return m.unlisted(ctx, key, row, exists)
}

// hidesDeleted reports whether a row is a delete marker above data that the old store no longer has. cairn keeps such
// data, so it must keep the marker as well, or the deleted object would return.
func (s *Service) hidesDeleted(ctx context.Context, b *objects.Bucket, key string, marker *metapb.ObjectRow) (bool, error) {
	src, err := s.source(ctx)
	if err != nil || !marker.DeleteMarker {
		return false, err
	}
	after := &metapb.VersionPos{Key: []byte(key), Seq: marker.Seq}
	for more := true; more; {
		var rows []*metapb.KeyedRow
		if rows, more, err = s.cfg.Meta.Versions(ctx, b.ID, after, &metapb.VersionPos{Key: after.Key}, firstPage); err != nil {
			return false, err
		}
		for _, r := range rows {
			if after.Seq = r.Row.Seq; r.Row.DeleteMarker || r.Row.RemovedMs != 0 {
				continue
			}
			there := versionRef{bucket: b.Name, key: key} // the ID of a written-back copy is not known
			if rangestate.FromOldStore(b.Import, r.Row) {
				there = src.refOf(b.Name, key, r.Row)
			}
			switch _, err := src.head(ctx, there); {
			case isTemporary(err):
				return false, err
			case !client.HasStatus(err, http.StatusNotFound):
				return false, nil
			case !rangestate.Remote(r.Row):
				return true, nil
			}
		}
	}
	return false, nil
}

// add proposes the versions of all keys that have an entry without a row.
func (m *merge) add(ctx context.Context) error {
	entries := m.page.entries
	var runs [][]int // the indexes of a key's entries
	for from, to := 0, 0; from < len(entries); from = to {
		var run []int
		for to = from; to < len(entries) && entries[to].key == entries[from].key; to++ {
			if entries[to].whyUnsupported() == "" && (m.rows[to] != nil || m.admits(to) || m.checks) {
				run = append(run, to)
			}
		}
		if slices.ContainsFunc(run, func(i int) bool { return m.rows[i] == nil }) {
			runs = append(runs, run)
		}
	}
	writers := make([]metapb.ImportEntry_Writer, len(entries))
	if err := m.propose(ctx, runs, writers); err != nil {
		return err
	}
	asks := func(i int) bool { return m.results[i].GetImported() == metapb.ImportOutcome_IMPORT_NEEDS_WRITER }
	runs = slices.DeleteFunc(runs, func(run []int) bool { return !slices.ContainsFunc(run, asks) })
	heads, headCtx := errgroup.WithContext(ctx)
	heads.SetLimit(headConcurrency)
	for _, i := range slices.Concat(runs...) {
		if asks(i) {
			heads.Go(func() (err error) {
				writers[i], err = m.identifyWriter(headCtx, &entries[i])
				return err
			})
		}
	}
	if err := heads.Wait(); err != nil {
		return err
	}
	return m.propose(ctx, runs, writers)
}

// identifyWriter finds out who has written a version into the old store. It returns UNKNOWN if that is no longer there.
func (m *merge) identifyWriter(ctx context.Context, e *entry) (metapb.ImportEntry_Writer, error) {
	row := m.rowOf(e)
	a, err := m.src.head(ctx, m.src.refOf(m.bucket.Name, e.key, row))
	switch {
	case client.HasStatus(err, http.StatusBadRequest): // it has a customer's key, and cairn sends no such version
		return metapb.ImportEntry_CLIENT, nil
	case client.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed):
		return metapb.ImportEntry_UNKNOWN, nil
	case err != nil:
		return 0, err
	}
	echo, err := m.s.matchWriteBack(ctx, m.src, m.bucket, a)
	switch _, certain := s3dest.MarkedVersion(e.key, a.header); {
	case err != nil:
		return 0, err
	case echo == certainlyWrittenBack: // if that has replaced the listed version, nothing is left to import
		original, err := m.s.version(ctx, m.bucket, storage.Key(e.key), a.markedSeq())
		if hasOtherCopy(m.bucket, original, a) && m.src.isAfterCutoff(e, m.bucket.Import.GetRecordedMs()) {
			return metapb.ImportEntry_EITHER, err // the range knows whether it has recorded all copies
		}
		return metapb.ImportEntry_CAIRN, err
	case echo == likelyWrittenBack:
		return metapb.ImportEntry_EITHER, nil
	case !a.mayMatch(row):
		return metapb.ImportEntry_UNKNOWN, nil
	case certain:
		return metapb.ImportEntry_CLIENT, nil
	}
	return metapb.ImportEntry_EITHER, nil
}

// rowOf returns the row of a new version.
func (m *merge) rowOf(e *entry) *metapb.ObjectRow {
	row := &metapb.ObjectRow{
		Nonce: m.s.cfg.Meta.Random64(), NullVersion: e.id == "", DeleteMarker: e.marker, ModifiedMs: e.modifiedMS, Size: uint64(e.size), Etag: e.etag,
		Owner: m.bucket.Owner, Origin: &metapb.Origin{VersionId: e.id, Remote: !e.marker},
	}
	if e.marker {
		return row
	}
	write := m.s.cfg.Meta.NewWriteID()
	row.WriteId = write[:]
	// MinIO lists the name of a remote tier, which can be GLACIER although it serves the version.
	if class := storage.StorageClass(e.class); class != storage.Standard && class.Supported() && m.src.product != settings.MinIO {
		row.Attributes = &metapb.Attributes{StorageClass: e.class}
	}
	return row
}

// propose sends runs of entries to their ranges, and stores the results.
func (m *merge) propose(ctx context.Context, runs [][]int, writers []metapb.ImportEntry_Writer) error {
	var keys []*metapb.ImportKey
	skew := m.src.skewMS.Load()
	for _, run := range runs {
		k := &metapb.ImportKey{Key: []byte(m.page.entries[run[0]].key)}
		if string(k.Key) == m.page.entries[0].key {
			k.NewerSeq = m.newerSeq
		}
		for _, i := range run {
			e := m.page.entries[i]
			if m.rows[i] != nil { // the range knows it by its first date
				e.modifiedMS = m.rows[i].ModifiedMs
			}
			entry := &metapb.ImportEntry{Row: m.rowOf(&e), AtMs: e.modifiedMS - skew, Writer: writers[i], CheckOnly: !m.admits(i)}
			k.Entries = append(k.Entries, entry)
		}
		keys = append(keys, k)
	}
	for len(keys) > 0 {
		op := &metapb.ImportOp{Bucket: uint64(m.bucket.ID), ListedMs: m.page.listedMS, Keys: keys, AllowLoss: m.allowLoss}
		res, err := m.s.cfg.Meta.Do(ctx, m.bucket.ID, storage.Key(keys[0].Key), &metapb.RangeCommand{Op: &metapb.RangeCommand_Import{Import: op}})
		if err != nil {
			return err
		}
		done := 0 // the keys are in order, so those of later ranges follow
		for ; done < len(res.Entries) && res.Entries[done].Ok; done++ {
			for n, i := range runs[done] {
				if m.results[i].GetImported() != metapb.ImportOutcome_IMPORT_ADDED {
					m.results[i] = res.Entries[done].Entries[n]
				}
			}
		}
		keys, runs = keys[done:], runs[done:]
	}
	return nil
}

// lastSeq returns the number of the oldest version of the page's last key that has one, or 0.
func (m *merge) lastSeq() uint64 {
	entries := m.page.entries
	for i := len(entries) - 1; i >= 0; i-- {
		if entries[i].key != entries[len(entries)-1].key {
			return 0
		}
		if seq := max(m.rows[i].GetSeq(), m.results[i].GetVersionSeq()); seq != 0 {
			return seq
		}
	}
	return m.newerSeq
}

// removeImported removes an imported version. It removes one with data only if withData is true.
func (s *Service) removeImported(ctx context.Context, b *objects.Bucket, key string, row *metapb.ObjectRow, withData bool) error {
	if row.WriteId == nil && !row.DeleteMarker { // it comes from a listing
		whole, err := s.version(ctx, b, storage.Key(key), row.Seq)
		if err != nil || whole.GetNonce() != row.Nonce {
			return err
		}
		row = whole
	}
	return s.amend(ctx, b, key, row, &metapb.AmendImportOp{Forget: !withData, Discard: withData})
}

// amend changes an imported version, unless it was removed or copied meanwhile.
func (s *Service) amend(ctx context.Context, b *objects.Bucket, key string, row *metapb.ObjectRow, op *metapb.AmendImportOp) error {
	op.Bucket, op.Key, op.VersionSeq, op.WriteId = uint64(b.ID), []byte(key), row.Seq, row.WriteId
	_, err := s.cfg.Meta.Do(ctx, b.ID, storage.Key(key), &metapb.RangeCommand{Op: &metapb.RangeCommand_AmendImport{AmendImport: op}})
	if errs.Is(err, errs.Conflict) {
		return nil
	}
	return err
}
