package importer

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// comparisonsMax is how often a bucket is compared while it keeps changing.
const comparisonsMax = 4

// mergesLate reports whether the operator has asked for the late changes of the old store.
func (w *jobRunner) mergesLate() bool { return w.job.Phase == Finishing && w.job.Finish.MergeLate }

// finish copies the rest and compares the stores. If the result allows it, a second generation releases the buckets.
func (w *jobRunner) finish(ctx context.Context) error {
	if w.job.Verified {
		return w.releaseBuckets(ctx, Finished)
	}
	if err := w.listAll(ctx); err != nil && whyInaccessible(err) == "" { // the comparison reports such a bucket
		return err
	}
	report, err := w.verify(ctx)
	if err != nil {
		return err
	}
	if err := w.putReport(ctx, w.job.Generation, *report); err != nil {
		return err
	}
	if report.Problems.count() > 0 && !w.job.Finish.AcceptProblems {
		return w.advance(ctx, func(j *job) { j.Phase = Blocked })
	}
	// A request may have added a version since its bucket was compared.
	buckets, err := w.closeBuckets(ctx)
	if err != nil {
		return err
	}
	if _, err := w.copyRemaining(ctx); err != nil {
		return err
	}
	left, err := w.countUncopied(ctx, 0)
	if err != nil {
		return err
	}
	var remote int64
	for _, b := range buckets {
		remote += left[b.ID].Versions
	}
	if unseen := remote - report.Total.NotCopied.Versions; unseen > 0 {
		if !w.repeated {
			w.repeated = true
			return errors.New("versions have appeared since the comparison, which is repeated")
		}
		if err := w.reportUnseen(ctx, report, buckets, unseen); err != nil {
			return err
		}
		if !w.job.Finish.AcceptProblems {
			return w.advance(ctx, func(j *job) { j.Phase = Blocked })
		}
	}
	return w.advance(ctx, func(j *job) { j.Verified = true })
}

// reportUnseen adds up to n versions without data to the report that it does not name yet, and stores it.
func (w *jobRunner) reportUnseen(ctx context.Context, report *Report, buckets []*objects.Bucket, n int64) error {
	for _, b := range buckets {
		err := w.eachRemote(ctx, b, func(v *metapb.KeyedRow) error {
			p := Problem{Kind: ProblemUnreadable, Bucket: b.Name, Key: string(v.Key), VersionID: v.Row.Origin.VersionId}
			named := func(o Problem) bool { return o.Bucket == p.Bucket && o.Key == p.Key && o.VersionID == p.VersionID }
			if n > 0 && !slices.ContainsFunc(report.Problems.First, named) {
				n, p.Why = n-1, "it could not be copied, and the old store no longer lists it"
				report.Problems.add(p)
				report.Total.NotCopied.add(int64(v.Row.Size))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return w.putReport(ctx, w.job.Generation, *report)
}

// verify copies the rest and compares all buckets. The report comes from comparisons that have changed nothing.
func (w *jobRunner) verify(ctx context.Context) (*Report, error) {
	last, err := w.copyRemaining(ctx)
	if err != nil {
		return nil, err
	}
	return w.compareAll(ctx, w.job, func(row *bucketRow) (found *findings, err error) {
		if err := w.completeLastPass(ctx, row); err != nil {
			return nil, err
		}
		var keys, entries int64 // the old store's counts may still include what an earlier comparison has removed
		for n := 1; ; n++ {
			c := &comparison{s: w.Service, job: w.job, row: row, retryStep: w.retryPage, copies: last}
			if n < comparisonsMax {
				c.repairs = &w.job.Finish
			}
			done := w.setActivity(listing, "comparing "+row.Name)
			found, err = c.run(ctx)
			if done(); err != nil {
				return nil, err
			}
			keys, entries = max(keys, found.keys), max(entries, found.entries)
			if found.keys, found.entries = keys, entries; !found.unsettled || n == comparisonsMax {
				if row.Verified = &found.Verified; found.listed.Versions > 0 {
					row.Listed = found.listed
				}
				return found, w.putRow(ctx, w.job.Generation, bucketPrefix+row.Name, row)
			}
			retry.Sleep(ctx, waitMin)
			if last, err = w.copyRemaining(ctx); err != nil {
				return nil, err
			}
		}
	})
}

// completeLastPass runs the last pass of a bucket that listAll has found inaccessible. No bucket may pass its comparison
// without one.
func (w *jobRunner) completeLastPass(ctx context.Context, row *bucketRow) error {
	b, err := w.cfg.Objects.ImportedBucket(ctx, row.Name)
	if err == nil && b.Import != nil && shared(&b) {
		err = w.listBucket(ctx, row)
	}
	if bucketGone(err) { // the comparison reports that
		return nil
	}
	return err
}

// closeBuckets keeps further versions of the old store out of all buckets, and returns these.
func (w *jobRunner) closeBuckets(ctx context.Context) ([]*objects.Bucket, error) {
	buckets, err := w.importingBuckets(ctx)
	for i := 0; i < len(buckets) && err == nil; i++ {
		err = w.setBucketState(ctx, buckets[i], func(to *metapb.BucketImport) { to.State = metapb.BucketImport_CLOSED })
	}
	return buckets, err
}

func (w *jobRunner) cancel(ctx context.Context) error { return w.releaseBuckets(ctx, Canceled) }

// releaseBuckets releases all buckets from the old store.
func (w *jobRunner) releaseBuckets(ctx context.Context, phase Phase) error {
	defer w.setActivity(listing, "releasing the buckets")()
	buckets, err := w.closeBuckets(ctx)
	if err != nil {
		return err
	}
	left, err := w.countUncopied(ctx, 0)
	if err != nil {
		return err
	}
	for _, b := range buckets {
		if left[b.ID].Versions != 0 {
			if err := w.removeUncopied(ctx, b); err != nil {
				return err
			}
		}
		if err := w.cfg.Objects.AbortImportUploads(ctx, b); err != nil {
			return err
		}
		if phase == Finished {
			if err := w.importQuota(ctx, b.Name); err != nil {
				return err
			}
			if err := w.importLifecycle(ctx, b); err != nil {
				return err
			}
		}
		if err := w.recordRehearsal(ctx, b.Name); err != nil {
			return err
		}
		if err := w.setImport(ctx, b, nil); err != nil {
			return err
		}
	}
	if err := w.cfg.Sites.Remove(ctx, SiteName); err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	return w.advance(ctx, func(j *job) { j.Phase, j.Ended = phase, w.cfg.Now().UTC().Truncate(time.Second) })
}

// removeUncopied removes the versions of a bucket that were not copied. They stay in the old store.
func (w *jobRunner) removeUncopied(ctx context.Context, b *objects.Bucket) error {
	removals, ctx := errgroup.WithContext(ctx)
	removals.SetLimit(copyWeight)
	err := w.eachRemote(ctx, b, func(v *metapb.KeyedRow) error {
		removals.Go(func() error { return w.removeImported(ctx, b, string(v.Key), v.Row, false) })
		return ctx.Err()
	})
	return errors.Join(removals.Wait(), err)
}
