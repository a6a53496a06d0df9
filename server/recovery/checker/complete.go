package checker

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/repair"
)

// completeRows checks whether rows of objects are missing. Workers that remove data because no row names it call it
// first: a row that was lost in all replicas looks the same as an interrupted write.
type completeRows struct {
	c     *Checker
	lock  *semaphore.Weighted // held during a check, which may take long; it protects the other fields
	until time.Time           // until when err is valid
	err   error
}

const (
	completeCacheFactor = 20 // a result is valid for this many times as long as the check took, which limits the time spent on reading all rows
	completeRetryDelay  = time.Minute
)

// CompleteRows returns a check for missing rows that caches its result.
func (c *Checker) CompleteRows() repair.RowChecker {
	return &completeRows{c: c, lock: semaphore.NewWeighted(1)}
}

// CheckRows implements repair.RowChecker.
func (r *completeRows) CheckRows(ctx context.Context) error {
	if err := r.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.lock.Release(1)
	began := time.Now()
	if began.Before(r.until) {
		return r.err
	}
	ctx = chunkio.Background(ctx)
	var found []status.Problem
	found, r.err = verify.Rows(ctx, verify.Config{
		Topology: r.c.Controller.Topology, Meta: r.c.newVerifier(false), Now: r.c.Now, BucketName: r.c.Meta.BucketNames(ctx),
		DataDir: r.c.DataDir, SortBytes: r.c.SortBytes,
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.err == nil && len(found) > 0 {
		r.err = errs.Newf(errs.Corrupt, "rows", found[0].Bucket, "%s: %s", found[0].Kind, found[0].Detail)
	}
	r.until = time.Now().Add(completeCacheFactor * time.Since(began))
	if r.err != nil {
		r.until = r.until.Add(completeRetryDelay)
		r.c.Logger.Warn("rows may be missing, keeping data that no row names: run 'cairn verify'", "problems", len(found), "err", r.err)
	}
	return r.err
}
