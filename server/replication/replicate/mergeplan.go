package replicate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/server/status"
)

// mergedKeysShown is the number of keys that a plan lists for each of its counts.
const mergedKeysShown = 1000

// PlanMerge adds to a plan what replication of everything in both directions does to the keys that a bucket and a cairn
// destination both have. call replaces the call "compare".
func (s *Service) PlanMerge(ctx context.Context, plan *status.MergePlan, bucket, destination string, call CompareCall) error {
	return s.planMerge(ctx, &mergePlanner{plan: plan, both: true}, bucket, destination, call)
}

// planMerge runs a planner. call may be nil.
func (s *Service) planMerge(ctx context.Context, m *mergePlanner, bucket, destination string, call CompareCall) error {
	plan := m.plan
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	to, err := s.open(ctx, b, destination)
	if err != nil {
		return err
	}
	there, ok := to.(peer)
	if !ok {
		return fmt.Errorf("the site of %s is not of the kind cairn", destination)
	}
	if call == nil {
		call = there.compare
	}
	probe := &sitepb.CompareRequest{Hash: replication.PageHash(nil), Detail: sitepb.Detail_DETAIL_FULL}
	first, err := call(ctx, probe)
	refused := (*site.Error)(nil)
	switch {
	case errors.As(err, &refused) && refused.Code == "AccessDenied":
		plan.Unknown = append(plan.Unknown, fmt.Sprintf("The keys of %s cannot be listed. "+
			"Of a key that both sites have, the later version becomes current. The reason: %s.", destination, errorText(err)))
		return nil
	case err != nil || first.Equal: // it is empty
		return err
	}
	m.sides[0].bucket = bucket
	m.sides[1].site, m.sides[1].bucket = replication.Split(destination)
	return m.run(ctx, s.source(b, destination), call)
}

// planCopies adds to a plan what rules would do to the objects at a site of kind s3.
func (s *Service) planCopies(ctx context.Context, plan *status.MergePlan, bucket, destination string, rules *metapb.ReplicationConfig) error {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	to, err := s.open(ctx, b, destination)
	if err != nil {
		return err
	}
	return s.planCopiesAt(ctx, plan, b, destination, rules, to)
}

// planCopiesAt is planCopies for a site that need not be registered.
func (s *Service) planCopiesAt(ctx context.Context, plan *status.MergePlan, b *metapb.SysBucket, destination string, rules *metapb.ReplicationConfig, to Destination) error {
	planner, ok := to.(Planner)
	if !ok {
		return fmt.Errorf("the objects of %s cannot be listed", destination)
	}
	src := s.source(b, destination)
	src.planned, plan.Overwrites = rules, true
	at, remote := replication.Split(destination)
	return planner.Plan(ctx, src, func(key, effect string) {
		addEffect(plan, status.MergedKey{Bucket: remote, Key: key, Site: at, Effect: effect})
	})
}

// mergePlanner follows the versions of two buckets, one key after another.
type mergePlanner struct {
	plan  *status.MergePlan
	both  bool
	rules *metapb.ReplicationConfig // of this store, unless both is set
	key   []byte
	sides [2]mergeSide // this store, and the other one
}

// mergeSide is what a site has of a key, and what it will get.
type mergeSide struct {
	site, bucket    string
	current         *sitepb.Digest
	newest          *sitepb.Digest // of the versions that it gets
	lock, acl, tags bool           // it gets a later change of these for a version that it has
}

func (m *mergePlanner) run(ctx context.Context, src *Source, call CompareCall) error {
	for after, more := (*metapb.VersionPos)(nil), true; more; {
		rows, further, err := src.Rows(ctx, after, nil, pageRows)
		if err != nil {
			return err
		}
		in := &sitepb.CompareRequest{After: after, Through: &metapb.VersionPos{Key: after.GetKey()}, Detail: sitepb.Detail_DETAIL_FULL}
		if more = further; len(rows) > 0 {
			if in.Through = posOf(rows[len(rows)-1]); !more {
				in.Through.Seq = 0 // the end of the last key
			}
		} else if after == nil {
			return nil
		}
		after = in.Through
		pairs := &digestMatcher{}
		if pairs.mine, err = src.objects.Digests(ctx, src.Bucket, src.Name, rows, in.Detail); err != nil {
			return err
		}
		pairs.pair = func(i int, theirs *sitepb.Digest) bool {
			if i < 0 {
				m.add(nil, theirs, false)
			} else {
				omitted := replication.IsExpiry(rows[i].Row) || replication.OmitsKMS(m.rules, src.Destination, rows[i].Key, rows[i].Row)
				m.add(pairs.mine[i], theirs, m.both || !omitted)
			}
			return true
		}
		in.Hash = replication.PageHash(pairs.mine)
		equal, err := pairs.run(ctx, call, in)
		if err != nil {
			return err
		}
		for i := 0; equal && i < len(rows); i++ { // its first and last keys may continue on other pages
			pairs.pair(i, pairs.mine[i])
		}
	}
	m.endKey()
	return nil
}

