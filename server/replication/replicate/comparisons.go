package replicate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// The result of the last comparison of a bucket with a destination is a row of the system group:
//
//	comparisons/BUCKET-ID/SITE/BUCKET    status.ReplicationComparison
const comparisonsPrefix = "comparisons/"

const (
	compareInterval = 30 * 24 * time.Hour
	// compareRetryInterval is the pause after a comparison that failed or found something lacking, so that their condition
	// ends by itself after a repair.
	compareRetryInterval = 24 * time.Hour
	comparePollInterval  = 10 * time.Minute
	comparisonsPage      = 1000
)

func comparisonKey(b *metapb.SysBucket, destination string) string {
	return fmt.Sprintf("%s%d/%s", comparisonsPrefix, b.Id, destination)
}

// comparisons returns the last comparisons by their keys. A damaged row is nil: the next comparison replaces it.
func (s *Service) comparisons(ctx context.Context) (all map[string]*status.ReplicationComparison, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) (err error) {
		all = map[string]*status.ReplicationComparison{}
		for after, more := "", true; more; {
			var page []sysstate.Identity
			if page, more, err = sys.IdentityPage(comparisonsPrefix, after, comparisonsPage); err != nil {
				return err
			}
			for _, row := range page {
				c := &status.ReplicationComparison{}
				if rows.Decode("replication", row.Key, row.Row.Value, c) != nil {
					c = nil
				}
				all[row.Key], after = c, row.Key
			}
		}
		return nil
	})
	return all, err
}

// Destinations returns the destinations of a bucket, or of all buckets, that have an enabled rule. A site other than ""
// selects those at that site. NotFound: there is none.
func (s *Service) Destinations(ctx context.Context, bucket, site string) ([]status.Replication, error) {
	all, err := s.Status(ctx, bucket)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(r status.Replication) bool { return r.Paused || r.WriteBack || site != "" && r.Site != site })
	switch {
	case len(all) > 0:
		return all, nil
	case site != "":
		return nil, errs.Newf(errs.NotFound, "replication", bucket, "no enabled rule has a destination at the site %s: 'cairn replication status' shows the destinations", site)
	case bucket != "":
		return nil, noRules(bucket)
	}
	return nil, errs.New(errs.NotFound, "replication", "", "no bucket has an enabled replication rule: add one with 'cairn replication add BUCKET SITE'")
}

// Paused returns a report for each destination that Destinations leaves out because all its rules are disabled.
func (s *Service) Paused(ctx context.Context, bucket, site string) (reports []status.ReplicationReport, err error) {
	all, err := s.Status(ctx, bucket)
	for _, r := range all {
		if r.Paused && (site == "" || r.Site == site) {
			reports = append(reports, status.ReplicationReport{Bucket: r.Bucket, Site: r.Site, Gaps: []string{r.PausedText()}})
		}
	}
	return reports, err
}

// Compare is Verify, and keeps the result for Status.
func (s *Service) Compare(ctx context.Context, bucket, destination string, progress func(status.ReplicationReport)) (status.ReplicationReport, error) {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return status.ReplicationReport{}, err
	}
	before, err := s.Status(ctx, bucket)
	if err != nil {
		return status.ReplicationReport{}, err
	}
	report, err := s.Verify(ctx, bucket, destination, progress)
	if err != nil {
		return report, err
	}
	if report.Lacking > 0 {
		after, err := s.Status(ctx, bucket)
		if err != nil {
			return report, err
		}
		report.Behind = queuesExplain(before, after, destination, report.Lacking)
	}
	result := &status.ReplicationComparison{At: s.cfg.Now().UTC().Truncate(time.Second), Compared: report.Compared, Differing: report.Differing, Lacking: report.Lacking, Behind: report.Behind, Older: report.Older}
	return report, rows.Change(ctx, s.cfg.Meta, "replication", func(t *rows.Tx) error { return t.Put(comparisonKey(b, destination), result) })
}

// queuesExplain reports whether the queues, before and after a comparison, could account for its differences.
func queuesExplain(before, after []status.Replication, destination string, differing uint64) bool {
	var queued uint64
	for _, r := range slices.Concat(before, after) {
		if r.Destination() != destination {
			continue
		}
		if r.Walking || r.Importing {
			return true
		}
		queued = max(queued, r.Pending+r.Failed)
	}
	return queued >= differing
}

// CompareMonthly compares each bucket with its destinations once a month, one at a time, until ctx ends. It starts a
// comparison only while here returns true, which it should on one node of the store.
func (s *Service) CompareMonthly(ctx context.Context, here func() bool) {
	failed := map[string]failedComparison{} // by the keys of comparisons
	for retry.Sleep(ctx, pulse.After(comparePollInterval)) {
		if !here() {
			worker.Report(ctx, nil)
			continue
		}
		err := s.compareDue(ctx, here, failed)
		if worker.Report(ctx, err); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("monthly comparison of sites postponed", "err", err)
		}
	}
}

type failedComparison struct {
	at  time.Time
	err error
}

func (s *Service) compareDue(ctx context.Context, here func() bool, failed map[string]failedComparison) error {
	gone, err := s.comparisons(ctx)
	if err != nil {
		return err
	}
	all, err := s.Overview(ctx)
	if err != nil {
		return err
	}
	for key, f := range failed {
		if time.Since(f.at) >= compareRetryInterval {
			delete(failed, key)
		}
	}
	for _, r := range all {
		b, err := s.bucket(ctx, 0, r.Bucket)
		if errs.Is(err, errs.NoSuchBucket) {
			continue
		}
		if err != nil {
			return err
		}
		key := comparisonKey(b, r.Destination())
		delete(gone, key)
		if _, wait := failed[key]; wait || !isComparisonDue(&r, time.UnixMilli(b.CreatedMs), s.cfg.Now()) || !here() {
			continue
		}
		report, err := s.Compare(ctx, r.Bucket, r.Destination(), nil)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			failed[key] = failedComparison{time.Now(), err}
			s.cfg.Logger.Warn("comparison of sites failed, will retry", "bucket", r.Bucket, "destination", r.Destination(), "err", errorText(err))
		default:
			s.cfg.Logger.Info("sites compared", "bucket", r.Bucket, "destination", r.Destination(), "versions", report.Compared, "differences", report.Differing)
		}
	}
	for _, f := range failed { // also while they wait for their retry
		worker.Fail(ctx, f.err)
	}
	for key := range gone {
		if err := rows.Change(ctx, s.cfg.Meta, "replication", func(t *rows.Tx) error { return t.Remove(key) }); err != nil {
			return err
		}
	}
	return nil
}

// isComparisonDue reports whether a destination is to be compared now. One that is known to be incomplete waits.
func isComparisonDue(r *status.Replication, created, now time.Time) bool {
	switch c := r.Comparison; {
	case r.Paused || r.WriteBack || r.Error != "" || r.Walking || r.Importing:
		return false
	case c == nil:
		return now.Sub(created) >= compareInterval
	case c.Lacking > 0:
		return now.Sub(c.At) >= compareRetryInterval
	default:
		return now.Sub(c.At) >= compareInterval
	}
}

// Overview is Status for all buckets. It reads no range in a store without sites, which cannot have rules.
func (s *Service) Overview(ctx context.Context) ([]status.Replication, error) {
	if sites, err := s.cfg.Sites.List(ctx); err != nil || len(sites) == 0 && !s.queued.Load() {
		return nil, err
	}
	return s.Status(ctx, "")
}
