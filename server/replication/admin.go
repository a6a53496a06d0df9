// Package replication implements the operations of the admin API for sites, replication and failover. Its
// subdirectories contain the parts that a node runs.
package replication

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/server/recovery/offsite"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Config has the parts of a node that the operations use.
type Config struct {
	Sites       *site.Registry
	Replication *replicate.Service
	Failover    Failover
	Imports     Imports
	Offsite     *offsite.Service
	StoreID     func() string
	Now         func() time.Time

	// RuleChanger returns the account whose permissions apply when a request changes the rules of a bucket.
	RuleChanger func(context.Context) objects.Account
	// Names hides the names that the caller may not see.
	Names func(context.Context) status.NameFilter
	// Origin returns the key or password from which a request comes.
	Origin func(context.Context) (string, error)
}

// Failover decides which site accepts the writes of a bucket. failover.Service implements it.
type Failover interface {
	Status(ctx context.Context, bucket string) (status.Homes, error)
	ProblemStatus(ctx context.Context) (status.Homes, error)
	Gaps(ctx context.Context, bucket string) ([]status.ReplicationGap, error)
	Do(ctx context.Context, in status.Failover) (status.FailoverPlan, error)
	PrepareSite(ctx context.Context, name string, replaced bool) error
	PlanHold(ctx context.Context) (status.HoldPlan, error)
	ConfirmHold(ctx context.Context, token string) error
}

// Imports reports the import from another store, which needs its site until it ends.
type Imports interface {
	Status(ctx context.Context) (*importer.Status, error)
}

type service struct{ Config }

// AdminHandlers serves the operations of the admin API for sites, replication and failover.
func AdminHandlers(cfg Config) []admin.Handler {
	s := &service{cfg}
	return []admin.Handler{
		admin.ListSites.Handle(s.listSites),
		admin.PutSite.Handle(func(ctx context.Context, in admin.PutSiteRequest) (status.SiteTest, error) {
			test, err := s.putSite(ctx, in)
			return test, s.Names(ctx).Refusal(err)
		}),
		admin.TestSite.Handle(s.testSite),
		admin.RemoveSite.Handle(s.removeSite),
		admin.GetReplication.Handle(func(ctx context.Context, bucket string) ([]status.Replication, error) {
			all, err := s.Replication.TestedStatus(ctx, bucket)
			return append([]status.Replication{}, s.Names(ctx).Replication(all)...), err // never null
		}),
		admin.GetReplicationGaps.Handle(func(ctx context.Context, bucket string) ([]status.ReplicationGap, error) {
			all, err := s.Failover.Gaps(ctx, bucket)
			return append([]status.ReplicationGap{}, all...), err // never null
		}),
		admin.PlanReplication.Handle(s.planReplication),
		admin.AddReplication.Handle(s.addReplication),
		admin.ReplicateDeletes.Handle(func(ctx context.Context, in admin.DeletesRequest) error {
			return s.Replication.SetDeletes(ctx, s.RuleChanger(ctx), in.Bucket, in.On)
		}),
		admin.Resync.Handle(s.resync),
		admin.VerifyReplication.Handle(s.verifyReplication),
		admin.GetReplicationHold.Handle(func(ctx context.Context, _ admin.None) (status.HoldPlan, error) { return s.Failover.PlanHold(ctx) }),
		admin.ConfirmReplicationHold.Handle(s.Failover.ConfirmHold),
		admin.GetHomes.Handle(s.Failover.Status),
		admin.Failover.Handle(func(ctx context.Context, in status.Failover) (status.FailoverPlan, error) {
			plan, err := s.failover(ctx, in)
			return plan, s.Names(ctx).Refusal(err)
		}),
		admin.Mirror.Handle(s.failover),
	}
}

// newDestination returns the destination that SITE or SITE/BUCKET names, and the account that adds a rule for it.
func (s *service) newDestination(ctx context.Context, bucket, to string) (destination string, by objects.Account, err error) {
	name, remote, named := strings.Cut(to, "/")
	if !named {
		remote = bucket
	}
	if !isValidBucketName(remote) {
		return "", by, invalidBucketError(remote)
	}
	return name + "/" + remote, s.RuleChanger(ctx), nil
}

