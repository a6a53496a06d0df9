package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	// catchUpTime is how long a move waits for the queues before it stops writes anyway.
	catchUpTime = 10 * time.Second
	// closedRechecksMax limits the versions that are compared while writes are stopped.
	closedRechecksMax = 1000
	openRechecks      = 3
)

// proof is the comparison of a bucket with the site that is to become its home. It is made while the bucket accepts
// writes, so that a move stops them only for the last changes: see replicate.Proof.
type proof struct {
	*replicate.Proof
	bucket  *metapb.SysBucket // before the comparison
	to      peer
	omitted uint64 // see status.Replication
}

func importing(b *metapb.SysBucket) error {
	return refuse("bucket %s is being imported, and the import cannot move to another site: finish or cancel it first, see 'cairn import status'", b.Name)
}

func (c *command) differs(p *proof) error {
	if !mirrored(p.bucket) {
		return refuse("bucket %s differs at site %s (%s). 'cairn replication verify %[1]s' shows what to do, except for objects outside the rules and the site's own default retention and owners. To move anyway, add --allow-differences", p.bucket.Name, c.Site, p.Proof)
	}
	return refuse("bucket %s differs at site %s (%s): 'cairn replication verify %[1]s' shows what to do. To move anyway, add --allow-differences", p.bucket.Name, c.Site, p.Proof)
}

// addProofStep adds the comparison to the plan, with warnings of what it will find and of third sites.
func (c *command) addProofStep(ctx context.Context, buckets []*metapb.SysBucket) {
	var keys []status.ReplicationGap
	if role, _, err := c.role(ctx); err == nil { // otherwise, a later step fails
		keys = c.persistentKeyGaps(ctx, role, buckets)
	}
	for _, g := range keys {
		c.warn("The %s.", g.Text)
	}
	third := c.thirdSites(buckets)
	for _, t := range third {
		c.warn("Destination %s gets the writes at site %s only while this store runs, unless bucket %s has a rule for it there.",
			t.destination, c.Site, t.bucket)
	}
	if c.AllowDifferences {
		c.warn("The sites are not compared. Clients of site %s may miss versions, and see deleted ones.", c.Site)
		return
	}
	c.addStep("Compare all versions with site %s while writes continue, and end here if any differ.", c.Site)
	c.first = func(ctx context.Context) error {
		if len(keys) > 0 {
			return refuse("nothing was changed, because the %s. To move anyway, add --allow-differences", keys[0].Text)
		}
		c.compareThird(ctx, third)
		if err := c.prove(ctx, buckets); err != nil {
			return refuse("nothing was changed: %s", errs.Message(err))
		}
		return nil
	}
}

// thirdSite is a destination of a bucket that is not at the site of a move.
type thirdSite struct{ bucket, destination string }

func (c *command) thirdSites(buckets []*metapb.SysBucket) (all []thirdSite) {
	for _, b := range buckets {
		for _, destination := range replication.Destinations(b.Replication) {
			if at, _ := replication.Split(destination); at != c.Site && len(replication.RulesTo(b.Replication, destination)) > 0 {
				all = append(all, thirdSite{b.Name, destination})
			}
		}
	}
	return all
}

// compareThird adds the third cairn sites to the result that lack something. They are no reason to keep a home here.
func (c *command) compareThird(ctx context.Context, third []thirdSite) {
	lacking := make([]string, len(third))
	_ = forEachParallel(third, func(i int, t thirdSite) error { // errors are results
		if at, _ := replication.Split(t.destination); c.sites.store(at) != "" {
			if report, err := c.cfg.Replication().Compare(ctx, t.bucket, t.destination, nil); err != nil || report.Lacking > 0 && !report.Behind {
				lacking[i] = t.destination
			}
		}
		return nil
	})
	if lacking = slices.DeleteFunc(lacking, func(name string) bool { return name == "" }); len(lacking) > 0 {
		c.plan.Result += fmt.Sprintf(". These destinations lack versions or cannot be compared, see 'cairn replication verify': %s", joinNames(lacking))
	}
}

// prove compares the buckets that have no proof yet. When it returns nil, the few differences that are left may be
// changes on their way.
func (c *command) prove(ctx context.Context, buckets []*metapb.SysBucket) error {
	if c.Action != status.FailoverMove || c.AllowDifferences {
		return nil
	}
	buckets = slices.DeleteFunc(slices.Clone(buckets), func(b *metapb.SysBucket) bool { return c.proofs[b.Id] != nil })
	if len(buckets) == 0 {
		return nil
	}
	queues, err := c.awaitScans(ctx, buckets)
	if err != nil {
		return err
	}
	var proofs []*proof
	for _, b := range buckets {
		for _, p := range c.sites.peers(b) {
			if q := queues[[2]string{b.Name, p.destination()}]; p.store == c.sites.store(c.Site) && q != nil && !q.Paused {
				proofs = append(proofs, &proof{bucket: b, to: p, omitted: q.Omitted})
			}
		}
	}
	if proofs, err = c.memberProofs(ctx, proofs); err != nil {
		return err
	}
	if err := forEachParallel(proofs, func(_ int, p *proof) (err error) {
		if p.Proof, err = c.cfg.Replication().Prove(ctx, p.bucket.Name, p.to.destination()); err != nil {
			return refuse("cannot compare bucket %s with site %s: %s", p.bucket.Name, c.Site, printable(site.Explain(err)))
		}
		if gaps := p.Gaps(); len(gaps) > 0 {
			return refuse("%s. To move anyway, add --allow-differences", gaps[0])
		}
		return nil
	}); err != nil {
		return err
	}
	if c.proofs == nil {
		c.proofs = map[uint64]*proof{}
	}
	for _, p := range proofs {
		c.proofs[p.bucket.Id] = p
	}
	return c.recheckDifferences(ctx, proofs)
}

