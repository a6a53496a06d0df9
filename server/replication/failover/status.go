package failover

import (
	"context"
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/server/status"
)

// Status returns the role of the store, and the home of a bucket or, for "", of all buckets.
func (s *Service) Status(ctx context.Context, bucket string) (out status.Homes, err error) {
	out.Homes = []status.Home{}
	buckets := make([]*metapb.SysBucket, 1)
	if bucket == "" {
		buckets, err = s.buckets(ctx)
	} else {
		buckets[0], err = s.bucket(ctx, bucket)
	}
	if err != nil {
		return out, err
	}
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return out, err
	}
	for _, b := range buckets {
		store := b.Home.GetStore()
		if store == "" {
			continue
		}
		h := status.Home{Bucket: b.Name, Here: store == s.self(), Moving: s.isMoving(b)}
		if !h.Here {
			h.Site = siteDirectory(d).displayName(store)
			if h.CompleteUntil, err = s.replicatedUntil(ctx, b); err != nil {
				return out, err
			}
		}
		out.Homes = append(out.Homes, h)
	}
	slices.SortFunc(out.Homes, func(a, b status.Home) int { return strings.Compare(a.Bucket, b.Bucket) })
	out.WithoutCopy = withoutCopy(buckets)
	if out.Mirror, err = s.mirrorStatus(ctx, buckets); err != nil {
		return out, err
	}
	out.Closed, out.Held, err = s.closedStatus(ctx)
	return out, err
}

// ProblemStatus is like Status for all buckets, but cheap: it has only the homes that are moving, and no local buckets.
func (s *Service) ProblemStatus(ctx context.Context) (out status.Homes, err error) {
	if d, err := s.cfg.Sites.List(ctx); err != nil {
		return out, err
	} else if len(d) == 0 {
		_, out.Held, err = s.closedStatus(ctx)
		return out, err
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return out, err
	}
	for _, b := range buckets {
		if s.isMoving(b) && len(out.Homes) < listedMax {
			out.Homes = append(out.Homes, status.Home{Bucket: b.Name, Here: true, Moving: true})
		}
	}
	out.WithoutCopy = withoutCopy(buckets)
	if out.Mirror, err = s.mirrorStatus(ctx, nil); err != nil {
		return out, err
	}
	out.Closed, out.Held, err = s.closedStatus(ctx)
	return out, err
}

// withoutCopy returns the buckets that have no enabled rule, or nil if there are none or no bucket has one.
func withoutCopy(buckets []*metapb.SysBucket) *status.BucketNames {
	enabled := func(r *metapb.ReplicationRule) bool { return !r.Disabled }
	var names []string
	for _, b := range buckets {
		if !slices.ContainsFunc(b.Replication.GetRules(), enabled) {
			names = append(names, b.Name)
		}
	}
	if len(names) == 0 || len(names) == len(buckets) {
		return nil
	}
	slices.Sort(names)
	return &status.BucketNames{Count: len(names), First: names[:min(len(names), listedMax)]}
}

// mirrorStatus returns nil unless the store replicates as a whole.
func (s *Service) mirrorStatus(ctx context.Context, buckets []*metapb.SysBucket) (*status.Mirror, error) {
	role, state, err := s.role(ctx)
	if err != nil || !role.active() {
		return nil, err
	}
	m := &status.Mirror{Site: role.Site, Primary: role.Primary == s.self(), Moving: role.Moving, EqualAt: state.Equal, Error: state.Error, ErrorSince: state.Since}
	if m.Primary {
		m.Problems = state.Problems
	}
	for _, b := range buckets {
		onlyHere := isLocal(b) || (!m.Primary && originOf(b) == "")
		if onlyHere && len(m.Local) < listedMax {
			m.Local = append(m.Local, b.Name)
		}
	}
	return m, nil
}
