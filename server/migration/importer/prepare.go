package importer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
)

// prepare imports the users and creates the buckets. After that, clients can switch.
func (w *jobRunner) prepare(ctx context.Context) error {
	defer w.setActivity(listing, "importing users and creating buckets")()
	src, err := w.source(ctx)
	if err != nil {
		return err
	}
	names, err := w.job.selectBuckets(ctx, src)
	if err != nil {
		return err
	}
	notes, err := getRow[Notes](ctx, w.Service, unwritableKey)
	if err != nil {
		return err
	}
	if notes == nil {
		notes = &Notes{}
	}
	// Users are imported only here. Later, a missing one may have been deleted in cairn on purpose.
	if w.job.Users {
		if err := w.importUsers(ctx, src, notes); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := w.adoptBucket(ctx, src, name, notes); err != nil {
			return err
		}
	}
	if err := w.putRow(ctx, w.job.Generation, notesKey, notes); err != nil {
		return err
	}
	// The failed copies get another attempt, so a command that waits must not count them as failed.
	if err := w.putRow(ctx, w.job.Generation, progressKey, nil); err != nil {
		return err
	}
	return w.advance(ctx, func(j *job) { j.Phase = Running })
}

// storeNumber returns job.Store for the import that follows last. Without IDs, an address identifies a store only until
// its import has finished: then another store may take its place.
func (s *Service) storeNumber(last *job, src *source) uint64 {
	same := last.Phase == Canceled && last.Endpoint == src.link.Site.Endpoint
	if last.StoreID != "" && src.id != "" {
		same = last.StoreID == src.id
	}
	if same {
		return last.Store
	}
	if src.id == "" {
		return s.cfg.Meta.Random64()
	}
	// The number survives imports from other stores. Replicas of another site's import have another one.
	sum := sha256.Sum256([]byte(s.cfg.Meta.StoreID() + "/" + src.id))
	return binary.BigEndian.Uint64(sum[:])
}

// selectBuckets returns the buckets of the old store that the job includes.
func (j *job) selectBuckets(ctx context.Context, src *source) ([]string, error) {
	if len(j.Buckets) > 0 {
		return j.Buckets, nil
	}
	return src.buckets(ctx)
}

// adoptBucket creates a bucket with its settings and begins its import.
func (w *jobRunner) adoptBucket(ctx context.Context, src *source, name string, notes *Notes) error {
	row, err := getRow[bucketRow](ctx, w.Service, bucketPrefix+name)
	if err != nil {
		return err
	}
	if row == nil {
		row = &bucketRow{Name: name}
	}
	items, skipped, used, err := w.noteBucketSettings(ctx, src, name, true, notes)
	if err == nil {
		err = w.recordItems(ctx, settingsPrefix(name), items)
	}
	if err != nil {
		return err
	}
	if row.Skipped != "" && skipped == "" { // the operator has chosen the write-back without this bucket
		if err := w.deferWriteBack(ctx); err != nil {
			return err
		}
	}
	row.Skipped = clip(skipped)
	// The row comes first: it is how the end of the import finds the bucket.
	if err := w.putRow(ctx, w.job.Generation, bucketPrefix+name, row); err != nil || row.Skipped != "" {
		return err
	}
	w.succeeded()
	_, err = w.syncBucketState(ctx, src, name, used)
	return err
}

// syncBucketState marks a bucket as being imported, and follows changes of its versioning in the old store. It returns
// the bucket. used means that the bucket had objects before the import.
func (w *jobRunner) syncBucketState(ctx context.Context, src *source, name string, used bool) (*objects.Bucket, error) {
	b, err := w.cfg.Objects.ImportedBucket(ctx, name)
	if err != nil {
		return nil, err
	}
	there, err := src.versioning(ctx, name)
	if err != nil {
		return nil, err
	}
	if b.Versioning == metapb.Versioning_VERSIONING_NEVER && there != metapb.Versioning_VERSIONING_NEVER {
		if err := w.cfg.Objects.PutBucketVersioning(ctx, objects.Internal(b.Owner), name, there == metapb.Versioning_VERSIONING_ENABLED); err != nil {
			return nil, err
		}
	}
	return &b, w.setBucketState(ctx, &b, func(to *metapb.BucketImport) {
		to.WriteBack = nil
		if w.job.WriteBack {
			to.WriteBack = writeBackRule(name, there)
		}
		to.OwnLifecycle = to.OwnLifecycle || used
		if to.State == metapb.BucketImport_CLOSED { // an attempt to end the import has failed
			to.State = metapb.BucketImport_SWITCHED
		}
	})
}

