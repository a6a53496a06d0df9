package history

import (
	"cmp"
	"context"
	"log/slog"
	"time"
	"unicode/utf8"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/rules/lifecycle"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const restoreOp = "restore"

// RestorerConfig configures a Restorer. All fields are required.
type RestorerConfig struct {
	Meta         *metaclient.Client
	Objects      *objects.Store
	Leads        func() bool   // this node leads the system group
	Day          time.Duration // of history
	LifecycleDay time.Duration
	PageRows     uint32 // the most versions that are read at a time; 0: scanRows
	Logger       *slog.Logger

	LostWrites func(context.Context) []storage.Owner                           // asks all nodes
	VersionOf  func(context.Context, storage.Owner) (*metapb.ObjectRow, error) // nil: no version has the write

	CheckChunk      objects.ChunkCheck
	CheckKeyService func(ctx context.Context, arn string) error
	// FreeBytes returns the room for further objects of each class for which it is known.
	FreeBytes func(context.Context) map[storage.StorageClass]int64
	// SharedKeys returns a function that reports whether a share link may open a key of the bucket.
	SharedKeys func(ctx context.Context, bucket string) (func(key string) bool, error)

	SitesWithUnsentWrites func(context.Context, *metapb.SysBucket) ([]string, error)
	// CompareRestored waits for a destination, and reports the keys that differ there.
	CompareRestored func(ctx context.Context, q status.RestoreRequest, endedMS int64, destination string, differs func(key string)) error
}

// Restorer shows buckets as they were, and restores them. It is safe for concurrent use.
type Restorer struct {
	cfg  RestorerConfig
	wake chan struct{}
}

// NewRestorer returns a Restorer. Restores advance while Run runs.
func NewRestorer(cfg RestorerConfig) *Restorer { return &Restorer{cfg, make(chan struct{}, 1)} }

// selection is the keys and the time of a request, with the settings of their bucket.
type selection struct {
	status.RestoreRequest
	cfg       *RestorerConfig
	bucket    *metapb.SysBucket
	rules     *lifecycle.Rules
	atMS      int64
	nowMS     int64
	startedMS int64 // later changes are left alone

	reverter *objects.Reverter // set by prepare
	kmsKeys  map[string]error  // why they cannot be used
	shared   func(key string) bool
	checking time.Duration // spent on checking shards and keys
	patient  bool          // a version that may soon be readable again is an error, so that the caller tries again
	losses   *losses
	unseen   []string // see unseenWrites
}

// selectKeys checks what all requests have in common.
func (r *Restorer) selectKeys(ctx context.Context, q status.RestoreRequest) (*selection, error) {
	switch name := cmp.Or(q.Key, q.Prefix); {
	case q.Bucket == "":
		return nil, errs.New(errs.InvalidArgument, restoreOp, "", "specify a bucket")
	case q.Key != "" && q.Prefix != "":
		return nil, errs.New(errs.InvalidArgument, restoreOp, "", "specify either a key or a prefix")
	case len(name) > storage.KeyBytesMax || !utf8.ValidString(name):
		return nil, errs.Newf(errs.InvalidArgument, restoreOp, "", "a key or prefix must be UTF-8 of at most %d bytes", storage.KeyBytesMax)
	}
	b, err := r.cfg.Meta.BucketNamed(ctx, q.Bucket)
	if err != nil {
		return nil, err
	}
	if q.BucketID != 0 && q.BucketID != b.Id {
		return nil, errs.Newf(errs.InvalidState, restoreOp, "", "bucket %s was deleted and created again since the plan", q.Bucket)
	}
	q.BucketID, q.At = b.Id, timeOfMS(q.At.UnixMilli())
	return &selection{
		RestoreRequest: q, cfg: &r.cfg, bucket: b, rules: lifecycle.Compile(b.Lifecycle, r.cfg.LifecycleDay),
		atMS: q.At.UnixMilli(), nowMS: r.cfg.Meta.NowMS(), startedMS: never,
	}, nil
}

// selectPast is selectKeys for a time at which the bucket existed.
func (r *Restorer) selectPast(ctx context.Context, q status.RestoreRequest) (*selection, error) {
	s, err := r.selectKeys(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case s.atMS > s.nowMS:
		return nil, errs.Newf(errs.InvalidArgument, restoreOp, "", "%s is in the future: the store's time is %s. Check the time zone", textOfMS(s.atMS), textOfMS(s.nowMS))
	case s.atMS < s.bucket.CreatedMs:
		return nil, errs.Newf(errs.InvalidArgument, restoreOp, "", "bucket %s did not exist at %s: choose a time after its creation at %s", s.Bucket, textOfMS(s.atMS), textOfMS(s.bucket.CreatedMs))
	case s.bucket.Versioning == metapb.Versioning_VERSIONING_NEVER && s.bucket.History.GetDays() == 0:
		if found, err := s.hasHidden(ctx); found || err != nil {
			return s, err
		}
		// A restore may have shown the last hidden version, and its result advises a plan for the keys that remain.
		switch last, err := r.Job(ctx, s.Bucket); {
		case errs.Is(err, errs.NotFound):
		case err != nil || !s.At.After(last.Started):
			return s, err
		}
		return nil, errs.Newf(errs.InvalidState, restoreOp, "", "bucket %s has neither versioning nor history, so its past is unknown. To keep it from now on, run 'cairn bucket history %s --days 30'", s.Bucket, s.Bucket)
	}
	return s, nil
}

// hasHidden reports whether the bucket has hidden versions, which can remain after its history is turned off.
func (s *selection) hasHidden(ctx context.Context) (bool, error) {
	q := &metapb.HistoryQuery{Bucket: s.BucketID, Due: &metapb.HistoryDue{HiddenMs: never}, Limit: 1}
	for more := s.bucket.History != nil; more; more = q.After != nil {
		page, err := s.cfg.Meta.History(ctx, q)
		if err != nil || len(page.Rows) > 0 {
			return err == nil, err
		}
		q.After = page.Next
	}
	return false, nil
}

// prepare checks that the bucket can be changed now. InvalidState: waiting does not help.
func (s *selection) prepare(ctx context.Context) (err error) {
	if s.reverter, err = s.cfg.Objects.Reverter(ctx, s.Bucket); err != nil {
		return err
	}
	if s.shared, err = s.cfg.SharedKeys(ctx, s.Bucket); err != nil {
		return err
	}
	if s.unseen, err = s.unseenWrites(ctx); err != nil {
		return err
	}
	s.kmsKeys = map[string]error{}
	b := &s.reverter.Bucket
	if b.Forbids().BlockPublicAcls || b.Ownership == "" { // BucketOwnerEnforced disables ACLs
		s.KeepPublic = false
	}
	switch {
	case uint64(b.ID) != s.BucketID:
		return errs.New(errs.NoSuchBucket, restoreOp, s.Bucket, "")
	case b.Import != nil:
		return errs.Newf(errs.InvalidState, restoreOp, "", "bucket %s is being imported: restore it after 'cairn import finish'", s.Bucket)
	case s.NewDates && s.suspended():
		return errs.Newf(errs.InvalidState, restoreOp, "", "versioning of bucket %s is suspended, so copies would replace its null versions: enable it, or leave out --new-dates", s.Bucket)
	}
	return s.reverter.Writable(ctx)
}

func timeOfMS(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
func textOfMS(ms int64) string    { return status.ExactTime(timeOfMS(ms)) }
