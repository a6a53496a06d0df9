package objects

import (
	"cmp"
	"context"
	"io"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// OldStore is what requests need from the store that a bucket is imported from. Its errors are responses of S3.
type OldStore interface {
	// RefreshKey brings the rows of a key up to date with the old store, as far as a request for this version needs them;
	// "" is the current one.
	RefreshKey(ctx context.Context, b *Bucket, key storage.Key, version string, need RefreshNeed) error
	// RefreshListing does the same for a listing, page by page. After each page it asks whether that is enough: the rows
	// are then up to date through that key or common prefix.
	RefreshListing(ctx context.Context, b *Bucket, l Listing, enough func(through string) (bool, error)) error
	// Fetch opens a version that has not been copied yet. Conflict: the old store no longer has it, or not as requested.
	Fetch(ctx context.Context, b *Bucket, key storage.Key, row *metapb.ObjectRow, f FetchRequest) (*FetchResult, error)
}

// RefreshNeed says what a request needs from RefreshKey.
type RefreshNeed struct {
	Attributes bool // the version's row must have its attributes
	// Certain means that the request must fail if the old store cannot be asked. Others continue with the rows as they
	// are, once the bucket has been listed completely.
	Certain bool
}

// Listing is a page of objects or versions that a client asks for.
type Listing struct {
	Prefix, Delimiter, After string
	Versions                 bool
	VersionAfter             string
	Max                      int
}

// FetchRequest is a read of a version in the old store.
type FetchRequest struct {
	Data           bool  // false: only the headers
	Offset, Length int64 // without Part
	Part           int   // 0: none
	Current        bool  // the version must be the current one there
	Customer       *CustomerKey
}

// FetchResult is the response to a FetchRequest.
type FetchResult struct {
	Attributes     *metapb.Attributes // without the storage class
	Checksums      []*metapb.Checksum
	Offset, Length int64
	Parts          int           // 0: it is not a multipart object
	Body           io.ReadCloser // nil without FetchRequest.Data. It ends with an error if it is not complete
}

// ForeignIDsSetting marks a bucket that may have versions with IDs of another store, or with its ETags and checksums.
const ForeignIDsSetting = "foreign-ids"

const (
	refreshConcurrency = 16 // of one DeleteObjects
	fetchTries         = 3  // of a version that keeps being replaced
)

// oldStoreWritable reports whether clients may still write to the bucket's old store.
func (b *Bucket) oldStoreWritable() bool {
	return b.Import != nil && b.Import.State == metapb.BucketImport_SHARED
}

// markForeign gives a bucket ForeignIDsSetting, unless it has that. b may be outdated.
func (s *Store) markForeign(ctx context.Context, b *Bucket) error {
	if b.ForeignIDs || s.current(ctx, *b).ForeignIDs {
		return nil
	}
	op := &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: ForeignIDsSetting, Value: []byte{1}}}
	return s.configure(ctx, Internal(b.Owner), b.Name, op)
}

// HasForeignIDs reports whether a bucket may have versions with IDs of another store. If that cannot be determined, the
// request that follows finds out why.
func (s *Store) HasForeignIDs(ctx context.Context, name string) bool {
	b, err := s.lookupBucket(ctx, name)
	return b.ForeignIDs || err != nil && !errs.Is(err, errs.NoSuchBucket)
}

// ImportedBucket returns a bucket for an import, which needs no permission.
func (s *Store) ImportedBucket(ctx context.Context, name string) (Bucket, error) {
	return s.lookupBucket(ctx, name)
}

// PutBucketImport begins or changes the import of a bucket, or ends it if to is nil. When it returns, all gateways and
// ranges act on that.
func (s *Store) PutBucketImport(ctx context.Context, b *Bucket, to *metapb.BucketImport) error {
	op := &metapb.SetBucketConfigOp{Import: &metapb.SetImport{Import: to}}
	if !b.ForeignIDs {
		op.Setting = &metapb.SetSetting{Name: ForeignIDsSetting, Value: []byte{1}}
	}
	return s.configure(ctx, Internal(b.Owner), b.Name, op)
}

// refreshKey is OldStore.RefreshKey for buckets and requests that need it.
func (s *Store) refreshKey(ctx context.Context, b *Bucket, key storage.Key, version string, need RefreshNeed) error {
	if b.Import == nil || !b.oldStoreWritable() && !need.Attributes {
		return nil
	}
	return s.cfg.OldStore().RefreshKey(ctx, b, key, version, need)
}

