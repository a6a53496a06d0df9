package replicate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// testDestination tests a destination of a bucket for its enabled rules.
func (s *Service) testDestination(ctx context.Context, b *metapb.SysBucket, destination string, rules []*metapb.ReplicationRule) (*sitepb.BucketState, error) {
	to, err := s.open(ctx, b, destination)
	if err != nil {
		return nil, err
	}
	src := s.source(b, destination)
	state, err := to.Test(ctx, src, rules)
	if err != nil {
		return nil, err
	}
	// The time of ranges does not go back with a clock. That harms only if it is this store's, which dates the versions.
	apart := time.Duration(cmp.Or(state.ClockMs, state.TimeMs)-s.cfg.Meta.ClockMS()) * time.Millisecond
	ahead := time.Duration(s.cfg.Meta.NowMS()-state.TimeMs-rangestate.DatedAheadMaxMS(topology.FormatNewest)) * time.Millisecond
	switch {
	case state.Store != "" && !state.Versioning:
		return nil, errors.New("the destination bucket does not have versioning enabled: enable it there")
	case b.ObjectLock && !state.ObjectLock:
		return nil, errors.New("the bucket has object lock, and the destination bucket does not: enable it there")
	case state.TimeMs != 0 && apart.Abs() > rangestate.AheadMaxMS*time.Millisecond:
		return nil, fmt.Errorf("the clocks of the two sites differ by %s, and at most 10 minutes are allowed: correct the wrong one", apart.Abs().Round(time.Minute))
	case state.TimeMs != 0 && ahead > 0:
		return nil, fmt.Errorf("a clock of this store was ahead, and its versions are dated in the future: check the clocks of all nodes. "+
			"Replication continues automatically in %s", ahead.Truncate(time.Minute)+time.Minute)
	}
	return state, s.checkDestinationState(ctx, src, state)
}

// checkDestinationState returns an error if the state of a destination shows that its acknowledgements do not count.
// state may be nil.
func (s *Service) checkDestinationState(ctx context.Context, src *Source, state *sitepb.BucketState) error {
	if state.GetStore() == src.Store {
		return errors.New("the site's endpoint leads to this same store: register the site again with the other store's endpoint")
	}
	if state.GetStore() != "" && sysstate.CompareHomes(state.Home, src.Home) != 0 && s.cfg.Reconcile != nil {
		at, _ := replication.Split(src.Destination)
		s.cfg.Reconcile(ctx, src.Name, at)
	}
	return nil
}

// CheckRules tests the destinations of a configuration that a bucket is about to get. It returns InvalidArgument with
// the reason if one of them would not work.
func (s *Service) CheckRules(ctx context.Context, bucket string, cfg *metapb.ReplicationConfig) error {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	return s.checkRules(ctx, b, cfg)
}

// CheckPlannedRules is CheckRules for a bucket that need not exist yet, and that may get object lock first. rules
// returns the new configuration, given the present one or nil.
func (s *Service) CheckPlannedRules(ctx context.Context, bucket string, objectLock bool, rules func(*metapb.ReplicationConfig) (*metapb.ReplicationConfig, error)) error {
	b, err := s.bucket(ctx, 0, bucket)
	if errs.Is(err, errs.NoSuchBucket) {
		b = &metapb.SysBucket{Name: bucket}
	} else if err != nil {
		return err
	}
	b = proto.CloneOf(b)
	b.ObjectLock = b.ObjectLock || objectLock
	cfg, err := rules(b.Replication)
	if err != nil {
		return err
	}
	return s.checkRules(ctx, b, cfg)
}

func (s *Service) checkRules(ctx context.Context, b *metapb.SysBucket, cfg *metapb.ReplicationConfig) error {
	for _, destination := range replication.Destinations(cfg) {
		rules := replication.RulesTo(cfg, destination)
		// Rules that stay as they are need no test, so that others can be changed during an outage.
		if len(rules) == 0 || slices.EqualFunc(rules, replication.RulesTo(b.Replication, destination), sendsNoMore) {
			if _, err := s.open(ctx, b, destination); !errs.Is(err, errs.NotFound) {
				continue
			}
		}
		if _, err := s.testDestination(ctx, b, destination, rules); err != nil {
			return errs.Newf(errs.InvalidArgument, "replication", b.Name, "destination %s: %s", destination, errorText(err))
		}
	}
	return nil
}

// sendsNoMore reports whether a rule equals its predecessor, except that it may no longer send deletes of versions.
// An operator must be able to stop a queued delete while the destination is down.
func sendsNoMore(rule, old *metapb.ReplicationRule) bool {
	rule = proto.CloneOf(rule)
	if rule.Author, rule.MergeStore = old.Author, old.MergeStore; !rule.GetVersionDeletes() {
		rule.VersionDeletes = old.VersionDeletes
	}
	return proto.Equal(rule, old)
}
