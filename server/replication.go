package server

import (
	"context"
	"errors"
	"slices"
	"strings"

	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/errs"
)

// Replication implements admin.Backend.
func (s *Server) Replication(ctx context.Context, bucket string) ([]status.Replication, error) {
	return s.core.Replication.TestedStatus(ctx, bucket)
}

// ReplicationGaps implements admin.Backend.
func (s *Server) ReplicationGaps(ctx context.Context, bucket string) ([]status.ReplicationGap, error) {
	return s.core.Failover.Gaps(ctx, bucket)
}

// newDestination returns the destination that SITE or SITE/BUCKET names, and the account that adds a rule for it.
func (s *Server) newDestination(ctx context.Context, bucket, to string) (destination string, by objects.Account, err error) {
	name, remote, named := strings.Cut(to, "/")
	if !named {
		remote = bucket
	}
	if !plainBucket(remote) {
		return "", by, badBucket(remote)
	}
	return name + "/" + remote, ruleChanger(ctx), nil
}

// PlanReplication implements admin.Backend.
func (s *Server) PlanReplication(ctx context.Context, bucket, to string) (status.MergePlan, error) {
	destination, by, err := s.newDestination(ctx, bucket, to)
	if err != nil {
		return status.MergePlan{}, err
	}
	return s.core.Replication.PlanRule(ctx, by, bucket, destination)
}

// AddReplication implements admin.Backend.
func (s *Server) AddReplication(ctx context.Context, bucket, to string, deletes, allowLoss bool) error {
	destination, by, err := s.newDestination(ctx, bucket, to)
	if err != nil {
		return err
	}
	return s.core.Replication.AddRule(ctx, by, bucket, destination, deletes, allowLoss)
}

// ReplicateDeletes implements admin.Backend.
func (s *Server) ReplicateDeletes(ctx context.Context, bucket string, on bool) error {
	return s.core.Replication.SetDeletes(ctx, ruleChanger(ctx), bucket, on)
}

// ruleChanger returns the account that changes a bucket's rules. Users need the same permissions as for
// PutBucketReplication, or the admin API would bypass a Deny. Root manages the buckets of all accounts, and acts as
// their owner.
func ruleChanger(ctx context.Context) objects.Account {
	if who := asker(ctx); who.Identity != nil {
		return who
	}
	return objects.Account{}
}

// Resync implements admin.Backend.
func (s *Server) Resync(ctx context.Context, bucket, at string, deletes bool) (started []string, err error) {
	all, err := s.core.Replication.Destinations(ctx, bucket, at)
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		if err := s.core.Replication.Resync(ctx, bucket, r.Destination(), deletes); err != nil {
			return started, err
		}
		started = append(started, r.Destination())
	}
	return started, nil
}

// failuresMax is how many destinations may fail before VerifyReplication gives up. Each takes seconds to fail.
const failuresMax = 5

// VerifyReplication implements admin.Backend. A destination that cannot be compared does not keep the others from it.
func (s *Server) VerifyReplication(ctx context.Context, bucket, at string, fn func(admin.ComparisonLine)) error {
	found, err := s.core.Failover.Gaps(ctx, bucket)
	if err != nil {
		return err
	}
	found = slices.DeleteFunc(found, func(g status.ReplicationGap) bool { return at != "" && g.Site != at })
	take := func(bucket, at string) (texts []string) {
		found = slices.DeleteFunc(found, func(g status.ReplicationGap) bool {
			if g.Bucket == bucket && g.Site == at {
				texts = append(texts, g.Text)
			}
			return g.Bucket == bucket && g.Site == at
		})
		return texts
	}
	all, err := s.core.Replication.Destinations(ctx, bucket, at)
	if err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	none := err
	paused, err := s.core.Replication.Paused(ctx, bucket, at)
	if err != nil {
		return err
	}
	if none != nil && len(found)+len(paused) == 0 {
		return none
	}
	for i := range paused {
		fn(admin.ComparisonLine{Report: &paused[i]})
	}
	var failed []error
	for _, r := range all {
		report, err := s.core.Replication.Compare(ctx, r.Bucket, r.Destination(), func(p status.ReplicationReport) { fn(admin.ComparisonLine{Progress: &p}) })
		if report.Gaps = append(take(r.Bucket, r.Site), report.Gaps...); err == nil {
			report.Equal = report.Equal && len(report.Gaps) == 0
			fn(admin.ComparisonLine{Report: &report})
			continue
		}
		failed = append(failed, errs.Newf(errs.InvalidRequest, "", "", "cannot compare %s with %s: %s", r.Bucket, r.Destination(), printable(site.Explain(err))))
		if len(failed) == failuresMax || ctx.Err() != nil {
			break
		}
	}
	for len(found) > 0 {
		g := found[0]
		fn(admin.ComparisonLine{Report: &status.ReplicationReport{Bucket: g.Bucket, Site: g.Site, Gaps: take(g.Bucket, g.Site)}})
	}
	return errors.Join(failed...)
}
