package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
)

// cleanUpTimeout limits the steps that follow when the time of a command is over.
const cleanUpTimeout = 30 * time.Second

// move moves the homes of buckets from this store to the store to, without losing a write. For buckets without a home,
// to is this store. If the sites are not equal before ctx ends, the homes stay here and open again.
func (c *command) move(ctx context.Context, buckets []*metapb.SysBucket, to string) error {
	s, d := c.Service, c.sites
	if err := c.prove(ctx, buckets); err != nil { // those that were created during the comparison
		return err
	}
	closed := make([]*metapb.SysBucket, len(buckets))
	err := forEachParallel(buckets, func(i int, b *metapb.SysBucket) (err error) {
		closed[i], err = s.beginMove(ctx, d, b.Name)
		return err
	})
	if err == nil {
		err = await(ctx, func() error { return c.checkDrained(ctx, closed, to) })
	}
	if err == nil {
		err = await(ctx, func() error { return c.confirmProofs(ctx, closed) })
	}
	if err == nil && c.frozen != 0 {
		err = c.changeMover(ctx, func(r *moverRow) { r.Proved = c.frozen })
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		if failed := s.cancelMoves(ctx, d, buckets); failed != nil {
			return fmt.Errorf("%w; the move could not be cancelled (%w): repeat the command, or add --cancel", err, failed)
		}
		return refuse("the move was cancelled: %v", err)
	}
	return forEachParallel(closed, func(_ int, b *metapb.SysBucket) error { return s.completeMove(context.WithoutCancel(ctx), d, b, to) })
}

// beginMove begins a move, unless one has begun. When it returns, the queues have every write that this site
// acknowledges.
func (s *Service) beginMove(ctx context.Context, d siteDirectory, name string) (*metapb.SysBucket, error) {
	b, err := s.ensureHomeApplied(ctx, d, name)
	if err == nil && !b.Home.GetClosed() {
		if err = s.putHome(ctx, b, &metapb.BucketHome{Number: b.Home.GetNumber() + 1, Store: s.self(), Closed: true}); err == nil {
			b, err = s.ensureHomeApplied(ctx, d, name)
		}
	}
	if err == nil && !s.isMoving(b) {
		err = homeChangedError(name)
	}
	return b, err
}

func homeChangedError(bucket string) error {
	return refuse("another command has changed the home of bucket %s: see 'cairn replication home %s'", bucket, bucket)
}

// checkDrained returns nil if all sites have closed the buckets, and the store to has all their writes.
func (c *command) checkDrained(ctx context.Context, closed []*metapb.SysBucket, to string) error {
	s, d := c.Service, c.sites
	queues, err := s.queues(ctx, closed)
	if err != nil {
		return err
	}
	for _, b := range closed {
		q := queues.to(d, b, to)
		switch {
		case to == s.self():
		case q == nil || q.Paused:
			return refuse("bucket %s no longer has an enabled rule to site %s", b.Name, d.displayName(to))
		case b.Import != nil:
			return importing(b)
		case q.Pending > 0 || q.Walking || q.Failed > 0 && !c.AllowDifferences:
			return notReplicatedError(b, d.displayName(to))
		}
	}
	for i, responses := range s.exchangeHomes(ctx, d, closed, to, "") {
		b := closed[i]
		for _, a := range responses {
			switch {
			case a.err != nil:
				return a.err
			case !a.Member:
			case sysstate.CompareHomes(a.Home, b.Home) != 0:
				return homeChangedError(b.Name)
			case !a.Drained:
				return fmt.Errorf("site %s has not sent all its changes of bucket %s: see 'cairn replication status' there, or allow more time with --timeout", a.site, a.bucket)
			}
		}
		if to != s.self() && !slices.ContainsFunc(responses, func(a *peerResponse) bool { return a.store == to && a.Member }) {
			return notMemberError(b.Name, d.displayName(to))
		}
	}
	return nil
}

func notReplicatedError(b *metapb.SysBucket, at string) error {
	return fmt.Errorf("not all changes of bucket %s have arrived at site %s: see 'cairn replication status %[1]s', or allow more time with --timeout", b.Name, at)
}

func notMemberError(bucket, at string) error {
	return refuse("bucket %s cannot share a home with site %s: add a replication rule back to this bucket there, and allow s3:ReplicateObject on all keys", bucket, at)
}

// completeMove ends the move that has closed b, with a home at the store to.
func (s *Service) completeMove(ctx context.Context, d siteDirectory, b *metapb.SysBucket, to string) error {
	now, err := s.raiseHome(ctx, d, b, b.Home.Number+1, to, false)
	if err == nil && now.Home.GetStore() != to {
		err = homeChangedError(b.Name)
	}
	return err
}

// cancelMoves cancels the moves that have begun and have no successor yet.
func (s *Service) cancelMoves(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket) error {
	return forEachParallel(buckets, func(_ int, b *metapb.SysBucket) error {
		b, err := s.ensureHomeApplied(ctx, d, b.Name)
		if err == nil && s.isMoving(b) {
			_, err = s.raiseHome(ctx, d, b, b.Home.Number+1, s.self(), false)
		}
		return err
	})
}

// forceHomes makes this store the home of buckets, whatever other sites do.
func (s *Service) forceHomes(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket) error {
	return forEachParallel(buckets, func(_ int, b *metapb.SysBucket) error {
		b, err := s.ensureHomeApplied(ctx, d, b.Name)
		if err == nil && (b.Home.GetStore() != s.self() || s.isMoving(b)) {
			_, err = s.raiseHome(ctx, d, b, b.Home.GetNumber()+forcedStep, s.self(), true)
		}
		return err
	})
}

// announce sends the present homes of buckets to the site only, or to all sites for "". It returns the first error.
func (s *Service) announce(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket, only string) error {
	now := make([]*metapb.SysBucket, len(buckets))
	if err := forEachParallel(buckets, func(i int, b *metapb.SysBucket) (err error) {
		now[i], err = s.ensureHomeApplied(ctx, d, b.Name)
		return err
	}); err != nil {
		return err
	}
	for _, responses := range s.exchangeHomes(ctx, d, now, s.self(), only) {
		for _, a := range responses {
			if a.err != nil {
				return a.err
			}
			if only != "" && !a.Member {
				return errors.New("site " + only + " no longer has a replication rule back to this store")
			}
		}
	}
	return nil
}

// handOver returns when a site has opened the buckets whose home it has become.
func (s *Service) handOver(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket, at string) error {
	if err := await(ctx, func() error { return s.announce(ctx, d, buckets, at) }); err != nil {
		return refuse("site %s has all writes and is the home now, but has not confirmed that (%v). It opens at the next contact: repeat the command to check, or run it there with --force", at, err)
	}
	return nil
}
