package failover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/server/status"
)

// mirror makes this store the primary of a site.
func (c *command) mirror(ctx context.Context) error {
	to := c.sites.store(c.Site)
	role, _, err := c.role(ctx)
	if err == nil {
		err = c.mayMirror(ctx, role)
	}
	if err != nil {
		return err
	}
	there, err := c.join(ctx, c.Site, &sitepb.JoinRequest{})
	if err != nil {
		return refuse("%v", err)
	}
	theirs, _, err := c.listPeerItems(ctx, c.Site, true)
	if err != nil {
		return err
	}
	snap, err := c.snapshot(ctx)
	if err != nil {
		return err
	}
	if err := c.checkDirection(snap, theirs); err != nil {
		return err
	}
	c.Versioning = c.Versioning || role.active() && role.Versioning
	c.addStep("Make this store the primary, and site %s its secondary, which then rejects changes of users, permissions and buckets.", c.Site)
	c.addStep("Replace the users, groups, roles, policies, identity providers and access keys of site %s with those of this store. Its root credentials stay.", c.Site)
	c.addStep("Replicate all present and future buckets with their settings in both directions, with their home here. Deletes of versions replicate, too.")
	c.planIdentities(snap, theirs, there.Accounts)
	merges, err := c.planBuckets(snap, theirs)
	if err == nil && c.Plan {
		err = c.planMerges(ctx, merges)
	}
	c.run = func(ctx context.Context) error {
		next := &sitepb.Role{Number: max(role.Number, there.Role.GetNumber()) + 1, Primary: c.self(), Versioning: c.Versioning}
		if _, err := c.join(ctx, c.Site, &sitepb.JoinRequest{Role: next, Merges: merges}); err != nil {
			return fmt.Errorf("%w; repeat the command", err)
		}
		if _, err := c.changeRole(ctx, func(r *roleRow) error {
			if *r != *role && (r.Peer != to || r.Number != next.Number || r.Primary != next.Primary) { // the secondary may have sent the role
				return roleChangedError()
			}
			*r = roleRow{Site: c.Site, Peer: to, Number: next.Number, Primary: next.Primary, Versioning: next.Versioning}
			return nil
		}); err != nil {
			return err
		}
		if err := c.confirmLocal(ctx, snap, theirs); err != nil {
			return fmt.Errorf("%w; repeat the command", err)
		}
		c.plan.Result = fmt.Sprintf("this store is the primary of site %s: 'cairn replication status' shows the progress", c.Site)
		if await(ctx, func() error { _, err := c.syncRound(ctx); return err }) != nil {
			c.plan.Result += ", because not all users and buckets have arrived yet"
		}
		return nil
	}
	return err
}