// refreshKeys calls refreshKey for the items of a DeleteObjects that have no error yet, and stores its errors in out.
func (s *Store) refreshKeys(ctx context.Context, b *Bucket, items []DeleteItem, out []DeleteResult) {
	if b.Import == nil {
		return
	}
	var refreshes errgroup.Group
	refreshes.SetLimit(refreshConcurrency)
	for i := range items {
		if it := &items[i]; out[i].Err == nil {
			refreshes.Go(func() error {
				need := RefreshNeed{Attributes: b.Lock.Enabled && it.VersionID != "", Certain: conditionsPB(it.Conditions) != nil}
				out[i].Err = s.refreshKey(ctx, b, it.Key, it.VersionID, need)
				return nil
			})
		}
	}
	_ = refreshes.Wait() // none fails
}

// listRefreshed runs list until its page is complete according to the old store. list returns the position after which
// the next page begins, and whether there is one.
func (s *Store) listRefreshed(ctx context.Context, b *Bucket, l Listing, list func() (next string, truncated bool, err error)) error {
	if b.oldStoreWritable() && l.Max > 0 {
		complete := false
		err := s.cfg.OldStore().RefreshListing(ctx, b, l, func(through string) (bool, error) {
			next, truncated, err := list()
			complete = err == nil && truncated && next <= through
			return complete, err
		})
		if err != nil || complete {
			return err
		}
	}
	_, _, err := list()
	return err
}

// fromOldStore serves a GET or HEAD in a bucket that is imported. It returns nil if the rows have all that the request
// needs.
func (s *Store) fromOldStore(ctx context.Context, b Bucket, in *GetInput, data bool) (*Object, error) {
	refreshed := !b.oldStoreWritable()
	for try := 1; ; try++ {
		o, row, err := s.remoteObject(ctx, b, in)
		fetches := o != nil && !o.NotModified && (data || in.PartNumber > 0 || rangestate.LacksAttributes(row))
		if fetches { // the response also shows whether the version is still the current one, which saves the look
			if err = s.fetch(ctx, b, in, row, o, FetchRequest{Data: data, Current: !refreshed && in.VersionID == ""}); err == nil {
				return o, nil
			}
		}
		switch {
		case refreshed && !fetches && err == nil && o != nil:
			return o, nil
		case refreshed && !fetches && row == nil:
			return nil, nil
		case errs.Is(err, errs.Conflict) && try >= fetchTries:
			return nil, errs.Wrap(errs.Unavailable, "get", string(in.Key), err)
		case errs.Is(err, errs.Conflict):
		case refreshed || fetches:
			return nil, err
		}
		if err := s.refreshKey(ctx, &b, in.Key, in.VersionID, RefreshNeed{}); err != nil {
			return nil, err
		}
		refreshed = true
	}
}

// remoteObject returns the requested version and its row if only the old store has its data, and otherwise neither. An
// error with a row comes from the request's conditions or range.
func (s *Store) remoteObject(ctx context.Context, b Bucket, in *GetInput) (o *Object, remote *metapb.ObjectRow, err error) {
	err = s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) error {
		o, remote = nil, nil
		row, of, err := s.findRow(v, b, in.Key, in.VersionID)
		if err != nil || !rangestate.Remote(row) {
			return err
		}
		whole := *in
		whole.PartNumber = 0 // only the old store knows the parts
		remote = row
		o, err = s.resolve(v, b, &whole, row, of)
		return err
	})
	return o, remote, err
}

// fetch completes o with a response of the old store.
func (s *Store) fetch(ctx context.Context, b Bucket, in *GetInput, row *metapb.ObjectRow, o *Object, f FetchRequest) error {
	if f.Data && !rangestate.Readable(row, s.cfg.Meta.NowMS()) {
		return archived("get", in.Key, row, "the version is archived; it can be read after a restore")
	}
	f.Offset, f.Length, f.Part, f.Customer = o.Offset, o.Length, in.PartNumber, in.Customer
	got, err := s.cfg.OldStore().Fetch(ctx, &b, in.Key, row, f)
	if err != nil {
		return err
	}
	a := got.Attributes
	if !rangestate.LacksAttributes(row) { // clients may have changed them here
		a = cmp.Or(row.Attributes, &metapb.Attributes{})
	}
	a.StorageClass, a.Encryption = row.GetAttributes().GetStorageClass(), got.Attributes.Encryption
	o.Attributes, o.Checksums, o.Parts = a, got.Checksums, got.Parts // a composite checksum ends with the number of parts
	if f.Part > 0 {
		o.Offset, o.Length, o.Partial = got.Offset, got.Length, true
	}
	if got.Body != nil {
		o.send = func(w io.Writer) error {
			_, err := io.Copy(w, got.Body)
			return err
		}
		o.close = func() { _ = got.Body.Close() } // nothing was written to it
	}
	return nil
}

// notImported is the error of a request that finds a version before its attributes were imported.
func notImported(key storage.Key) error {
	return errs.New(errs.Unavailable, "import", string(key), "the version's metadata has not been imported yet: see 'cairn import status'")
}