// setBucketState changes the state of a bucket's import, in b too.
func (w *jobRunner) setBucketState(ctx context.Context, b *objects.Bucket, change func(*metapb.BucketImport)) error {
	to := proto.CloneOf(b.Import)
	if to == nil {
		to = &metapb.BucketImport{Id: w.cfg.Meta.Random64(), Store: w.job.Store, RecordedMs: w.cfg.Meta.NowMS()}
	}
	if change(to); proto.Equal(to, b.Import) {
		return nil
	}
	return w.setImport(ctx, b, to)
}

// setImport is objects.Store.PutBucketImport, unless the job has changed: a former leader must not undo the work of
// its successor.
func (w *jobRunner) setImport(ctx context.Context, b *objects.Bucket, to *metapb.BucketImport) error {
	if j, err := w.Service.job(ctx); err != nil {
		return err
	} else if j.Generation != w.job.Generation {
		return errJobChanged()
	}
	if err := w.cfg.Objects.PutBucketImport(ctx, b, to); err != nil {
		return err
	}
	b.Import, b.ForeignIDs = to, true
	return nil
}

// newBuckets returns the buckets that the import has begun, and the names of the others that it includes.
func (s *Service) newBuckets(ctx context.Context, src *source, j *job) (begun []*bucketRow, names []string, err error) {
	if names, err = j.selectBuckets(ctx, src); err != nil {
		return nil, nil, err
	}
	begun, err = listRows[bucketRow](ctx, s, bucketPrefix)
	return begun, slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(begun, func(b *bucketRow) bool { return b.Name == name })
	}), err
}

// discoverBuckets adopts the buckets that are new in the old store, and returns all that the import has begun.
func (w *jobRunner) discoverBuckets(ctx context.Context, src *source) ([]*bucketRow, error) {
	begun, names, err := w.newBuckets(ctx, src, w.job)
	if err != nil || len(names) == 0 {
		return begun, err
	}
	if w.job.Switched && len(begun) > 0 && !w.mergesLate() {
		if buckets, err := w.importingBuckets(ctx); err != nil || !slices.ContainsFunc(buckets, shared) { // after the last pass, they are late
			return begun, err
		}
	}
	err = w.updateNotes(ctx, func(notes *Notes) error {
		for _, name := range names {
			if err := w.adoptBucket(ctx, src, name, notes); err != nil && !bucketGone(err) {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return listRows[bucketRow](ctx, w.Service, bucketPrefix)
}

func (w *jobRunner) updateNotes(ctx context.Context, change func(*Notes) error) error {
	notes, err := getRow[Notes](ctx, w.Service, notesKey)
	if err != nil {
		return err
	}
	if notes == nil {
		notes = &Notes{}
	}
	if err := change(notes); err != nil {
		return err
	}
	return w.putRow(ctx, w.job.Generation, notesKey, notes)
}

// bucketGone reports whether a request about a bucket has failed because one of the stores no longer has it.
func bucketGone(err error) bool {
	return client.HasStatus(err, http.StatusNotFound) || errs.Is(err, errs.NoSuchBucket)
}

func (w *jobRunner) importingBuckets(ctx context.Context) (buckets []*objects.Bucket, err error) {
	begun, err := listRows[bucketRow](ctx, w.Service, bucketPrefix)
	if err != nil {
		return nil, err
	}
	for _, row := range begun {
		b, err := w.cfg.Objects.ImportedBucket(ctx, row.Name)
		if err != nil && !errs.Is(err, errs.NoSuchBucket) {
			return nil, err
		}
		if b.Import != nil {
			buckets = append(buckets, &b)
		}
	}
	return buckets, nil
}
