package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	waitDefault = time.Minute
	waitMax     = 24 * time.Hour
	// announceTimeout limits the contact with sites that may be lost. They learn the result at their next contact.
	announceTimeout = 5 * time.Second
)

// command is a request of an operator. Its methods check the request, fill in the plan, and set run.
type command struct {
	*Service
	status.Failover
	sites siteDirectory
	plan  status.FailoverPlan
	// first precedes run, and may be nil. It changes nothing, and Wait does not limit it.
	first  func(context.Context) error
	run    func(context.Context) error
	proofs map[uint64]*proof // by the IDs of their buckets
	frozen uint64            // number of the role during a move of the whole store
}

func (c *command) addStep(format string, args ...any) {
	c.plan.Steps = append(c.plan.Steps, fmt.Sprintf(format, args...))
}

func (c *command) warn(format string, args ...any) {
	if len(c.plan.Warnings) < 5*listedMax {
		c.plan.Warnings = append(c.plan.Warnings, fmt.Sprintf(format, args...))
	}
}

// Do plans a request and, unless only the plan is requested, carries it out. Every request can be repeated after an
// interruption. Errors: InvalidArgument, NoSuchBucket, and InvalidState with what to do.
func (s *Service) Do(ctx context.Context, in status.Failover) (status.FailoverPlan, error) {
	c := &command{Service: s, Failover: in}
	if in.Wait < 0 || in.Wait > waitMax {
		return c.plan, errs.New(errs.InvalidArgument, "", "", "the time to wait must be between 0 and 24 hours")
	}
	var err error
	if c.sites, err = s.cfg.Sites.List(ctx); err != nil {
		return c.plan, err
	}
	if err = c.prepare(ctx); err == nil {
		err = c.overrule(ctx)
	}
	if err != nil || in.Plan {
		c.plan.Result = ""
		return c.plan, err
	}
	if c.first != nil {
		if err := c.first(ctx); err != nil {
			return status.FailoverPlan{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	if err := c.runAlive(ctx); err != nil {
		return status.FailoverPlan{}, err
	}
	s.cfg.Logger.Info("home or role changed", "action", in.Action, "bucket", in.Bucket, "site", in.Site)
	return c.plan, nil
}

func (c *command) timeout() time.Duration { return cmp.Or(c.Wait, waitDefault) }

func (c *command) prepare(ctx context.Context) error {
	if needs := c.Action == status.FailoverMove || c.Action == status.FailoverMirror; needs != (c.Site != "") {
		return errs.New(errs.InvalidArgument, "", "", "specify a site for the actions move and mirror, and for no other action")
	} else if needs && c.sites.store(c.Site) == "" {
		return errs.Newf(errs.InvalidArgument, "", "", "%s is not registered, or is no cairn store: see 'cairn site list'. If you mean this store, run the command on the other one", c.Site)
	}
	ofStore := map[string]func(context.Context) error{
		status.FailoverMove: c.moveStore, status.FailoverForce: c.forceStore, status.FailoverCancel: c.cancelStore, status.FailoverMirror: c.mirror, status.FailoverStop: c.stop,
	}[c.Action]
	ofBucket := map[string]func(context.Context, *metapb.SysBucket) error{
		status.FailoverHome: c.firstHome, status.FailoverNoHome: c.noHome, status.FailoverMove: c.moveBucket, status.FailoverForce: c.forceBucket, status.FailoverCancel: c.cancelBucket,
	}[c.Action]
	switch {
	case c.Bucket == "" && ofStore != nil:
		return ofStore(ctx)
	case c.Bucket == "" || ofBucket == nil:
		return errs.New(errs.InvalidArgument, "", "", "the actions are home and none with a bucket, mirror and stop without one, and move, force and cancel")
	}
	b, err := c.ensureHomeApplied(ctx, c.sites, c.Bucket)
	if err != nil {
		return err
	}
	return ofBucket(ctx, b)
}

// checkHomeIsHere returns an error if another site is the bucket's home.
func (c *command) checkHomeIsHere(b *metapb.SysBucket) error {
	if store := b.Home.GetStore(); store != "" && store != c.self() {
		return refuse("the home of bucket %s is site %s: run the command there. If that site is lost, run 'cairn replication failover %s --force' here", b.Name, c.sites.displayName(store), b.Name)
	}
	return nil
}

// announceHomes announces homes to the sites that respond soon.
func (c *command) announceHomes(ctx context.Context, buckets ...*metapb.SysBucket) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_ = c.announce(ctx, c.sites, buckets, "") // the others learn them at their next contact
}

// checkSites checks that all sites of the buckets respond, and warns of what a move to the store to omits.
func (c *command) checkSites(ctx context.Context, buckets []*metapb.SysBucket, to string) error {
	for i, responses := range c.exchangeHomes(ctx, c.sites, buckets, to, "") {
		b, shared := buckets[i], false
		if b.Import != nil && to != c.self() {
			return importing(b)
		}
		for _, a := range responses {
			switch {
			case a.err != nil:
				return refuse("nothing was changed, because every site of bucket %s must respond: %v", b.Name, a.err)
			case !a.Member && a.store == to:
				return notMemberError(b.Name, a.site)
			case !a.Member:
				c.warn("Bucket %s at site %s does not share the home and keeps accepting writes: it has no rule back to this site, or denies s3:ReplicateObject on some keys.", a.bucket, a.site)
			case a.store == to || to == c.self():
				shared = true
				if err := c.warnAboutRules(b, a.peer); err != nil {
					return err
				}
			}
		}
		if !shared {
			return refuse("a home needs replication in both directions: add a rule from bucket %s to %s, and one back", b.Name, cmp.Or(c.Site, "another cairn store"))
		}
	}
	return nil
}

// warnAboutRules warns of changes that a bucket's rules do not send to a peer.
func (c *command) warnAboutRules(b *metapb.SysBucket, p peer) error {
	rules := replication.RulesTo(b.Replication, p.destination())
	all := func(has func(*metapb.ReplicationRule) bool) bool {
		return !slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return !has(r) })
	}
	if len(rules) == 0 {
		return refuse("the rules from bucket %s to site %s are disabled: enable them first", b.Name, p.site)
	}
	var missing []string
	slices.SortFunc(rules, func(a, b *metapb.ReplicationRule) int { return cmp.Compare(b.Priority, a.Priority) })
	if i := slices.IndexFunc(rules, func(r *metapb.ReplicationRule) bool {
		return r.GetFilter().GetPrefix() == "" && len(r.GetFilter().GetTags()) == 0
	}); i >= 0 {
		rules = rules[:i+1] // lower ones never apply
	} else {
		missing = append(missing, "objects outside their filters")
	}
	for _, option := range []struct {
		has  func(*metapb.ReplicationRule) bool
		what string
	}{
		{(*metapb.ReplicationRule).GetExisting, "objects that are older than the rules"}, {(*metapb.ReplicationRule).GetDeleteMarkers, "delete markers"},
		{(*metapb.ReplicationRule).GetVersionDeletes, "deletes of versions"}, {(*metapb.ReplicationRule).GetKmsObjects, "objects with SSE-KMS"},
		{(*metapb.ReplicationRule).GetReplicaChanges, "changes to replicas"},
	} {
		if !all(option.has) {
			missing = append(missing, option.what)
		}
	}
	if len(missing) > 0 {
		c.warn("The rules from bucket %s to site %s do not replicate: %s.", b.Name, p.site, joinNames(missing))
	}
	return nil
}

