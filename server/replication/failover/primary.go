package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// Limits of one call "apply". Its rows change in one transaction, which also has the role and the state.
const (
	rowsMax       = (sysstate.IdentityKeysMax - 2) / 2
	applyBytesMax = 1 << 20 // unless it has only one item
	bucketsMax    = 2 * bucketConcurrency
)

// mirrorTask is the periodic work of a store that replicates as a whole.
type mirrorTask struct {
	*Service
	mark uint64    // of the configuration before the last round
	next time.Time // of the next round, if the configuration does not change before
	err  error     // of the last round, which holds until the next one
}

func (m *mirrorTask) step(ctx context.Context) error {
	mark, _ := m.cfg.Meta.ConfigMark()
	if mark == m.mark && time.Now().Before(m.next) {
		return m.err
	}
	m.mark = mark
	_, m.err = m.syncRound(ctx)
	m.next = time.Now().Add(contactInterval)
	return m.err
}

// roundResult is what a round has found out about the other store.
type roundResult struct {
	equal       bool     // both stores have the same settings and KMS keys
	keysMissing bool     // the KMS keys could not be sent
	problems    []string // why buckets or rows do not replicate
	rejected    []string // the problems that are the other store's responses to settings

	rowsRejected bool // some of them are about users or permissions
}

// delivered reports whether the other store has received everything that can be sent. With problems, the stores never
// become equal.
func (r roundResult) delivered() bool { return r.equal || (len(r.problems) > 0 && !r.keysMissing) }

// syncRound contacts the other store. On the primary, it also sends what differs. It records the result for the status.
func (s *Service) syncRound(ctx context.Context) (r roundResult, err error) {
	select {
	case s.roundLock <- struct{}{}: // two rounds would take each other's tickets
		defer func() { <-s.roundLock }()
	case <-ctx.Done():
		return roundResult{}, context.Cause(ctx)
	}
	role, _, err := s.role(ctx)
	if err != nil || role.Number == 0 {
		return roundResult{}, err
	}
	began := s.cfg.Now().UTC()
	if role.active() {
		sent := s.sendKeys(ctx, role) // first, because the contact releases the objects that wait for this store's settings
		var met contactResult
		met, err = s.contactAfterPush(ctx, role, push{})
		role, r.equal, r.keysMissing = cmp.Or(met.role, role), met.equal, !sent
	}
	if !role.active() {
		return roundResult{}, s.detachAllBuckets(ctx)
	}
	if err == nil && role.Primary == s.self() {
		keysMissing := r.keysMissing
		r, err = s.syncAsPrimary(ctx, role, r.equal)
		r.equal, r.keysMissing = r.equal && !keysMissing, keysMissing
	}
	if ctx.Err() != nil {
		return roundResult{}, cmp.Or(err, context.Cause(ctx))
	}
	return r, cmp.Or(err, s.recordRound(ctx, began, r.equal, r.problems, err))
}

// recordRound records the result of a round that began at a time.
func (s *Service) recordRound(ctx context.Context, began time.Time, equal bool, problems []string, failed error) error {
	return s.changeState(ctx, func(_ *roleRow, state *stateRow) error {
		if failed != nil {
			if state.Error == "" {
				state.Since = began
			}
			state.Error = printable(failed.Error())
			return nil
		}
		state.Error, state.Since, state.Problems = "", time.Time{}, problems
		if len(problems) > listedMax {
			state.Problems = append(problems[:listedMax:listedMax], fmt.Sprintf("further problems: %d", len(problems)-listedMax))
		}
		if equal {
			state.Equal = began
		}
		return nil
	})
}

func (s *Service) detachAllBuckets(ctx context.Context) error {
	buckets, err := s.buckets(ctx)
	if err != nil {
		return err
	}
	if err := s.unmarkLocal(ctx, buckets); err != nil {
		return err
	}
	return forEachParallel(slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return originOf(b) == "" }), func(_ int, b *metapb.SysBucket) error { return s.detachBucket(ctx, b) })
}

// syncAsPrimary is the primary's part of a round. equal is the result of its contact.
func (s *Service) syncAsPrimary(ctx context.Context, role *roleRow, equal bool) (roundResult, error) {
	if err := s.mayLead(ctx); err != nil {
		return roundResult{}, err
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return roundResult{}, err
	}
	var problems []string
	keys := s.keyProblems(ctx, role, buckets)
	buckets = slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool {
		if isLocal(b) {
			return true
		}
		if b.Versioning != metapb.Versioning_VERSIONING_ENABLED && !role.Versioning {
			problems = append(problems, withoutVersioning(b, role))
			return true
		}
		return b.State != metapb.BucketState_BUCKET_ACTIVE || originOf(b) != "" && b.Home.GetStore() != "" && withRule(b, role.Site) == nil
	})
	problems = append(problems, keys...)
	if equal && len(buckets) == 0 {
		return roundResult{equal: true, problems: problems}, nil
	}
	if err := forEachParallel(buckets, func(_ int, b *metapb.SysBucket) error { return unlessDeleted(s.enrollBucket(ctx, b)) }); err != nil {
		return roundResult{}, err
	}
	sent, rejected, err := s.push(ctx, role)
	if err != nil {
		return roundResult{}, err
	}
	met, err := s.contactAfterPush(ctx, role, sent)
	return roundResult{equal: met.equal, problems: slices.Concat(rejected, problems), rejected: rejected, rowsRejected: sent.rowsRejected}, err
}

