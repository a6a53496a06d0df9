package failover

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	offersMax     = 200 // of one call
	nonMembersMax = 10000
	nonMemberTTL  = time.Minute
)

// peerResponse is what a peer has said about a bucket.
type peerResponse struct {
	*sitepb.HomeState // nil if err is set
	peer
	err error
	// outside means that the store at the site's endpoint does not share the home, even if it is not the registered one.
	outside bool
}

// exchangeHomes offers the homes of buckets to their peers, and adopts higher ones. It returns the answers for each
// bucket. They describe the peers' queues to the store to. If only is not "", it is the only site that is asked.
func (s *Service) exchangeHomes(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket, to, only string) [][]*peerResponse {
	type offer struct {
		*peerResponse
		b *metapb.SysBucket
	}
	responses, offers := make([][]*peerResponse, len(buckets)), map[string][]offer{}
	for i, b := range buckets {
		for _, p := range d.peers(b) {
			if only == "" || p.site == only {
				a := &peerResponse{peer: p}
				responses[i], offers[p.site] = append(responses[i], a), append(offers[p.site], offer{a, b})
			}
		}
	}
	var calls sync.WaitGroup
	for at, all := range offers {
		calls.Go(func() {
			var err error // after the first one, the site is not asked again
			for some := range slices.Chunk(all, offersMax) {
				in, out := &sitepb.HomesRequest{Store: s.self(), To: to}, &sitepb.HomesResponse{}
				for _, o := range some {
					in.Buckets = append(in.Buckets, &sitepb.HomeOffer{Bucket: o.bucket, From: o.b.Name, Home: o.b.Home})
				}
				var reply *sitepb.Fence
				if err == nil {
					reply, err = s.callWithFence(ctx, at, sitepb.CallHomes, in, out)
				}
				if err == nil && len(out.Buckets) == len(some) {
					for i, o := range some {
						o.outside = !out.Buckets[i].GetMember()
					}
				}
				if err == nil && (out.Store != d.store(at) || len(out.Buckets) != len(some)) {
					err = wrongStoreError(at)
				}
				var life string
				if err == nil {
					_, life, err = s.exchangeFences(ctx, fenceExchange{})
				}
				_ = forEachParallel(some, func(i int, o offer) error { // errors are those of the answers
					if o.err = err; err == nil && sysstate.CompareHomes(out.Buckets[i].Home, o.b.Home) > 0 {
						_, o.err = s.adoptHome(ctx, d, o.b.Name, out.Buckets[i].Home)
					}
					if o.err == nil && reply.GetYields() && out.Buckets[i].GetHome().GetStore() == o.store && sysstate.CompareHomes(out.Buckets[i].Home, o.b.Home) >= 0 {
						s.cfg.Logger.Warn("taking over as the home from a site that has gone back in time", "bucket", o.b.Name, "site", at)
						o.err = s.forceHomes(ctx, d, []*metapb.SysBucket{o.b})
					}
					if o.err == nil && to == s.self() {
						o.err = s.dropStaleQueueState(ctx, o.b, out.Buckets[i], life)
					}
					if o.err == nil {
						o.HomeState = out.Buckets[i]
					}
					return nil
				})
			}
		})
	}
	calls.Wait()
	return responses
}

// dropStaleQueueState removes what a peer claims about its queues to a bucket if it has not noticed yet that the bucket
// may have lost versions. life is that of this store.
func (s *Service) dropStaleQueueState(ctx context.Context, b *metapb.SysBucket, theirs *sitepb.HomeState, life string) error {
	if len(theirs.Marks) == 0 {
		return nil
	}
	state, err := s.cfg.Objects.ReplicaState(ctx, objects.Internal(b.Owner), b.Name, []*sitepb.Need{{}})
	if err == nil && !slices.Equal(theirs.Marks, []string{markInLife(state.Mark, life)}) {
		theirs.Drained, theirs.CompleteMs = false, 0
	}
	return err
}

func (s *Service) serveHomes(ctx context.Context, acct objects.Account, in *sitepb.HomesRequest) (*sitepb.HomesResponse, error) {
	if len(in.Buckets) > offersMax {
		return nil, malformedError()
	}
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	acct.Request.Seen = nil // the goroutines must not share it
	buckets := make([]*metapb.SysBucket, len(in.Buckets))
	if err := forEachParallel(in.Buckets, func(i int, o *sitepb.HomeOffer) (err error) {
		buckets[i], err = s.acceptHome(ctx, d, acct, in.Store, o)
		if errs.Is(err, errs.NoSuchBucket) || errs.Is(err, errs.AccessDenied) {
			return nil
		}
		return err
	}); err != nil {
		return nil, err
	}
	queues, err := s.queues(ctx, slices.DeleteFunc(slices.Clone(buckets), func(b *metapb.SysBucket) bool { return b == nil }))
	if err != nil {
		return nil, err
	}
	st, err := s.freshAuthority(ctx)
	if err != nil {
		return nil, err
	}
	out := &sitepb.HomesResponse{Store: s.self()}
	for _, b := range buckets {
		state := &sitepb.HomeState{}
		if out.Buckets = append(out.Buckets, state); b == nil {
			continue
		}
		q := queues.to(d, b, in.To)
		state.Member, state.Home, state.Drained = true, b.Home, st.whyClosed() == "" && (q == nil || q.Drained())
		if q == nil || q.Paused {
			continue
		}
		if state.Marks = q.Marks; !q.CompleteUntil.IsZero() {
			state.CompleteMs = q.CompleteUntil.UnixMilli()
		}
	}
	return out, nil
}