// add takes the next position, at which one of the sites may have nothing. sent means that a rule selects mine.
func (m *mergePlanner) add(mine, theirs *sitepb.Digest, sent bool) {
	if key := cmp.Or(mine, theirs).Key; !bytes.Equal(key, m.key) {
		m.endKey()
		m.key = key
	}
	m.sides[0].add(mine, theirs, m.both)
	m.sides[1].add(theirs, mine, sent)
	if mine == nil || theirs == nil || mine.Removed || theirs.Removed || mine.Nonce != theirs.Nonce || bytes.Equal(mine.Changes, theirs.Changes) {
		return
	}
	if m.both {
		m.sides[0].update(mine, theirs)
	}
	if sent {
		m.sides[1].update(theirs, mine)
	}
}

// update notes which properties of a version the other site has changed later.
func (s *mergeSide) update(own, other *sitepb.Digest) {
	// Equal hashes of ACLs prove nothing: a bucket that ignores ACLs has none, and a merge may change that setting.
	s.acl = s.acl || other.AclAt > own.AclAt
	if !bytes.Equal(own.Properties, other.Properties) {
		s.lock = s.lock || other.HoldAt > own.HoldAt
		s.tags = s.tags || other.TagsAt > own.TagsAt
	}
	s.lock = s.lock || other.RetentionAt > own.RetentionAt // the hash does not cover a default retention
}

func (s *mergeSide) add(own, other *sitepb.Digest, gets bool) {
	if own != nil && !own.Removed {
		s.current = cmp.Or(s.current, own)
	}
	switch {
	case !gets || other == nil || other.Removed:
	case own != nil && own.Nonce == other.Nonce && (own.Removed || bytes.Equal(own.Content, other.Content)): // the same version
	default:
		s.newest = cmp.Or(s.newest, other)
	}
}

// isNewer reports whether a version is above another one after the merge.
func isNewer(a, b *sitepb.Digest) bool {
	return rangestate.Rank(a.Seq, a.ModifiedMs) > rangestate.Rank(b.Seq, b.ModifiedMs)
}

// endKey adds the effects on the present key to the plan.
func (m *mergePlanner) endKey() {
	for i := range m.sides {
		s := &m.sides[i]
		if s.current != nil {
			m.classifyKey(s)
		}
		if s.lock {
			m.recordEffect(s, status.MergeLock)
		}
		if s.acl {
			m.recordEffect(s, status.MergeACL)
		}
		if s.tags {
			m.recordEffect(s, status.MergeTags)
		}
		*s = mergeSide{site: s.site, bucket: s.bucket}
	}
}

func (m *mergePlanner) classifyKey(s *mergeSide) {
	same := func(a, b *sitepb.Digest) bool {
		return a.Etag == b.Etag && a.DeleteMarker == b.DeleteMarker
	}
	next := s.current
	if s.newest != nil && isNewer(s.newest, next) {
		next = s.newest
	}
	switch {
	case next == s.current || next.DeleteMarker && s.current.DeleteMarker:
	case same(next, s.current):
		m.recordEffect(s, status.MergeSame)
	case next.DeleteMarker:
		m.recordEffect(s, status.MergeHidden)
	case s.current.DeleteMarker:
		m.recordEffect(s, status.MergeReturns)
	default:
		m.recordEffect(s, status.MergeReplaced)
	}
}

func (m *mergePlanner) recordEffect(s *mergeSide, effect string) {
	addEffect(m.plan, status.MergedKey{Bucket: s.bucket, Key: string(m.key), Site: s.site, Effect: effect})
}

func addEffect(plan *status.MergePlan, k status.MergedKey) {
	count, at := &plan.Changed, len(plan.Keys)
	switch k.Effect {
	case status.MergeSame:
		plan.Same++
		return
	case status.MergeLost: // these come first
		count, at = &plan.Lost, int(plan.Lost)
	case status.MergeLock, status.MergeACL, status.MergeTags:
		count = &plan.Updated
	}
	if *count++; *count <= mergedKeysShown {
		plan.Keys = slices.Insert(plan.Keys, at, k)
	}
}
