package replicate

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// RuleOptions are the choices for AddRule.
type RuleOptions struct {
	Deletes   bool   // of versions
	AllowLoss bool   // of the objects at a site of kind s3 that PlanRule lists as lost
	KMSKey    string // of the destination; "": objects with SSE-KMS are left out, unless an earlier call has named one
}

// AddRule adds a rule that sends everything in a bucket to a destination, including existing objects. If an earlier
// call has added one, it is replaced. by is the account that changes the bucket; without an ID, its owner.
func (s *Service) AddRule(ctx context.Context, by objects.Account, bucket, destination string, opt RuleOptions) error {
	name, _ := replication.Split(destination)
	if _, err := s.cfg.Sites.Get(ctx, name); err != nil {
		return err
	}
	by, cfg, err := s.changedRules(ctx, by, bucket, addRuleChange(bucket, destination, opt))
	if err == nil && opt.AllowLoss {
		err = s.AllowLoss(ctx, bucket, destination)
	}
	if err != nil {
		return err
	}
	return s.cfg.Objects.PutBucketReplication(ctx, by, bucket, cfg)
}

// PlanRule returns the errors of AddRule, or its effects on the keys that the destination has. It changes nothing.
func (s *Service) PlanRule(ctx context.Context, by objects.Account, bucket, destination, kmsKey string) (plan status.MergePlan, err error) {
	name, _ := replication.Split(destination)
	at, err := s.cfg.Sites.Get(ctx, name)
	if err != nil {
		return plan, err
	}
	_, rules, err := s.changedRules(ctx, by, bucket, addRuleChange(bucket, destination, RuleOptions{KMSKey: kmsKey}))
	switch {
	case err != nil:
	case at.Kind == site.Cairn:
		err = s.planMerge(ctx, &mergePlanner{plan: &plan, rules: rules}, bucket, destination, nil)
	default:
		err = s.planCopies(ctx, &plan, bucket, destination, rules)
	}
	return plan, err
}

// addRuleChange returns the change of AddRule.
func addRuleChange(bucket, destination string, opt RuleOptions) func(*metapb.ReplicationConfig) error {
	name, remote := replication.Split(destination)
	rule := &metapb.ReplicationRule{
		Id: "all-to-" + name + "-" + remote, Filter: &metapb.LifecycleFilter{}, Site: name, Bucket: remote, Arn: replication.ARN(name, remote),
		DeleteMarkers: new(true), Existing: new(true), ReplicaChanges: new(true),
	}
	if opt.KMSKey != "" {
		rule.KmsKey, rule.KmsObjects = opt.KMSKey, new(true)
	}
	if opt.Deletes {
		rule.VersionDeletes = new(true)
	}
	return func(cfg *metapb.ReplicationConfig) error {
		for _, r := range cfg.Rules {
			switch {
			case r.GetFilter().GetInRule():
				return errs.New(errs.InvalidState, "replication", bucket, "the bucket's rules have S3's first format: give each a Filter and a Priority with PutBucketReplication")
			case r.Id == rule.Id && replication.Destination(r) == destination:
				rule.Priority = r.Priority
				if opt.KMSKey == "" {
					rule.KmsKey, rule.KmsObjects = r.KmsKey, r.KmsObjects
				}
				if !opt.Deletes { // 'cairn replication deletes' turns them off
					rule.VersionDeletes = r.VersionDeletes
				}
			case r.Id == rule.Id || replication.Destination(r) == destination:
				return errs.Newf(errs.InvalidState, "replication", bucket, "the rule %q exists for %s: change it with PutBucketReplication", r.Id, replication.Destination(r))
			}
		}
		if i := slices.IndexFunc(cfg.Rules, func(r *metapb.ReplicationRule) bool { return r.Id == rule.Id }); i >= 0 {
			cfg.Rules[i] = rule
			return nil
		}
		for rule.Priority = 1; slices.ContainsFunc(cfg.Rules, func(r *metapb.ReplicationRule) bool { return r.Priority == rule.Priority }); {
			rule.Priority++
		}
		if cfg.Rules = append(cfg.Rules, rule); len(replication.Destinations(cfg)) > replication.DestinationsMax {
			return errs.Newf(errs.InvalidState, "replication", bucket, "a bucket has at most %d destinations: remove one first", replication.DestinationsMax)
		}
		return nil
	}
}

