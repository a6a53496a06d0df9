package core

import (
	"context"
	"io"
	"time"

	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// makeOffsite creates c.Offsite. It needs the sites and the failover service.
func (c *Core) makeOffsite() {
	c.Offsite = offsite.New(offsite.Config{
		Meta: c.Meta, Rows: roundRows{c.exporter()}, Chunks: c.Chunks, Sites: c.repositorySites(), Key: c.Identities.IdentityKey,
		Secrets: c.offsiteSecrets, KeyDeletions: c.Keys.Deletions,
		Leads: c.Groups.LeadsSystem, Confirmed: c.Failover.MayExpire, Busy: c.hasBusyClients,
		Packs: int(c.Memory.Packs), Software: c.env.Version, Now: c.env.Now, Logger: c.env.Logger,
	})
	c.Offsite.Reader.Wide = c.WideGCM
	c.Offsite.Reader.Limit(c.Memory.OffsiteReads)
	c.Reports.Offsite = c.Offsite
}

// readOffsite is chunkio.Config.Offsite. The data plane opens before the services that it needs.
func (c *Core) readOffsite(ctx context.Context, dst io.Writer, refs []*metapb.ChunkRef, off, n int64) error {
	if !c.made.Load() {
		return errs.New(errs.Unavailable, "read", "", "the node is starting")
	}
	return c.Offsite.Read(ctx, dst, refs, off, n)
}

// retrieveOffsite is objects.Config.RetrieveOffsite.
func (c *Core) retrieveOffsite(ctx context.Context, refs []*metapb.ChunkRef, days int, tier string) (ready bool, err error) {
	return c.Offsite.Retrieve(ctx, refs, days, tier)
}

// checkChunk returns an error if a chunk is lost or unavailable. One that its provider has archived is neither.
func (c *Core) checkChunk(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
	if ref.IsOffsite() {
		return c.Offsite.CheckPresent(ctx, ref)
	}
	return c.Chunks.CheckReadable(ctx, owner, ref)
}

// searchedRepositories is repair.DamageRegistryConfig.Searched.
func (c *Core) searchedRepositories(ctx context.Context) int {
	if c.Meta.Era() == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	search, _ := c.Offsite.Search(ctx) // a wrong number only has the damage checked again
	return search.Ended
}

// hasBusyClients reports whether clients need so much of the processors that they would notice a round.
func (c *Core) hasBusyClients() bool {
	const requestsPerSecond = 1000
	if c.env.Rates == nil {
		return false
	}
	requests, _ := c.env.Rates()
	return requests > requestsPerSecond
}