func (s *service) planReplication(ctx context.Context, in admin.RuleRequest) (status.MergePlan, error) {
	destination, by, err := s.newDestination(ctx, in.Bucket, in.To)
	if err != nil {
		return status.MergePlan{}, err
	}
	return s.Replication.PlanRule(ctx, by, in.Bucket, destination, in.KMSKey)
}

func (s *service) addReplication(ctx context.Context, in admin.RuleRequest) error {
	destination, by, err := s.newDestination(ctx, in.Bucket, in.To)
	if err != nil {
		return err
	}
	return s.Replication.AddRule(ctx, by, in.Bucket, destination,
		replicate.RuleOptions{Deletes: in.Deletes, AllowLoss: in.AllowLoss, KMSKey: in.KMSKey})
}

func (s *service) resync(ctx context.Context, in admin.ResyncRequest) (out admin.ResyncResponse, err error) {
	all, err := s.Replication.Destinations(ctx, in.Bucket, in.Site)
	if err != nil {
		return out, err
	}
	for _, r := range all {
		if err := s.Replication.CheckResync(ctx, in.Bucket, r.Destination(), in.AllowLoss); err != nil {
			return out, err
		}
	}
	for _, r := range all {
		if in.Undelete {
			sent, err := s.Replication.Undelete(ctx, in.Bucket, r.Destination())
			if out.Undeleted += sent; err != nil {
				return out, err
			}
		}
		if in.AllowLoss {
			if err := s.Replication.AllowLoss(ctx, in.Bucket, r.Destination()); err != nil {
				return out, err
			}
		}
		if err := s.Replication.Resync(ctx, in.Bucket, r.Destination(), in.Deletes); err != nil {
			return out, err
		}
		out.Destinations = append(out.Destinations, r.Destination())
	}
	return out, nil
}

// failuresMax is how many destinations may fail before verifyReplication gives up. Each takes seconds to fail.
const failuresMax = 5

// verifyReplication compares each destination, even if another one cannot be compared.
func (s *service) verifyReplication(ctx context.Context, q admin.SiteQuery, send func(admin.ComparisonLine) error) error {
	bucket, at, last := q.Bucket, q.Site, time.Now()
	emit := func(line admin.ComparisonLine) {
		if line.Progress == nil || time.Since(last) >= time.Second {
			last = time.Now()
			_ = send(line) // a failure cancels ctx
		}
	}
	found, err := s.Failover.Gaps(ctx, bucket)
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
	all, err := s.Replication.Destinations(ctx, bucket, at)
	if err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	none := err
	paused, err := s.Replication.Paused(ctx, bucket, at)
	if err != nil {
		return err
	}
	if none != nil && len(found)+len(paused) == 0 {
		return none
	}
	for i := range paused {
		emit(admin.ComparisonLine{Report: &paused[i]})
	}
	var failed []error
	for _, r := range all {
		report, err := s.Replication.Compare(ctx, r.Bucket, r.Destination(),
			func(p status.ReplicationReport) { emit(admin.ComparisonLine{Progress: &p}) })
		if report.Gaps = append(take(r.Bucket, r.Site), report.Gaps...); err == nil {
			report.Equal = report.Equal && len(report.Gaps) == 0
			emit(admin.ComparisonLine{Report: &report})
			continue
		}
		failed = append(failed, errs.Newf(errs.InvalidRequest, "", "", "cannot compare %s with %s: %s", r.Bucket, r.Destination(), printable(site.Explain(err))))
		if len(failed) == failuresMax || ctx.Err() != nil {
			break
		}
	}
	for len(found) > 0 {
		g := found[0]
		emit(admin.ComparisonLine{Report: &status.ReplicationReport{Bucket: g.Bucket, Site: g.Site, Gaps: take(g.Bucket, g.Site)}})
	}
	return errors.Join(failed...)
}

func (s *service) failover(ctx context.Context, in status.Failover) (status.FailoverPlan, error) {
	if in.Action == status.FailoverMove { // it must wait for a site that has lost changes, too
		if _, err := s.Replication.Retest(ctx, in.Bucket); err != nil {
			return status.FailoverPlan{}, err
		}
	}
	return s.Failover.Do(ctx, in)
}