// memberProofs returns one proof for each bucket: that with the destination that shares its home. A bucket may have
// other destinations at the same site.
func (c *command) memberProofs(ctx context.Context, proofs []*proof) (members []*proof, err error) {
	for len(proofs) > 0 {
		n := 1
		for n < len(proofs) && proofs[n].bucket == proofs[0].bucket {
			n++
		}
		pick := 0
		if n > 1 {
			responses := c.exchangeHomes(ctx, c.sites, []*metapb.SysBucket{proofs[0].bucket}, c.self(), c.Site)[0]
			if pick = slices.IndexFunc(proofs[:n], func(p *proof) bool {
				return slices.ContainsFunc(responses, func(a *peerResponse) bool { return a.peer == p.to && a.GetMember() })
			}); pick < 0 {
				return nil, notMemberError(proofs[0].bucket.Name, c.Site)
			}
		}
		members, proofs = append(members, proofs[pick]), proofs[n:]
	}
	return members, nil
}

// awaitScans returns the queues of buckets when none has a walk or failed changes. A comparison would only find the
// same.
func (c *command) awaitScans(ctx context.Context, buckets []*metapb.SysBucket) (queues queueSet, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	err = await(ctx, func() (err error) {
		if queues, err = c.queues(ctx, buckets); err != nil {
			return err
		}
		for _, b := range buckets {
			switch q := queues.to(c.sites, b, c.sites.store(c.Site)); {
			case q == nil:
			case q.Failed > 0:
				return fmt.Errorf("changes of bucket %s have failed to reach site %s: see 'cairn replication status %[1]s'. To move without them, add --allow-differences", b.Name, c.Site)
			case q.Walking:
				return fmt.Errorf("bucket %s is still being scanned for versions that site %s lacks: run 'cairn replication status %[1]s --wait', or allow more time with --timeout", b.Name, c.Site)
			}
		}
		return nil
	})
	return queues, err
}

// recheckDifferences compares the differences again until few enough are left, and returns an error if one is not a
// change on its way.
func (c *command) recheckDifferences(ctx context.Context, proofs []*proof) error {
	for round := 0; ; round++ {
		proofs = slices.DeleteFunc(proofs, func(p *proof) bool { return p.Differences() == 0 })
		left, timeout := 0, min(catchUpTime, c.timeout())
		for _, p := range proofs {
			left += p.Differences()
		}
		many := left > closedRechecksMax
		switch {
		case left == 0, round == openRechecks && !many:
			return nil
		case round == openRechecks:
			return c.differs(proofs[0])
		case many:
			timeout = c.timeout()
		}
		if err := c.catchUp(ctx, proofs, timeout); err != nil && many {
			return err
		} else if err != nil {
			return nil // the queues get the time of --timeout after writes have stopped
		}
		if err := forEachParallel(proofs, func(_ int, p *proof) error {
			lasting, err := p.Recheck(ctx)
			if lasting {
				return c.differs(p)
			}
			return err
		}); err != nil {
			return err
		}
	}
}

// catchUp returns nil when the earlier changes of both sites have arrived.
func (c *command) catchUp(ctx context.Context, proofs []*proof, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	buckets, goal := make([]*metapb.SysBucket, len(proofs)), c.cfg.Now()
	for i, p := range proofs {
		buckets[i] = p.bucket
	}
	return await(ctx, func() error {
		queues, err := c.queues(ctx, buckets)
		if err != nil {
			return err
		}
		for _, b := range buckets {
			if q := queues.to(c.sites, b, c.sites.store(c.Site)); q != nil && !q.Drained() && !q.CompleteUntil.After(goal) {
				return notReplicatedError(b, c.Site)
			}
		}
		return c.checkReceived(ctx, buckets)
	})
}

// checkReceived returns nil if the site of the move has sent its own writes.
func (c *command) checkReceived(ctx context.Context, buckets []*metapb.SysBucket) error {
	if gaps := c.backlogGaps(ctx, c.sites, buckets, c.Site); len(gaps) > 0 {
		return fmt.Errorf("%s, or allow more time with --timeout", gaps[0].Text)
	}
	return nil
}

// confirmProofs returns nil if the proofs of closed buckets hold. Their queues must be empty.
func (c *command) confirmProofs(ctx context.Context, closed []*metapb.SysBucket) error {
	if c.Action != status.FailoverMove || c.AllowDifferences {
		return nil
	}
	queues, err := c.queues(ctx, closed)
	if err != nil {
		return err
	}
	return forEachParallel(closed, func(_ int, b *metapb.SysBucket) error {
		p := c.proofs[b.Id]
		if p == nil || !proto.Equal(b.Replication, p.bucket.Replication) {
			return refuse("the rules of bucket %s have changed during the comparison: repeat the command", b.Name)
		}
		if q := queues[[2]string{b.Name, p.to.destination()}]; q == nil || q.Omitted != p.omitted {
			return refuse("bucket %s has changed during the comparison in a way that its rules do not replicate: run 'cairn replication verify %[1]s'", b.Name)
		}
		if p.Differences() > 0 {
			unsent := c.checkReceived(ctx, []*metapb.SysBucket{b})
			switch _, err := p.Recheck(ctx); {
			case err != nil:
				return err
			case p.Differences() > 0 && unsent != nil:
				return unsent
			case p.Differences() > 0:
				return c.differs(p)
			}
		}
		stable, err := p.Stable(ctx, b)
		if err == nil && !stable {
			return refuse("site %s was restored during the comparison: repeat the command", c.Site)
		}
		return err
	})
}