// planMerges adds the keys to the plan on which the merges of buckets have an effect.
func (c *command) planMerges(ctx context.Context, merges []*sitepb.Item) error {
	if len(merges) == 0 {
		return nil
	}
	link, err := c.cfg.Sites.Link(ctx, c.Site)
	if err != nil {
		return err
	}
	c.plan.Merge = &status.MergePlan{}
	for _, item := range merges {
		if err := c.cfg.Replication().PlanMerge(ctx, c.plan.Merge, item.Key, c.Site+"/"+item.Key, func(ctx context.Context, in *sitepb.CompareRequest) (*sitepb.CompareResponse, error) {
			out := &sitepb.CompareResponse{}
			return out, link.Call(ctx, &site.Call{Name: sitepb.CallVersions, In: &sitepb.VersionsRequest{Bucket: item.Key, Page: in}, Out: out})
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) serveVersions(ctx context.Context, in *sitepb.VersionsRequest) (*sitepb.CompareResponse, error) {
	return s.cfg.Objects.CompareForMerge(ctx, in.Bucket, in.Page)
}

func roleChangedError() error {
	return refuse("another command has changed the role of this store: see 'cairn replication status'")
}

func (c *command) planIdentities(snap *snapshot, theirs map[string]*sitepb.ItemDigest, accounts []string) {
	var lost, missing []string
	for key, item := range theirs {
		if item.Title != "" && string(item.Hash) != string(digest(snap.items[key])) {
			lost = append(lost, printable(item.Title))
		}
	}
	if slices.Sort(lost); len(lost) > 0 {
		c.warn("Site %s permanently loses its own: %s.", c.Site, joinNames(lost))
	}
	for _, a := range c.cfg.Accounts {
		if !slices.Contains(accounts, a.ID) {
			missing = append(missing, a.Name)
		}
	}
	if len(missing) > 0 {
		c.warn("The buckets of these accounts do not replicate, and their users cannot sign in, until you add the accounts to the configuration of site %s: %s.", c.Site, joinNames(missing))
	}
}

// planBuckets returns the buckets of the secondary that become one with those of this store.
func (c *command) planBuckets(snap *snapshot, theirs map[string]*sitepb.ItemDigest) (merges []*sitepb.Item, err error) {
	var unversioned, merged, ownLocal, keyed []string
	for _, key := range slices.Sorted(maps.Keys(snap.buckets)) {
		b, other := snap.buckets[key], theirs[key].GetBucket()
		if isLocal(b) {
			ownLocal = append(ownLocal, b.Name)
			continue
		}
		if b.Versioning != metapb.Versioning_VERSIONING_ENABLED {
			if unversioned = append(unversioned, b.Name); !c.Versioning {
				continue
			}
		}
		if objects.DefaultEncryption(b).GetMaster() != "" {
			keyed = append(keyed, b.Name)
		}
		if other == nil || originOf(other) == c.origin(b) {
			continue
		}
		if err := checkMergeable(b, other); err != nil {
			return nil, refuse("bucket %s cannot replicate: %v", b.Name, err)
		}
		merged, merges = append(merged, b.Name), append(merges, &sitepb.Item{Key: b.Name, Value: []byte(c.origin(b))})
	}
	local := secondaryOnly(snap, theirs)
	for i, name := range local {
		local[i] = printable(name)
	}
	switch {
	case c.Versioning && len(unversioned) == 0:
		c.addStep("Enable versioning on all future buckets.")
	case c.Versioning:
		c.addStep("Enable versioning on all future buckets, and on: %s. Deletes then free no space without lifecycle rules.",
			joinNames(unversioned))
	case len(unversioned) > 0:
		c.warn("Buckets without versioning do not replicate: %s.", joinNames(unversioned))
	}
	if len(local) > 0 {
		c.addStep("Leave the buckets that only site %s has as they are: %s.", c.Site, joinNames(local))
	}
	if len(ownLocal) > 0 {
		c.addStep("Leave the local buckets of this store as they are: %s.", joinNames(ownLocal))
	}
	if len(merged) > 0 {
		c.warn("Both stores have these buckets: %s. Their objects are merged, and the settings of this store replace those of site %s, including lifecycle rules.", joinNames(merged), c.Site)
	}
	if len(keyed) > 0 {
		c.warn("Site %s gets the KMS keys of these buckets, but generates its own key material. Objects with a key in a key service wait until it has that service too: %s.", c.Site, joinNames(keyed))
	}
	return merges, nil
}

// pairState returns the role and state of a store that replicates as a whole, and its buckets that have their rule.
func (c *command) pairState(ctx context.Context) (role *roleRow, state *stateRow, buckets []*metapb.SysBucket, err error) {
	if role, state, err = c.role(ctx); err != nil {
		return nil, nil, nil, err
	}
	if !role.active() {
		return nil, nil, nil, refuse("this store does not replicate as a whole: specify a bucket, or see 'cairn replication mirror --help'")
	}
	buckets, err = c.buckets(ctx)
	return role, state, slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return !mirrored(b) }), err
}

func (c *command) homedHere(buckets []*metapb.SysBucket) []*metapb.SysBucket {
	return slices.DeleteFunc(slices.Clone(buckets), func(b *metapb.SysBucket) bool { return b.Home.GetStore() != c.self() })
}

// announceRole announces the role if the other store responds soon.
func (c *command) announceRole(ctx context.Context, role *roleRow) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_, _, _ = c.contact(ctx, role) // otherwise, it learns the role at its next contact
}

func (c *command) stop(ctx context.Context) error {
	role, _, _, err := c.pairState(ctx)
	if err != nil {
		return err
	}
	c.addStep("Stop replicating users, permissions and buckets between this store and site %s.", role.Site)
	c.addStep("Accept all writes and changes on both stores. Each keeps what it has.")
	c.warn("Changes that have not arrived yet are never sent: 'cairn replication status --wait' waits for them.")
	c.plan.Result = fmt.Sprintf("this store and site %s are independent", role.Site)
	c.run = func(ctx context.Context) error {
		role, err := c.changeRole(ctx, func(r *roleRow) error {
			r.Number, r.Primary, r.Moving = r.Number+stopStep, "", false
			return nil
		})
		if err != nil {
			return err
		}
		c.announceRole(ctx, role)
		_, err = c.syncRound(ctx)
		return err
	}
	return nil
}

func (c *command) moveStore(ctx context.Context) error {
	role, state, buckets, err := c.pairState(ctx)
	if err != nil {
		return err
	}
	if role.Peer != c.sites.store(c.Site) {
		return refuse("this store replicates as a whole with site %s: specify that site", role.Site)
	}
	met, err := c.contactAfterPush(ctx, role, push{})
	if err != nil {
		return refuse("nothing was changed, because the other site must respond: %v", err)
	}
	if role = met.role; met.held {
		return refuse("site %s was restored, and serves no users yet: first run 'cairn confirm' there", c.Site)
	}
	here := c.homedHere(buckets)
	if err := c.checkSites(ctx, here, role.Peer); err != nil {
		return err
	}
	c.addProofStep(ctx, here)
	if role.Primary == c.self() {
		c.addStep("Stop changes of users, permissions and buckets, and wait until site %s has them all.", c.Site)
		for _, p := range state.Problems {
			if !isKeyProblem(p) { // addProofStep has asked the site again
				c.warn("Not included: %s.", p)
			}
		}
	}
	c.addStep("Stop writes to the buckets whose home is here: %d.", len(here))
	err = c.addDrainStep(ctx, here)
	c.addStep("Make site %s the primary and the home of these buckets.", c.Site)
	c.plan.Result = fmt.Sprintf("site %s is the primary", c.Site)
	c.run = c.handOverStore
	return err
}

