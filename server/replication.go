package server

import (
	"context"
	"errors"
	"strings"

	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/site"
	"cairn/server/status"
	"cairn/storage/errs"
)

// Replication implements admin.Backend.
func (s *Server) Replication(ctx context.Context, bucket string) ([]status.Replication, error) {
	return s.core.Replication.TestedStatus(ctx, bucket)
}

// AddReplication implements admin.Backend.
func (s *Server) AddReplication(ctx context.Context, bucket, to string, deletes bool) error {
	name, remote, named := strings.Cut(to, "/")
	if !named {
		remote = bucket
	}
	if !plainBucket(remote) {
		return badBucket(remote)
	}
	by, err := s.ruleChanger(ctx, bucket, name)
	if err != nil {
		return err
	}
	return s.core.Replication.AddRule(ctx, by, bucket, name+"/"+remote, deletes)
}

// ReplicateDeletes implements admin.Backend.
func (s *Server) ReplicateDeletes(ctx context.Context, bucket string, on bool) error {
	all, err := s.core.Replication.Status(ctx, bucket)
	if err != nil {
		return err
	}
	var sites []string
	for _, r := range all {
		sites = append(sites, r.Site)
	}
	by, err := s.ruleChanger(ctx, bucket, sites...)
	if err != nil {
		return err
	}
	return s.core.Replication.SetDeletes(ctx, by, bucket, on)
}

// ruleChanger returns the account that changes a bucket's rules for some sites. Users need the same permissions as for
// PutBucketReplication, or the admin API would bypass a Deny. Root manages the buckets of all accounts, and acts as
// their owner.
func (s *Server) ruleChanger(ctx context.Context, bucket string, sites ...string) (objects.Account, error) {
	who := asker(ctx)
	if who.Identity == nil {
		return objects.Account{}, nil
	}
	for _, name := range sites {
		if err := mayUseSite(who, name); err != nil {
			return who, err
		}
	}
	who.Request.Action = "s3:GetObjectVersion"
	return who, s.core.Objects.Authorize(ctx, who, bucket, "*")
}

// Resync implements admin.Backend.
func (s *Server) Resync(ctx context.Context, bucket, at string) (started []string, err error) {
	all, err := s.core.Replication.Destinations(ctx, bucket, at)
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		if err := s.core.Replication.Resync(ctx, bucket, r.Destination()); err != nil {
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
	all, err := s.core.Replication.Destinations(ctx, bucket, at)
	if err != nil {
		return err
	}
	var failed []error
	for _, r := range all {
		report, err := s.core.Replication.Compare(ctx, r.Bucket, r.Destination(), func(p status.ReplicationReport) { fn(admin.ComparisonLine{Progress: &p}) })
		if err == nil {
			fn(admin.ComparisonLine{Report: &report})
			continue
		}
		failed = append(failed, errs.Newf(errs.InvalidRequest, "", "", "cannot compare %s with %s: %s", r.Bucket, r.Destination(), printable(site.Explain(err))))
		if len(failed) == failuresMax || ctx.Err() != nil {
			break
		}
	}
	return errors.Join(failed...)
}