// addDrainStep adds the wait for the queues to the plan.
func (c *command) addDrainStep(ctx context.Context, buckets []*metapb.SysBucket) error {
	queues, err := c.queues(ctx, buckets)
	var changes, bytes uint64
	for _, b := range buckets {
		if q := queues.to(c.sites, b, c.sites.store(c.Site)); q != nil {
			if changes, bytes = changes+q.Pending+q.Failed, bytes+q.PendingBytes; q.Failed > 0 {
				c.warn("Changes of bucket %s have failed to reach site %s: see 'cairn replication status %[1]s'.", b.Name, c.Site)
			} else if q.Walking {
				c.warn("Bucket %s is being scanned for versions that site %s lacks. The move waits for that.", b.Name, c.Site)
			}
		}
	}
	c.addStep("Wait until site %s has every write. Changes that wait now: %d, with %d bytes.", c.Site, changes, bytes)
	return err
}

func (c *command) firstHome(ctx context.Context, b *metapb.SysBucket) error {
	one := []*metapb.SysBucket{b}
	if err := c.checkHomeIsHere(b); err != nil {
		return err
	}
	c.addStep("Stop writes to bucket %s on all sites.", b.Name)
	c.addStep("Wait until the writes of the other sites have arrived here.")
	c.addStep("Accept writes on this site only.")
	c.addStep("Let the lifecycle rules of the home expire objects on these sites too.")
	c.plan.Result = fmt.Sprintf("this site is the home of bucket %s", b.Name)
	c.run = func(ctx context.Context) error {
		defer c.announceHomes(ctx, b)
		return c.move(ctx, one, c.self())
	}
	return c.checkSites(ctx, one, c.self())
}

