package core

import (
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
)

const lostLooksMax = 1000

// damageHere returns what this node knows about damage.
func (c *Core) damageHere() *overview.DamageReport {
	s := c.Repair.Damage.Summary()
	l := &overview.DamageReport{More: s.More, Verified: s.Verified, Counted: s.Counted, Drives: s.Drives, Rot: map[string][]uint32{}}
	for i := range s.Damage {
		d := &s.Damage[i]
		if d.Lost && len(l.Lost) < lostLooksMax {
			l.Lost = append(l.Lost, overview.LostChunk{
				Bucket: uint64(d.Owner.Bucket), Key: []byte(d.Owner.Key), Since: d.Since, Why: d.Why, Write: d.Owner.Write[:], PG: uint32(d.PG),
			})
		}
		h := uint64(14695981039346656037)
		for _, b := range d.Chunk {
			h = (h ^ uint64(b)) * 1099511628211
		}
		for n := range 64 {
			if d.Shards&(1<<n) != 0 {
				l.Shards = append(l.Shards, h^uint64(n))
			}
		}
	}
	for id, r := range s.Rot {
		l.Rot[id.String()] = r.Places
	}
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
