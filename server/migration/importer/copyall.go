package importer

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	// Versions are copied side by side while their weights add up to at most copyWeight: 48 small ones, which mostly wait
	// for responses and syncs, or 8 large ones.
	copyWeight   = 48
	largeWeight  = 6
	weightBytes  = 1 << 20
	copyPauseMax = 10 * time.Minute // between two looks at versions that have failed
	roundsMax    = 6                // of attempts for an end of the import
	failuresKept = 4 * ProblemsMax
)

// copyRound is the result of one attempt to copy all versions.
type copyRound struct {
	mu        sync.Mutex
	copied    int64
	failed    int64
	temporary bool                           // another attempt may help with some of those
	failures  map[copyID]*metapb.CopyFailure // of up to failuresKept of them
	first     string                         // names one of them, with the reason
}

// addFailure counts a version that is not copied.
func (r *copyRound) addFailure(b *objects.Bucket, v *metapb.KeyedRow, f *metapb.CopyFailure, temporary bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed++
	r.temporary = r.temporary || temporary
	if r.first == "" {
		r.first = fmt.Sprintf("%s/%q: %s", b.Name, v.Key, f.Why)
	}
	if len(r.failures) < failuresKept {
		r.failures[copyID{b.ID, storage.Key(v.Key), v.Row.Seq}] = f
	}
}

// copyLoop copies versions as passes find them, until ctx ends.
func (w *jobRunner) copyLoop(ctx context.Context) error {
	for rest := waitMin; ; {
		r, err := w.copyAll(ctx)
		if err != nil {
			return err
		}
		if rest = min(2*rest, copyPauseMax); r.copied > 0 {
			rest = waitMin
		} else if r.failed == 0 || r.temporary { // requests add versions, too
			rest = min(rest, waitMax)
		}
		if !retry.SleepOrWake(ctx, rest, w.added) {
			return ctx.Err()
		}
	}
}

// copyAll tries once to copy every version that has no data yet, and is due. An inaccessible bucket does not stop the others.
func (w *jobRunner) copyAll(ctx context.Context) (*copyRound, error) {
	r := &copyRound{failures: map[copyID]*metapb.CopyFailure{}}
	left, err := w.countUncopied(ctx, 0)
	if err != nil {
		return nil, err
	}
	buckets, err := w.importingBuckets(ctx)
	if err != nil {
		return nil, err
	}
	var inaccessible error
	for _, b := range buckets {
		if left[b.ID].Versions == 0 {
			continue
		}
		if err := w.copyBucket(ctx, b, r); whyInaccessible(err) != "" {
			inaccessible = err
		} else if err != nil {
			return nil, err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress.Failed, w.progress.FirstFailure = r.failed, r.first
	return r, inaccessible
}

// copyBucket is copyAll for one bucket.
func (w *jobRunner) copyBucket(ctx context.Context, b *objects.Bucket, r *copyRound) error {
	defer w.setActivity(copying, "copying "+b.Name)()
	copies, ctx := errgroup.WithContext(ctx)
	capacity := semaphore.NewWeighted(copyWeight)
	err := w.eachRemote(ctx, b, func(v *metapb.KeyedRow) error {
		if last := v.Row.Origin.Failure; !w.isDue(last) {
			r.addFailure(b, v, last, !last.Refused)
			return nil
		}
		weight := min(1+int64(v.Row.Size/weightBytes), largeWeight)
		if err := capacity.Acquire(ctx, weight); err != nil {
			return err
		}
		copies.Go(func() error {
			defer capacity.Release(weight)
			return w.copyOne(ctx, b, v, r)
		})
		return nil
	})
	return cmp.Or(copies.Wait(), err)
}

// copyOne copies a version, and records in r if that fails for a reason of its own. While either store as a whole
// fails, it waits.
func (w *jobRunner) copyOne(ctx context.Context, b *objects.Bucket, v *metapb.KeyedRow, r *copyRound) error {
	var failure error
	err := w.retryPage(ctx, func(ctx context.Context) error {
		switch failure = w.copy(ctx, b, storage.Key(v.Key), v.Row, nil); {
		case failure == nil, errs.Is(failure, errs.InvalidRequest), errs.Is(failure, errs.InvalidState), isArchived(failure):
			return nil
		case !isSourceError(failure):
			return failure
		}
		src, err := w.source(ctx)
		if err == nil {
			err = src.confirmReachable(ctx, b.Name)
		}
		return aboutBucket(b.Name, err)
	})
	if err != nil && !bucketGone(err) {
		return err
	}
	if failure != nil {
		r.addFailure(b, v, w.recordFailure(ctx, b, v, failure), isTemporary(failure))
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.copied++
	return nil
}

// copyRemaining repeats copyAll while that may help.
func (w *jobRunner) copyRemaining(ctx context.Context) (*copyRound, error) {
	for n := 1; ; n++ {
		r, err := w.copyAll(ctx)
		if whyInaccessible(err) != "" { // the comparison reports that bucket, or the versions that it lacks
			err = nil
		}
		if err != nil || n == roundsMax || r.copied == 0 && !r.temporary {
			return r, err
		}
		if r.temporary {
			retry.Sleep(ctx, waitMin)
		}
	}
}