func noDeletes(bucket string) error {
	return errs.New(errs.InvalidArgument, "replication", bucket, "deletes of versions are replicated only by rules without tag filters")
}

// SetDeletes turns the replication of deletes of versions on or off, in all rules of a bucket that can have it.
func (s *Service) SetDeletes(ctx context.Context, by objects.Account, bucket string, on bool) error {
	var stopped error // reported after the caller's own missing permissions
	by, cfg, err := s.changedRules(ctx, by, bucket, func(cfg *metapb.ReplicationConfig) error {
		if len(cfg.Rules) == 0 {
			return noRules(bucket)
		}
		possible := false
		for _, r := range cfg.Rules {
			if !on {
				r.VersionDeletes = nil
				continue
			}
			if len(r.GetFilter().GetTags()) == 0 {
				if stopped == nil {
					stopped = s.checkAuthor(ctx, bucket, r)
				}
				r.VersionDeletes, possible = new(true), true
			}
		}
		if on && !possible {
			return noDeletes(bucket)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if stopped != nil {
		return stopped
	}
	return s.cfg.Objects.PutBucketReplication(ctx, by, bucket, cfg)
}

// checkAuthor returns InvalidState if turning deletes on would restart a rule, by making the caller its author.
func (s *Service) checkAuthor(ctx context.Context, bucket string, rule *metapb.ReplicationRule) error {
	if rule.GetVersionDeletes() { // an unchanged rule keeps its author
		return nil
	}
	err := s.cfg.Access.MaySend(ctx, bucket, rule, nil)
	if errs.Is(err, errs.AccessDenied) {
		return errs.Newf(errs.InvalidState, "replication", bucket, "nothing was changed, because this would restart the rule %q to %s, whose author has lost access: "+
			"remove the rule, or put the bucket's rules again unchanged to become their author", rule.Id, replication.Destination(rule))
	}
	return err
}

func noRules(bucket string) error {
	return errs.New(errs.NotFound, "replication", bucket, "the bucket has no enabled replication rule: add one with 'cairn replication add BUCKET SITE'")
}

// changedRules changes a copy of a bucket's rules, and tests their destinations. It returns them with the account that
// stores them. Of two concurrent changes, the later one wins, as with PutBucketReplication.
func (s *Service) changedRules(ctx context.Context, by objects.Account, bucket string, change func(*metapb.ReplicationConfig) error) (objects.Account, *metapb.ReplicationConfig, error) {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return by, nil, err
	}
	if by.ID == "" {
		by.ID = b.Owner
	}
	by.Request.Action = "s3:PutReplicationConfiguration"
	if _, err := s.cfg.Objects.HeadBucket(ctx, by, bucket); err != nil {
		return by, nil, err
	}
	if b.Versioning != metapb.Versioning_VERSIONING_ENABLED {
		return by, nil, errs.Newf(errs.InvalidState, "replication", bucket, "replication requires versioning: run 'aws s3api put-bucket-versioning --bucket %s --versioning-configuration Status=Enabled'", bucket)
	}
	cfg := proto.CloneOf(b.Replication)
	if cfg == nil {
		cfg = &metapb.ReplicationConfig{}
	}
	if err := change(cfg); err != nil {
		return by, nil, err
	}
	if by.Identity == nil { // root manages the buckets of all accounts
		err = s.cfg.Access.SetAuthors(ctx, by, b.Replication, cfg)
	} else {
		err = s.cfg.Access.Admit(ctx, by, bucket, b.Replication, cfg)
	}
	if err != nil {
		return by, nil, err
	}
	return by, cfg, s.CheckRules(ctx, bucket, cfg)
}
