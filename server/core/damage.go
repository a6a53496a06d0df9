package core

import (
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
)

// damageHere returns what this node knows about damage.
func (c *Core) damageHere() *overview.DamageReport {
	l := overview.NewDamageReport(c.Repair.Damage)
	l.Walks, l.Census = c.walksHere(), c.Repair.Census.Snapshot()
	st := c.Repair.Scrub.Stats()
	l.Scrub = status.Scrub{
		Node: string(c.nodeID()), Began: overview.TimeOf(st.PassStarted), Ended: overview.TimeOf(st.PassEnded), GroupsDone: st.PGsDone, Groups: st.PGs,
		Shards: st.LastPass.Shards, Bad: st.LastPass.Bad, Repaired: st.LastPass.Healed, BadNow: st.Pass.Bad, RepairedNow: st.Pass.Healed,
	}
	return l
}

// lostWrites returns the writes that the responding nodes know to have lost data.
func (c *Core) lostWrites(ctx context.Context) (owners []storage.Owner) {
	for _, chunk := range overview.LostChunks(c.looks(ctx, c.Controller.Topology())) {
		owners = append(owners, chunk.Owner())
	}
	return owners
}

// inHistory reports whether a write is known to belong to a hidden version.
func (c *Core) inHistory(ctx context.Context, owner storage.Owner) bool {
	row, err := c.repairMeta().VersionOf(ctx, owner)
	return err == nil && rangestate.Hidden(row)
}

// keysWait limits how long a status waits for the rows of keys.
const keysWait = 500 * time.Millisecond

// keysMissing returns why this node cannot decrypt anything, or "" if it can or if that is not known now.
func (c *Core) keysMissing() string {
	keys := c.keysStatus(context.Background())
	if keys == nil {
		return ""
	}
	return keys.Missing
}

func (c *Core) liftHere() *overview.ReencodeReport {
	l := &overview.ReencodeReport{Groups: c.Repair.Reencoder.Status()}
	for _, w := range c.Runner.Status() {
		if w.Name == c.Repair.Reencoder.Name() && w.ETAOK {
			l.Seconds = w.ETA.Seconds()
		}
	}
	return l
}