// acceptHome adopts an offered home if it is higher, and returns the bucket. It returns nil if the buckets share no
// home. A caller that may replicate to every key can already replace any object, so it needs no further permission.
func (s *Service) acceptHome(ctx context.Context, d siteDirectory, acct objects.Account, store string, o *sitepb.HomeOffer) (*metapb.SysBucket, error) {
	acct, err := s.CallerAccount(ctx, acct, o.Bucket)
	if err != nil {
		return nil, err
	}
	if _, err := s.cfg.Objects.ReplicaState(ctx, acct, o.Bucket, []*sitepb.Need{{}}); err != nil {
		return nil, err
	}
	b, err := s.bucket(ctx, o.Bucket)
	if err != nil || !slices.ContainsFunc(d.peers(b), func(p peer) bool { return p.store == store && p.bucket == o.From }) {
		return nil, err
	}
	return s.adoptHome(ctx, d, b.Name, o.Home)
}

// queueSet contains the state of replication by bucket and destination.
type queueSet map[[2]string]*status.Replication

func (s *Service) queues(ctx context.Context, buckets []*metapb.SysBucket) (queueSet, error) {
	if len(buckets) == 0 {
		return nil, nil
	}
	name := ""
	if len(buckets) == 1 {
		name = buckets[0].Name
	}
	all, err := s.cfg.Queues(ctx, name)
	set := queueSet{}
	for i, q := range all {
		set[[2]string{q.Bucket, peer{site: q.Site, bucket: q.RemoteBucket}.destination()}] = &all[i]
	}
	return set, err
}

// to returns the state of a bucket's replication to a store, or nil if it has no rule for it. Of several destinations
// there, it returns one that is not drained.
func (set queueSet) to(d siteDirectory, b *metapb.SysBucket, store string) (q *status.Replication) {
	for _, p := range d.peers(b) {
		if p.store == store && (q == nil || q.Drained()) {
			q = cmp.Or(set[[2]string{b.Name, p.destination()}], &status.Replication{Walking: true}) // the rule is new
		}
	}
	return q
}

// Reconcile exchanges a bucket's home with a site whose bucket has another one. If the two do not share their home, it
// does not ask again for a minute.
func (s *Service) Reconcile(ctx context.Context, bucket, at string) {
	key := at + "/" + bucket
	s.mu.Lock()
	lastContact := s.nonMembers[key]
	s.mu.Unlock()
	if time.Since(lastContact) < nonMemberTTL {
		return
	}
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return // the next contact tries again
	}
	b, err := s.ensureHomeApplied(ctx, d, bucket)
	if err != nil {
		return
	}
	if !slices.ContainsFunc(s.exchangeHomes(ctx, d, []*metapb.SysBucket{b}, s.self(), at)[0], func(a *peerResponse) bool { return a.err != nil || a.Member }) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.nonMembers == nil || len(s.nonMembers) >= nonMembersMax {
			s.nonMembers = map[string]time.Time{}
		}
		s.nonMembers[key] = time.Now()
	}
}

// heartbeat exchanges all homes, and records until when the writes of each home have arrived. A forced failover
// reports that time, because it cannot ask the home any longer.
func (s *Service) heartbeat(ctx context.Context) error {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil || len(d) == 0 {
		return err
	}
	gone, err := s.homeKeys(ctx) // before the buckets, so that the row of a new bucket is not among them
	if err != nil {
		return err
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return err
	}
	buckets = slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool {
		delete(gone, homeKey(b.Id))
		return b.Home.GetStore() == ""
	})
	news := map[string]func(*homeRow){} // nil: remove the row
	for key := range gone {
		news[key] = nil
	}
	for i, responses := range s.exchangeHomes(ctx, d, buckets, s.self(), "") {
		for _, a := range responses {
			err = cmp.Or(err, a.err)
		}
		news[homeKey(buckets[i].Id)] = func(row *homeRow) { row.learn(responses) }
	}
	return errors.Join(err, s.recordHomeTimes(ctx, news))
}

// learn updates the row with the responses of all peers of its bucket.
func (row *homeRow) learn(responses []*peerResponse) {
	var outside []string
	for _, a := range responses {
		if a.store == a.GetHome().GetStore() && a.CompleteMs != 0 {
			row.From, row.Until = a.store, time.UnixMilli(a.CompleteMs).UTC()
		}
		if a.err == nil && !a.Member || a.err != nil && slices.Contains(row.Outside, a.destination()) {
			outside = append(outside, a.destination())
		}
	}
	row.Outside = outside
}

func (s *Service) homeKeys(ctx context.Context) (keys map[string]bool, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		keys = map[string]bool{}
		for after, more := "", true; more && err == nil; {
			var page []sysstate.Identity
			page, more, err = r.IdentityPage(homesPrefix, after, 1000)
			for _, row := range page {
				keys[row.Key], after = true, row.Key
			}
		}
		return err
	})
	return keys, err
}

// recordHomeTimes changes rows, or removes those without a function.
func (s *Service) recordHomeTimes(ctx context.Context, news map[string]func(*homeRow)) error {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(news)), sysstate.IdentityKeysMax) {
		if err := rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error {
			err := t.Load(keys...)
			for _, key := range keys {
				var row *homeRow
				if err == nil && news[key] == nil {
					err = t.Remove(key)
				} else if err == nil {
					if row, err = rows.GetOrNew[homeRow](t, key); err == nil {
						before := *row
						news[key](row)
						if !reflect.DeepEqual(before, *row) {
							err = t.Put(key, row)
						}
					}
				}
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}
