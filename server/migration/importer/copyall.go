package importer

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/retry"
)

const (
	// Versions are copied side by side while their weights add up to at most copyWeight: 48 small ones, which mostly wait
	// for responses and syncs, or 8 large ones.
	copyWeight   = 48
	largeWeight  = 6
	weightBytes  = 1 << 20
	copyPauseMax = 10 * time.Minute // between two attempts to copy versions that have failed
	roundsMax    = 6                // of attempts for an end of the import
	failuresKept = 4 * ProblemsMax
)

// copyRound is the result of one attempt to copy all versions.
type copyRound struct {
	mu        sync.Mutex
	copied    int64
	failed    int64
	temporary bool             // another attempt may help with some of those
	why       map[copyID]error // for up to failuresKept of them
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

// copyAll tries once to copy every version that has no data yet.
func (w *jobRunner) copyAll(ctx context.Context) (*copyRound, error) {
	r := &copyRound{why: map[copyID]error{}}
	left, err := w.countUncopied(ctx, 0)
	if err != nil {
		return nil, err
	}
	buckets, err := w.importingBuckets(ctx)
	for i := 0; i < len(buckets) && err == nil; i++ {
		if left[buckets[i].ID].Versions != 0 {
			err = w.copyBucket(ctx, buckets[i], r)
		}
	}
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress.Failed = r.failed
	return r, nil
}

// copyBucket is copyAll for one bucket.
func (w *jobRunner) copyBucket(ctx context.Context, b *objects.Bucket, r *copyRound) error {
	defer w.setActivity(copying, "copying "+b.Name)()
	copies, ctx := errgroup.WithContext(ctx)
	capacity := semaphore.NewWeighted(copyWeight)
	err := w.eachRemote(ctx, b, func(v *metapb.KeyedRow) error {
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
	return errors.Join(copies.Wait(), err)
}

// copyOne copies a version, and records in r if that fails for a reason of its own. While either store as a whole
// fails, it waits.
func (w *jobRunner) copyOne(ctx context.Context, b *objects.Bucket, v *metapb.KeyedRow, r *copyRound) error {
	var failure error
	err := w.retryStep(ctx, func(ctx context.Context) error {
		switch failure = w.copy(ctx, b, storage.Key(v.Key), v.Row, nil); {
		case failure == nil, errs.Is(failure, errs.InvalidRequest), errs.Is(failure, errs.InvalidState), client.HasStatus(failure, http.StatusBadRequest):
			return nil
		case !isSourceError(failure):
			return failure
		}
		src, err := w.source(ctx)
		if err == nil {
			err = src.checkReachable(ctx, b.Name)
		}
		if bucketGone(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	w.succeeded()
	r.mu.Lock()
	defer r.mu.Unlock()
	if failure == nil {
		r.copied++
		return nil
	}
	r.failed, r.temporary = r.failed+1, r.temporary || isTemporary(failure)
	if len(r.why) < failuresKept {
		r.why[copyID{b.ID, storage.Key(v.Key), v.Row.Seq}] = failure
	}
	return nil
}

// copyRemaining repeats copyAll while that may help.
func (w *jobRunner) copyRemaining(ctx context.Context) (*copyRound, error) {
	for n := 1; ; n++ {
		r, err := w.copyAll(ctx)
		if err != nil || n == roundsMax || r.copied == 0 && !r.temporary {
			return r, err
		}
		if r.temporary {
			retry.Sleep(ctx, waitMin)
		}
	}
}

// problemOf returns why a version was not copied.
func (r *copyRound) problemOf(id copyID) (kind, why string) {
	err := r.why[id]
	switch e := client.AsError(err); {
	case err == nil:
		return ProblemUnreadable, "it could not be copied"
	case needsKey(err):
		return ProblemCustomerKey, whyCustomerKey
	case e != nil && e.Code == "InvalidObjectState":
		return ProblemUnreadable, whyArchived
	case e == nil && isSourceError(err):
		return ProblemUnreadable, ofOldStore(err)
	}
	return ProblemUnreadable, explain(err)
}