func unlessDeleted(err error) error {
	if errs.Is(err, errs.NoSuchBucket) || errs.Is(err, errs.BucketBusy) {
		return nil
	}
	return err
}

// origin returns the origin that a bucket of the primary has or will get.
func (s *Service) origin(b *metapb.SysBucket) string {
	return cmp.Or(originOf(b), fmt.Sprintf("%s-%d-%d", s.self(), b.Id, b.CreatedMs))
}

// enrollBucket prepares a bucket of the primary. It gets its rule only after the secondary has confirmed that its
// bucket of this name is the same one.
func (s *Service) enrollBucket(ctx context.Context, b *metapb.SysBucket) (err error) {
	if b.Versioning != metapb.Versioning_VERSIONING_ENABLED {
		err = s.cfg.Objects.MirrorBucket(ctx, b, &metapb.SetBucketConfigOp{Versioning: metapb.Versioning_VERSIONING_ENABLED})
	}
	if err == nil && b.Home.GetStore() == "" { // the next number would be that of a move
		err = s.putHome(ctx, b, &metapb.BucketHome{Number: b.Home.GetNumber() + 2, Store: s.self()})
	}
	if err == nil && originOf(b) == "" {
		err = s.markMirrored(ctx, b, s.origin(b))
	}
	return err
}

// listPeerItems returns the items of the other store by their keys, and a ticket.
func (s *Service) listPeerItems(ctx context.Context, at string, plan bool) (all map[string]*sitepb.ItemDigest, ticket uint64, err error) {
	all = map[string]*sitepb.ItemDigest{}
	for in, more := (&sitepb.ItemsRequest{Store: s.self(), Plan: plan}), true; more; {
		out := &sitepb.ItemsResponse{}
		if err := s.call(ctx, at, sitepb.CallItems, in, out); err != nil {
			return nil, 0, err
		}
		for _, item := range out.Items {
			if item.Key <= in.After || len(all) >= itemsMax {
				return nil, 0, fmt.Errorf("site %s lists its users and buckets out of order, or more than %d", at, itemsMax)
			}
			all[item.Key], in.After = item, item.Key
		}
		ticket, more = cmp.Or(ticket, out.Ticket), out.More && len(out.Items) > 0
	}
	return all, ticket, nil
}

// push makes the secondary's items equal to this store's, and returns why it has rejected some.
func (s *Service) push(ctx context.Context, role *roleRow) (sent push, problems []string, err error) {
	theirs, ticket, err := s.listPeerItems(ctx, role.Site, false)
	if err != nil {
		return sent, nil, err
	}
	snap, err := s.snapshot(ctx)
	if err != nil {
		return sent, nil, err
	}
	rejected := map[string]bool{}
	for items := differences(snap, theirs); len(items) > 0; {
		results, err := s.sendItems(ctx, role.Site, ticket, items[:batchSize(items)])
		if err != nil {
			return sent, nil, err
		}
		for i, p := range results {
			if p != "" {
				rejected[items[i].Key], problems = true, append(problems, printable(p))
				sent.rowsRejected = sent.rowsRejected || !isBucket(items[i])
			}
		}
		items = items[len(results):]
	}
	if err := s.recordShared(ctx, snap.slots()); err != nil {
		return sent, nil, err
	}
	var confirmed []*metapb.SysBucket
	for key, b := range snap.buckets {
		if snap.items[key] != nil && !rejected[key] {
			confirmed = append(confirmed, b)
		}
	}
	return push{ticket, snap.config, sent.rowsRejected}, problems, forEachParallel(confirmed, func(_ int, b *metapb.SysBucket) error {
		if withRule(b, role.Site) == nil {
			return nil
		}
		now, err := s.bucket(ctx, b.Name) // its other rules may have changed meanwhile
		if err == nil && now.Id == b.Id {
			err = s.addRule(ctx, now, role.Site)
		}
		return unlessDeleted(err)
	})
}

// differences returns the changes that turn theirs into the snapshot. If they need several calls, credentials are
// removed first, and added or changed after the permissions.
func differences(snap *snapshot, theirs map[string]*sitepb.ItemDigest) (items []*sitepb.Item) {
	for key := range theirs {
		if snap.items[key] == nil {
			items = append(items, &sitepb.Item{Key: key})
		}
	}
	for key, value := range snap.items {
		if string(theirs[key].GetHash()) != string(digest(value)) {
			items = append(items, &sitepb.Item{Key: key, Value: value, Home: snap.buckets[key].GetHome()})
		}
	}
	rank := func(item *sitepb.Item) int {
		switch removed := item.Value == nil; {
		case isBucket(item):
			return 4
		case iam.IsCredentialRow(item.Key) && removed:
			return 0
		case iam.IsCredentialRow(item.Key):
			return 3
		case removed:
			return 2
		}
		return 1
	}
	slices.SortFunc(items, func(a, b *sitepb.Item) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Key, b.Key))
	})
	return items
}

func isBucket(item *sitepb.Item) bool { return strings.HasPrefix(item.Key, bucketPrefix) }

// batchSize returns how many of the first items fit into one call. It has either rows or buckets.
func batchSize(items []*sitepb.Item) int {
	most, size := rowsMax, 0
	if isBucket(items[0]) {
		most = bucketsMax
	}
	for n, item := range items {
		if size += proto.Size(item); n > 0 && (n == most || size > applyBytesMax || isBucket(item) != isBucket(items[0])) {
			return n
		}
	}
	return len(items)
}