func (c *command) noHome(_ context.Context, b *metapb.SysBucket) error {
	if originOf(b) != "" {
		return refuse("bucket %s replicates with the whole store, and always has a home: see 'cairn replication mirror --help'", b.Name)
	}
	c.addStep("Accept writes to bucket %s on all sites.", b.Name)
	c.warn("Conditional writes to the same key can then succeed on two sites.")
	c.plan.Result = fmt.Sprintf("bucket %s has no home", b.Name)
	c.run = func(ctx context.Context) error {
		if b.Home.GetStore() == "" {
			return nil
		}
		defer c.announceHomes(ctx, b)
		closed, err := c.beginMove(ctx, c.sites, b.Name)
		if err != nil {
			return err
		}
		return c.completeMove(ctx, c.sites, closed, "")
	}
	return c.checkHomeIsHere(b)
}

func (c *command) moveBucket(ctx context.Context, b *metapb.SysBucket) error {
	one, to := []*metapb.SysBucket{b}, c.sites.store(c.Site)
	c.plan.Result = fmt.Sprintf("site %s is the home of bucket %s", c.Site, b.Name)
	switch b.Home.GetStore() {
	case "":
		return refuse("bucket %s has no home, so all sites accept its writes: run 'cairn replication home %s --here' on the site that is to be its home", b.Name, b.Name)
	case to:
		c.addStep("Confirm that site %s, which is already the home, accepts writes to bucket %s.", c.Site, b.Name)
		c.run = func(ctx context.Context) error { return c.handOver(ctx, c.sites, one, c.Site) }
		return nil
	}
	if err := c.checkHomeIsHere(b); err != nil {
		return err
	}
	if err := c.checkSites(ctx, one, to); err != nil {
		return err
	}
	c.addProofStep(ctx, one)
	c.addStep("Stop writes to bucket %s on this site.", b.Name)
	err := c.addDrainStep(ctx, one)
	c.addStep("Accept writes on site %s only.", c.Site)
	c.run = func(ctx context.Context) error {
		if err := c.move(ctx, one, to); err != nil {
			return err
		}
		return c.handOver(ctx, c.sites, one, c.Site)
	}
	return err
}

func (c *command) forceBucket(ctx context.Context, b *metapb.SysBucket) error {
	if b.Home.GetStore() == "" {
		return refuse("bucket %s has no home, so this site already accepts its writes", b.Name)
	}
	one := []*metapb.SysBucket{b}
	c.addStep("Accept writes to bucket %s on this site, without waiting for another site.", b.Name)
	c.plan.Result = fmt.Sprintf("this site is the home of bucket %s", b.Name)
	c.run = func(ctx context.Context) error {
		defer c.announceHomes(ctx, b)
		return c.forceHomes(ctx, c.sites, one)
	}
	return c.warnMissing(ctx, one)
}

// warnMissing adds to the plan what this site may lack of buckets whose home is elsewhere.
func (c *command) warnMissing(ctx context.Context, buckets []*metapb.SysBucket) error {
	type gap struct {
		site  string
		until time.Time
	}
	var gaps []gap
	names := map[gap][]string{}
	for _, b := range buckets {
		if store := b.Home.GetStore(); store != "" && store != c.self() {
			until, err := c.replicatedUntil(ctx, b)
			if err != nil {
				return err
			}
			g := gap{c.sites.displayName(store), until.Truncate(time.Second)}
			if names[g] = append(names[g], b.Name); len(names[g]) == 1 {
				gaps = append(gaps, g)
			}
		}
	}
	if len(gaps) > 0 {
		c.warn("The old home accepts writes until it reaches this site: keep clients away from it. Then it sends the missing writes, and the newest version of each key is current.")
	}
	slices.SortFunc(gaps, func(a, b gap) int { return a.until.Compare(b.until) })
	for _, g := range gaps {
		if g.until.IsZero() {
			c.warn("Any write of site %s may be missing, because it never reported that all had arrived, in: %s.", g.site, joinNames(names[g]))
		} else {
			c.warn("Writes that site %s acknowledged after %s may be missing in: %s.", g.site, g.until.Format(time.RFC3339), joinNames(names[g]))
		}
	}
	return nil
}

func (c *command) cancelBucket(_ context.Context, b *metapb.SysBucket) error {
	if !c.isMoving(b) {
		return refuse("no move of bucket %s is in progress on this site: see 'cairn replication home %s'", b.Name, b.Name)
	}
	c.addStep("Accept writes to bucket %s on this site again.", b.Name)
	c.plan.Result = fmt.Sprintf("this site is the home of bucket %s", b.Name)
	c.run = func(ctx context.Context) error { return c.completeMove(ctx, c.sites, b, c.self()) }
	return nil
}
