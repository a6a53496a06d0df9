package importer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const (
	// lookupTimeout is how long a request waits for the old store if it can do without it.
	lookupTimeout = 10 * time.Second
	// failureAge is how long such requests do not ask again after the old store has failed.
	failureAge        = 30 * time.Second
	firstPage         = 16 // entries of the first page for a key or a common prefix
	prefixConcurrency = 8
)

// runLookup runs a lookup. Once a bucket has been listed completely, an outage of the old store must not stop cairn:
// its clients cannot write there either. So the request then continues with the rows as they are, unless it must be
// certain.
func (s *Service) runLookup(ctx context.Context, b *objects.Bucket, certain bool, look func(context.Context, *source) error) error {
	src, err := s.source(ctx)
	optional := b.Import.GetIndexed() && !certain
	switch {
	case err != nil && optional:
		return nil
	case err != nil:
		return err
	case !optional:
		return toClientError(look(ctx, src))
	}
	if f := src.failed.Load(); f != nil && time.Since(*f) < failureAge {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	err = look(limited, src)
	if ctx.Err() != nil || !isSourceError(err) && !errs.Is(err, errs.DriveFull) {
		return toClientError(err)
	}
	again, stop := context.WithTimeout(ctx, lookupTimeout/4)
	defer stop()
	switch failure := src.checkReachable(again, b.Name); {
	case isTemporary(failure): // other failures may concern only this bucket
		src.failed.Store(new(time.Now()))
	case failure == nil && isTemporary(err): // one request that it keeps rejecting is no outage
		return toClientError(err)
	}
	return nil
}

// checkReachable checks that a bucket can be listed.
func (src *source) checkReachable(ctx context.Context, bucket string) error {
	_, err := src.list(ctx, query{bucket: bucket, max: 1})
	return err
}

// toClientError turns an error into a response that makes a client repeat its request.
func toClientError(err error) error {
	switch {
	case isSourceError(err):
		return errs.New(errs.Unavailable, "import", "", "the bucket is being imported, and the old store does not respond as needed: see 'cairn import status'")
	case errs.Is(err, errs.InvalidState): // the import has just ended
		return nil
	}
	return err
}

// RefreshKey implements objects.OldStore.
func (s *Service) RefreshKey(ctx context.Context, b *objects.Bucket, key storage.Key, version string, need objects.RefreshNeed) error {
	if shared(b) {
		if err := s.runLookup(ctx, b, need.Certain, func(ctx context.Context, src *source) error { return s.refresh(ctx, src, b, key, version) }); err != nil {
			return err
		}
	}
	if !need.Attributes {
		return nil
	}
	row, err := s.row(ctx, b, key, version)
	if err != nil || !rangestate.LacksAttributes(row) {
		return err
	}
	return s.runLookup(ctx, b, true, func(ctx context.Context, src *source) error {
		a, err := s.open(ctx, src, b, key, row, objects.FetchRequest{})
		if errs.Is(err, errs.Conflict) || client.HasStatus(err, http.StatusBadRequest) {
			return nil // the row stays without attributes, which the request reports
		}
		if err != nil {
			return err
		}
		a.close()
		return s.storeAttributes(ctx, src, b, row, a)
	})
}

// row returns a version or delete marker, or nil.
func (s *Service) row(ctx context.Context, b *objects.Bucket, key storage.Key, version string) (row *metapb.ObjectRow, err error) {
	var id *storage.VersionID
	if version != "" {
		parsed, err := storage.ParseAnyVersionID(version)
		if err != nil {
			return nil, nil // no version has this ID
		}
		id = &parsed
	}
	err = s.cfg.Meta.Read(ctx, b.ID, key, func(v rangestate.Reader) (err error) {
		row, err = v.Object(b.ID, key, id)
		switch errs.KindOf(err) {
		case errs.NoSuchKey, errs.NoSuchVersion, errs.IsDeleteMarker:
			return nil
		}
		return err
	})
	return row, err
}

// storeAttributes stores the attributes of a response in a version's row, if that lacks them.
func (s *Service) storeAttributes(ctx context.Context, src *source, b *objects.Bucket, row *metapb.ObjectRow, a *objectResponse) error {
	reported, err := src.attributes(ctx, a)
	if err != nil || row.Origin.Described && !propertiesOutdated(row, reported) {
		return err
	}
	return s.amend(ctx, b, a.key, row, &metapb.AmendImportOp{Describe: reported})
}

// refresh imports what a request for a version may find. A listing of one key can cost the old store as much as one of
// its whole folder, so a HEAD first shows whether anything has changed.
func (s *Service) refresh(ctx context.Context, src *source, b *objects.Bucket, key storage.Key, version string) error {
	row, err := s.row(ctx, b, key, version)
	native := row != nil && row.Origin == nil
	if err != nil || native && version != "" {
		return err
	}
	askedMS := src.nowMS()
	a, err := src.head(ctx, versionRef{b.Name, string(key), version})
	switch e := client.AsError(err); {
	case err == nil && native && (a.markedSeq() != row.Seq && a.version() != "" || hasOtherCopy(b, row, a)): // the range decides
	case err == nil && native:
		// A doubt is left to the merge, which remembers its result.
		if echo, ifMD5, err := s.matchWriteBackByHeaders(ctx, src, b, a); echo != notWrittenBack && ifMD5 == "" || err != nil {
			return err
		}
	case err == nil && row != nil && a.matches(row):
		if cutoff := src.cutoffMS.Load(); !row.Origin.Described || cutoff != 0 && askedMS >= cutoff { // changes of tags have no date
			return nil
		}
		return s.storeAttributes(ctx, src, b, row, a)
	case err == nil, e != nil && (e.Status == http.StatusBadRequest || e.Status == http.StatusMethodNotAllowed):
	case e == nil || e.Status != http.StatusNotFound:
		return err
	case e.Header.Get("X-Amz-Delete-Marker") == "true":
		if row.GetDeleteMarker() && (native || row.Origin.VersionId == normalizeVersionID(e.Header.Get("X-Amz-Version-Id"))) {
			return nil
		}
	case row == nil || native || !row.DeleteMarker && !rangestate.Remote(row):
		return nil
	}
	listed := false
	saw := func(p *page) { listed = listed || len(p.entries) > 0 && p.entries[0].key == string(key) }
	err = s.walkPages(ctx, src, b, objects.Listing{Prefix: string(key), Versions: true, Max: 1}, saw, func(through string) (bool, error) {
		if through > string(key) {
			return true, nil
		}
		row, err := s.row(ctx, b, key, version)
		return row != nil, err
	})
	if client.HasStatus(err, http.StatusBadRequest) { // it cannot have such a key
		return nil
	}
	if err != nil || listed || a == nil {
		return err
	}
	// MinIO serves K/x but does not list it while K has a version.
	return s.newMerge(src, b, &page{entries: []entry{a.entry()}, listedMS: askedMS}, 0).add(ctx)
}

// RefreshListing implements objects.OldStore.
func (s *Service) RefreshListing(ctx context.Context, b *objects.Bucket, l objects.Listing, enough func(string) (bool, error)) error {
	return s.runLookup(ctx, b, false, func(ctx context.Context, src *source) error {
		err := s.walk(ctx, src, b, l, enough)
		if client.HasStatus(err, http.StatusBadRequest) { // it cannot have keys with this prefix
			return nil
		}
		return err
	})
}

// walk merges pages of the old store's listing until that is enough.
func (s *Service) walk(ctx context.Context, src *source, b *objects.Bucket, l objects.Listing, enough func(string) (bool, error)) error {
	return s.walkPages(ctx, src, b, l, func(*page) {}, enough)
}

// walkPages is walk, and calls saw with each page.
func (s *Service) walkPages(ctx context.Context, src *source, b *objects.Bucket, l objects.Listing, saw func(*page), enough func(string) (bool, error)) error {
	q := query{bucket: b.Name, prefix: l.Prefix, delimiter: l.Delimiter, after: position{Key: l.After}, max: min(max(l.Max+1, firstPage), pageMax)}
	after := metapb.VersionPos{Key: []byte(l.After)} // the same position among the rows
	if l.VersionAfter != "" {
		row, err := s.row(ctx, b, storage.Key(l.After), l.VersionAfter)
		switch {
		case err != nil:
			return err
		case row.GetOrigin().GetVersionId() != "":
			q.after.Version, after.Seq = row.Origin.VersionId, row.Seq
		default: // the old store does not know this position
			key := objects.Listing{Prefix: l.After, Versions: true, Max: l.Max}
			if err := s.walk(ctx, src, b, key, func(string) (bool, error) { return true, nil }); err != nil {
				return err
			}
		}
	}
	for skipped := ""; ; {
		p, err := src.list(ctx, q)
		if err != nil {
			return err
		}
		saw(p)
		seq, err := s.mergePage(ctx, src, b, l, p, &after)
		if err != nil || p.next == nil {
			return err
		}
		if done, err := enough(p.last()); done || err != nil {
			return err
		}
		q.after, q.max = *p.next, min(4*q.max, pageMax)
		if p.last() != "" {
			after.Key, after.Seq = []byte(p.last()), seq
		}
		// Older versions do not matter. Some stores begin with the key marker, so a key is skipped only once.
		if n := len(p.entries); !l.Versions && n > 1 && p.entries[0].key == p.entries[n-1].key && p.last() != skipped {
			q.after, after.Seq, skipped = position{Key: p.last()}, 0, p.last()
		}
	}
}

// mergePage merges a page of a client's listing, which begins after a position. It returns merge.lastSeq.
func (s *Service) mergePage(ctx context.Context, src *source, b *objects.Bucket, l objects.Listing, p *page, after *metapb.VersionPos) (uint64, error) {
	var id *storage.VersionID
	m := s.newMerge(src, b, p, 0)
	if after.Seq != 0 {
		if id = (&storage.VersionID{Seq: storage.Seq(after.Seq)}); len(p.entries) > 0 && p.entries[0].key == string(after.Key) {
			m.newerSeq = after.Seq
		}
	}
	// Only the first range is read. The rest is proposed again, which changes nothing.
	var have rangestate.VersionPage
	var prefixes []string
	limit := min(2*(len(p.entries)+len(p.prefixes))+firstPage, 2*pageMax)
	err := s.cfg.Meta.Read(ctx, b.ID, storage.Key(max(l.Prefix, string(after.Key))), func(v rangestate.Reader) (err error) {
		have, err = v.ListVersions(b.ID, l.Prefix, l.Delimiter, string(after.Key), id, limit)
		if prefixes = have.CommonPrefixes; err == nil && !l.Versions && len(p.prefixes) > 0 {
			var current rangestate.Page
			current, err = v.ListCurrent(b.ID, l.Prefix, l.Delimiter, string(after.Key), limit)
			prefixes = current.CommonPrefixes
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	var rows []*metapb.KeyedRow
	for _, r := range have.Rows {
		_, listed := m.index[[2]string{string(r.Key), r.Row.GetOrigin().GetVersionId()}]
		if listed || p.next == nil || string(r.Key) < p.last() {
			rows = append(rows, &metapb.KeyedRow{Key: []byte(r.Key), Row: r.Row})
		}
	}
	if err := m.matchRows(ctx, rows); err != nil {
		return 0, err
	}
	if err := m.add(ctx); err != nil {
		return 0, err
	}
	walks, ctx := errgroup.WithContext(ctx)
	walks.SetLimit(prefixConcurrency)
	for _, prefix := range p.prefixes {
		if _, known := slices.BinarySearch(prefixes, prefix); !known {
			walks.Go(func() error { return s.coverPrefix(ctx, src, b, prefix, l.Versions) })
		}
	}
	return m.lastSeq(), walks.Wait()
}

// coverPrefix imports versions with a prefix until a listing of objects, or of versions, shows that prefix.
func (s *Service) coverPrefix(ctx context.Context, src *source, b *objects.Bucket, prefix string, versions bool) error {
	return s.walk(ctx, src, b, objects.Listing{Prefix: prefix, Max: 1}, func(string) (found bool, err error) {
		if versions || b.Import.GetIndexed() { // everything in it may be deleted
			return true, nil
		}
		err = s.cfg.Meta.Read(ctx, b.ID, storage.Key(prefix), func(v rangestate.Reader) error {
			page, err := v.ListCurrent(b.ID, prefix, "", "", 1)
			found = len(page.Rows) > 0
			return err
		})
		return found, err
	})
}

// open reads a version in the old store. Conflict: that no longer has it, or it is not the current one as requested.
func (s *Service) open(ctx context.Context, src *source, b *objects.Bucket, key storage.Key, row *metapb.ObjectRow, f objects.FetchRequest) (*objectResponse, error) {
	r := src.refOf(b.Name, string(key), row)
	if f.Current {
		r.id = ""
	}
	changed := errs.New(errs.Conflict, "import", "", "the old store no longer has this version: see 'cairn import report'")
	a, err := src.get(ctx, r, f, int64(row.Size))
	switch {
	case client.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed), f.Part == 0 && client.HasStatus(err, http.StatusRequestedRangeNotSatisfiable):
		return nil, changed
	case err != nil:
		return nil, err
	case !a.mayMatch(row):
		err = changed
	case f.Data && f.Part == 0 && (a.offset != f.Offset || a.length != f.Length):
		err = sourceError{errors.New("the site has returned other bytes than the requested ones")}
	case !a.matches(row):
		// Either the object was replaced within a second, or the store lists other ETags than it returns. If the listing
		// still shows the version, it was there all the time.
		var p *page
		if p, err = src.list(ctx, query{bucket: b.Name, prefix: string(key), max: firstPage}); err == nil &&
			!slices.ContainsFunc(p.entries, func(e entry) bool { return e.key == string(key) && e.id == "" && e.same(row) }) {
			err = changed
		}
	}
	if err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// Fetch implements objects.OldStore.
func (s *Service) Fetch(ctx context.Context, b *objects.Bucket, key storage.Key, row *metapb.ObjectRow, f objects.FetchRequest) (*objects.FetchResult, error) {
	src, err := s.source(ctx)
	if err != nil {
		return nil, err
	}
	a, err := s.open(ctx, src, b, key, row, f)
	if err != nil {
		return nil, fetchError(err, key, row, f)
	}
	out := &objects.FetchResult{Attributes: attributesOf(a.header), Offset: a.offset, Length: a.length}
	if !row.Origin.Described {
		if out.Attributes.Tags, err = src.tags(ctx, a); err != nil {
			a.close()
			return nil, toClientError(err)
		}
	}
	if f.Part > 0 {
		out.Parts, _ = strconv.Atoi(a.header.Get("X-Amz-Mp-Parts-Count")) // 0 if there is no such header
	} else {
		out.Checksums, out.Parts = checksumsOf(a.header), partsOf(row.Etag)
	}
	if !f.Data {
		a.close()
		return out, nil
	}
	if out.Attributes.Encryption.GetMode() != metapb.Encryption_SSE_C {
		f.Customer = nil // Ceph ignores a needless key. A copy with that key would lock all other readers out
	}
	s.read.add(readVersion{*b, key, row.Seq, f.Customer})
	out.Body = struct {
		io.Reader
		io.Closer
	}{a.data(), a.body}
	return out, nil
}

// fetchError returns the response to a client whose read has failed in the old store.
func fetchError(err error, key storage.Key, row *metapb.ObjectRow, f objects.FetchRequest) error {
	switch e := client.AsError(err); {
	case e == nil:
	case e.Status == http.StatusRequestedRangeNotSatisfiable:
		return &objects.PartError{Parts: max(1, partsOf(row.Etag)), Err: errs.New(errs.InvalidRange, "get", string(key), "")}
	case e.Status == http.StatusBadRequest:
		return errs.New(errs.InvalidRequest, "get", string(key), cmp.Or(e.Message, "the request does not match the object's encryption"))
	case e.Status == http.StatusForbidden && f.Customer != nil:
		return errs.New(errs.AccessDenied, "get", string(key), "the old store rejects this encryption key")
	}
	return toClientError(err)
}