// handOverStore moves the homes first and the role last, so that a repetition finds what is left.
func (c *command) handOverStore(ctx context.Context) error {
	if err := c.cfg.Identities.PromoteLDAPBlocks(ctx); err != nil { // the last chance to replicate them
		return err
	}
	frozen, err := c.changeRole(ctx, func(r *roleRow) error {
		if r.Primary == c.self() && !r.Moving {
			r.Number, r.Moving = r.Number+1, true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if frozen.Moving {
		c.frozen = frozen.Number
		if err = c.sendSettings(ctx); err != nil {
			err = refuse("the failover was cancelled: %v", err)
		}
	}
	var buckets []*metapb.SysBucket
	if err == nil {
		_, _, buckets, err = c.pairState(ctx)
	}
	if err == nil {
		err = c.move(ctx, c.homedHere(buckets), frozen.Peer)
	}
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	role, failed := c.changeRole(ending, func(r *roleRow) error {
		switch {
		case *r != *frozen:
			return roleChangedError()
		case r.Moving && err == nil:
			r.Number, r.Primary, r.Moving = r.Number+1, r.Peer, false
		case r.Moving:
			r.Number, r.Moving = r.Number+1, false
		}
		return nil
	})
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	if err := await(ending, func() error { _, _, err := c.contact(ending, role); return err }); err != nil {
		return refuse("site %s has everything and is the primary now, but has not confirmed that (%v). It takes over at the next contact: repeat the command to check, or run it there with --force", c.Site, err)
	}
	return c.handOver(ending, c.sites, buckets, c.Site)
}

// sendSettings returns nil when the secondary has the same settings.
func (c *command) sendSettings(ctx context.Context) error {
	return await(ctx, func() error {
		round, err := c.syncRound(ctx)
		if err == nil && !round.equal {
			return fmt.Errorf("site %s does not have all users and bucket settings: %s",
				c.Site, cmp.Or(joinNames(round.problems), "allow more time with --timeout"))
		}
		return err
	})
}

func (c *command) forceStore(ctx context.Context) error {
	role, state, _, err := c.pairState(ctx)
	if err != nil {
		return err
	}
	buckets, err := c.buckets(ctx) // including those whose setup the primary has not completed
	if err != nil {
		return err
	}
	buckets = slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return originOf(b) == "" })
	c.addStep("Make this store the primary and the home of all replicated buckets (%d), without waiting for site %s.", len(buckets), role.Site)
	if role.Primary != c.self() {
		since := "were never confirmed to be complete here"
		if !state.Equal.IsZero() {
			since = "are as they were at " + state.Equal.Format(time.RFC3339)
		}
		c.warn("Users, permissions and bucket settings %s. Later changes at site %s may be lost permanently: delete again any access key that you deleted since. "+
			"If that site returns with such changes, it lists them, and its unsent objects wait until you have confirmed the list there.", since, role.Site)
	}
	c.plan.Result = "this store is the primary"
	c.run = func(ctx context.Context) error {
		role, err := c.changeRole(ctx, func(r *roleRow) error {
			if !r.active() {
				return roleChangedError()
			}
			r.Number, r.Primary, r.Moving = r.Number+forcedStep, c.self(), false
			return nil
		})
		if err == nil {
			err = c.forceHomes(ctx, c.sites, buckets)
		}
		if err == nil {
			err = c.cfg.Identities.PromoteLDAPBlocks(ctx)
		}
		if err != nil {
			return fmt.Errorf("%w; repeat the command", err)
		}
		c.announceRole(ctx, role)
		c.announceHomes(ctx, buckets...)
		return nil
	}
	return c.warnMissing(ctx, buckets)
}

func (c *command) cancelStore(ctx context.Context) error {
	_, _, buckets, err := c.pairState(ctx)
	c.addStep("Accept writes and changes again where a failover has stopped them. Homes that have moved stay at the other site.")
	c.plan.Result = "no failover is in progress: 'cairn replication status' shows the homes"
	c.run = func(ctx context.Context) error {
		if _, err := c.changeRole(ctx, func(r *roleRow) error {
			if r.Moving {
				r.Number, r.Moving = r.Number+1, false
			}
			return nil
		}); err != nil {
			return err
		}
		return c.cancelMoves(ctx, c.sites, buckets)
	}
	return err
}
