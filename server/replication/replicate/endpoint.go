package replicate

import (
	"context"

	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// A site of kind s3 has no ID, so a new endpoint must be taken for another store.

// CheckEndpoint returns InvalidState if the rules for some destinations would destroy objects at a site's new endpoint.
func (s *Service) CheckEndpoint(ctx context.Context, at site.Site, destinations []status.Replication) error {
	link, err := s.cfg.Sites.TemporaryLink(at)
	if err != nil {
		return err
	}
	defer link.Close()
	for _, r := range destinations {
		b, err := s.bucket(ctx, 0, r.Bucket)
		if err != nil {
			return err
		}
		var plan status.MergePlan
		if err := s.planCopiesAt(ctx, &plan, b, r.Destination(), b.Replication, s.cfg.Open(link, r.RemoteBucket)); err != nil {
			return errs.Newf(errs.InvalidState, "site", at.Name, "nothing was changed, because bucket %s cannot be checked at the new endpoint: %s", r.RemoteBucket, errorText(err))
		}
		if plan.Lost > 0 {
			return errs.Newf(errs.InvalidState, "site", at.Name, "nothing was changed, because the rules of bucket %s would permanently replace objects at the new endpoint, such as %q. "+
				"Enable versioning there, or register the endpoint under a new name and read the plan for a new rule", r.Bucket, plan.Keys[0].Key)
		}
	}
	return nil
}

// ResetDestination forgets the last comparison of a destination that has a new endpoint, and sends it the existing
// objects if its rules include them.
func (s *Service) ResetDestination(ctx context.Context, r *status.Replication) error {
	b, err := s.bucket(ctx, 0, r.Bucket)
	if err != nil {
		return err
	}
	err = rows.Change(ctx, s.cfg.Meta, "replication", func(t *rows.Tx) error { return t.Remove(comparisonKey(b, r.Destination())) })
	if err != nil || r.Paused || r.OmitsExisting {
		return err
	}
	return s.Resync(ctx, r.Bucket, r.Destination(), false)
}
