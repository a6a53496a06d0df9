package failover

import (
	"context"
	"maps"
	"slices"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
)

// mayMirror returns an error unless this store can become or stay the primary of the command's site. A site that has
// become another store takes the place of the old secondary.
func (c *command) mayMirror(ctx context.Context, role *roleRow) error {
	other := role.active() && role.Peer != c.sites.store(c.Site)
	switch {
	case role.isSecondaryOf(role.Peer) && other && role.Site == c.Site:
		return c.replacedPeerError(ctx, role)
	case role.isSecondaryOf(role.Peer):
		return refuse("this store is the secondary of site %s: run the command there, or see 'cairn replication failover --help'", role.Site)
	case other && role.Site != c.Site:
		return refuse("this store is the primary of site %s, and can have only one secondary: run 'cairn replication mirror --stop' first", role.Site)
	case role.Moving:
		return refuse("a failover is in progress: repeat it, or run 'cairn replication failover --cancel'")
	case !other:
		return nil
	}
	buckets, err := c.buckets(ctx)
	if i := slices.IndexFunc(buckets, func(b *metapb.SysBucket) bool { return b.Home.GetStore() == role.Peer }); i >= 0 {
		return refuse("the old store of site %s is the home of bucket %s: run 'cairn replication failover --force' first", role.Site, buckets[i].Name)
	}
	c.addStep("Stop replicating with the store that site %s was before.", c.Site)
	return err
}

// checkDirection returns an error if an empty store is about to replace the users of one that is in use. That is what
// the command does when it is run on the wrong side, after a lost primary was installed again.
func (c *command) checkDirection(snap *snapshot, theirs map[string]*sitepb.ItemDigest) error {
	items := slices.Collect(maps.Values(theirs))
	inUse := slices.ContainsFunc(items, func(item *sitepb.ItemDigest) bool { return item.Bucket != nil }) &&
		slices.ContainsFunc(items, func(item *sitepb.ItemDigest) bool { return iam.IsCredentialRow(item.Key) })
	if c.Force || !inUse || len(snap.buckets) > 0 || slices.ContainsFunc(slices.Collect(maps.Keys(snap.items)), iam.IsCredentialRow) {
		return nil
	}
	return refuse("this store has no users and no buckets, and site %s would permanently lose its users: run the command there to fill this store. If you want that loss, add --force", c.Site)
}
