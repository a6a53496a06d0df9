package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
)

// confirmWait limits how long the peers of a bucket are asked.
const confirmWait = 10 * time.Second

// Confirmer checks that a bucket's home is still here, before work that no client has asked for. After a forced
// failover, operators can keep clients away from the old home, but not its lifecycle rules. It is not safe for
// concurrent use.
type Confirmer struct {
	s *Service
	// unreachable has the last failure of each site, so that not every bucket waits for a site that is down.
	unreachable map[string]peerFailure
}

type peerFailure struct {
	at  time.Time
	err error
}

// Confirmer returns a new Confirmer.
func (s *Service) Confirmer() *Confirmer { return &Confirmer{s, map[string]peerFailure{}} }

// Confirm exchanges the home of a bucket with all its peers, if the home is here. It returns an error if one that
// may have become the home does not respond. If one has a higher home, the bucket gets it, and its ranges reject what
// was decided before.
func (c *Confirmer) Confirm(ctx context.Context, bucket string) error {
	ctx, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()
	var b *metapb.SysBucket
	err := c.s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		b, err = r.BucketByName(bucket)
		return err
	})
	if err != nil || b.Home.GetStore() != c.s.self() {
		return err
	}
	st, err := c.s.freshAuthority(ctx)
	if err != nil {
		return err
	}
	d, err := c.s.possibleHomes(ctx, b, st.role)
	if err != nil {
		return err
	}
	for _, p := range d.peers(b) {
		if last := c.unreachable[p.site]; time.Since(last.at) < contactInterval {
			return last.err
		}
	}
	for _, a := range c.s.exchangeHomes(ctx, d, []*metapb.SysBucket{b}, c.s.self(), "")[0] {
		// A new store without a rule back cannot take over. The secondary may have done so at another endpoint.
		if a.err != nil && (!a.outside || st.role.active() && a.store == st.role.Peer) {
			err = fmt.Errorf("no version expires until site %s responds, because it may have taken over the bucket: restore the connection, or stop replicating to it (%w)", a.site, a.err)
			c.unreachable[a.site] = peerFailure{time.Now(), err}
		}
	}
	if err != nil {
		return err
	}
	return c.s.MayWrite(ctx) // the peers may have shown that this store has gone back in time
}

// possibleHomes returns the sites that can take over a bucket. One that only keeps a copy has never learned its home.
func (s *Service) possibleHomes(ctx context.Context, b *metapb.SysBucket, role *roleRow) (siteDirectory, error) {
	var row *homeRow
	if err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		row, err = rows.GetOrNew[homeRow](rows.New(r, operation), homeKey(b.Id))
		return err
	}); err != nil {
		return nil, err
	}
	all, err := s.cfg.Sites.List(ctx)
	peers := slices.DeleteFunc(siteDirectory(all).peers(b), func(p peer) bool {
		return slices.Contains(row.Outside, p.destination()) && !(role.active() && p.site == role.Site)
	})
	return slices.DeleteFunc(all, func(at site.Site) bool {
		return !slices.ContainsFunc(peers, func(p peer) bool { return p.site == at.Name })
	}), err
}
