package placement

import (
	"math/bits"
	"slices"
	"sync"

	"cairn/storage"
	"cairn/storage/topology"
)

// Quorum defines which sets of durable shards are sufficient to acknowledge a write in one placement group, according
// to one topology. Let A be the shards whose drives are recorded as active, and k the number of the n shards that are
// needed to read:
//  1. If the layout of the group survives the loss of any zone, and none of its zones is recorded as down: after the
//     loss of any one zone, k durable shards must remain, as long as this is true for A.
//  2. If the layout survives that, but one of the group's zones is recorded as down (or so many drives that A no
//     longer has k shards without some zone): any one more drive may be lost, which requires k+1 shards, as long as A
//     has that many.
//  3. If the layout does not use zones (all drives are in one zone, ONEZONE_IA): the number of drives that may be lost
//     is one less than the code allows, so that one late or failed drive does not stop writes (2+2: 3 shards). 1+1
//     requires both copies. This applies as long as A has that many shards.
//  4. Never fewer than k shards.
//  5. More than k shards, whenever the active drives can store the class with redundancy, in whatever group. Otherwise,
//     the next failure would lose the write, even if the absent drives return. A shard counts here although its drive
//     has gone down since. Writers use other groups meanwhile: see OutagePGs.
//
// If the layout survives the loss of a node but not that of a zone, and the class has a protection level, nodes take
// the place of zones.
//
// Except for rule 5, the quorum can be satisfied while k drives are active. It is relaxed only for failures that the
// system group has recorded: a drive that is merely late still counts.
type Quorum struct {
	k     int
	least int               // number of required shards
	all   uint64            // the n shards
	alive uint64            // A
	zones [ShardsMax]uint64 // the shards in each zone, if the zone rule applies
	count int               // number of zones

	// needsRedundancy reports whether rule 5 applies. It is nil unless exactly k drives are active, and is costly at
	// first.
	needsRedundancy func() bool
}

// ShardsMax is the maximum number of shards in a placement group.
const ShardsMax = 32

// NewQuorum returns the rule for a group.
func NewQuorum(t *topology.Topology, pg *topology.PG) Quorum { return newQuorum(t, pg, t.ZoneDown) }

// QuorumsOf returns NewQuorum for many groups of one topology. It examines each zone once, because proving that a zone
// is down takes a pass over all drives. The function is not safe for concurrent use.
func QuorumsOf(t *topology.Topology) func(*topology.PG) Quorum {
	known := map[topology.Zone]bool{}
	isDown := func(z topology.Zone) bool {
		down, ok := known[z]
		if !ok {
			down = t.ZoneDown(z)
			known[z] = down
		}
		return down
	}
	return func(pg *topology.PG) Quorum { return newQuorum(t, pg, isDown) }
}

func newQuorum(t *topology.Topology, pg *topology.PG, isDown func(topology.Zone) bool) Quorum {
	n := min(pg.Scheme.Shards(), len(pg.Drives), ShardsMax)
	all := uint64(1)<<n - 1
	q := Quorum{k: int(pg.Scheme.K), all: all}
	zoneDown := q.divide(t, pg.Drives[:n], ZoneDomain, isDown)
	if !q.zoneSafe(all) && HasLevel(t, pg.Class) {
		zoneDown = q.divide(t, pg.Drives[:n], NodeDomain, isDown)
	}
	alive := bits.OnesCount64(q.alive)
	if class, scheme := pg.Class, pg.Scheme; alive == q.k && n > q.k {
		q.needsRedundancy = sync.OnceValue(func() bool { return needsRedundancy(t, class, scheme) })
	}
	switch {
	case !q.zoneSafe(all):
		q.count = 0
		q.least = max(q.k, min(alive, q.k+max(1, int(pg.Scheme.M)-1)))
	case zoneDown || !q.zoneSafe(q.alive):
		q.count = 0
		q.least = max(q.k, min(alive, q.k+1))
	default:
		q.least = q.k
	}
	return q
}

// divide records which shards are active, and which share a domain. It reports whether one of their zones, or nodes, is
// recorded as down.
func (q *Quorum) divide(t *topology.Topology, drives []storage.DriveID, by Domain, isDown func(topology.Zone) bool) (down bool) {
	q.count, q.zones = 0, [ShardsMax]uint64{}
	var names [ShardsMax]string
	for i, id := range drives {
		d, ok := t.Drives[id]
		if !ok {
			continue
		}
		if d.State == topology.DriveActive {
			q.alive |= 1 << i
		}
		name := string(d.Zone)
		if by == NodeDomain {
			name = string(t.Protection.Layout.Host(d.Node))
		}
		z := slices.Index(names[:q.count], name)
		if z < 0 {
			z, names[q.count] = q.count, name
			q.count++
			down = down || (by == ZoneDomain && isDown(d.Zone)) || (by == NodeDomain && t.Nodes[d.Node].State == topology.NodeDown)
		}
		q.zones[z] |= 1 << i
	}
	return down
}

// zoneSafe reports whether at least k of the shards remain after the loss of any zone.
func (q *Quorum) zoneSafe(shards uint64) bool {
	for _, zone := range q.zones[:q.count] {
		if bits.OnesCount64(shards&^zone) < q.k {
			return false
		}
	}
	return bits.OnesCount64(shards) >= q.k
}

// Holds reports whether a write is durable if these shards are on disk (bit i: shard i). Shards on drives that are not
// recorded as active count only for rule 5.
func (q *Quorum) Holds(durable uint64) bool {
	if alive := durable & q.alive; bits.OnesCount64(alive) < q.least || !q.zoneSafe(alive) {
		return false
	}
	return q.needsRedundancy == nil || bits.OnesCount64(durable&q.all) > q.k || !q.needsRedundancy()
}

// Durable reports whether a chunk in pg without the shards in missing may be acknowledged according to the topology
// (promise 1): see Quorum.
func Durable(t *topology.Topology, pg *topology.PG, missing uint64) bool {
	q := NewQuorum(t, pg)
	return q.Holds(^missing)
}

// DriveAt returns the current drive of shard i, and the previous one that reads use as well during a move. Either may
// be zero.
func DriveAt(pg *topology.PG, i int) (now, before storage.DriveID) {
	if i < len(pg.Drives) {
		now = pg.Drives[i]
	}
	if i < len(pg.Previous) {
		before = pg.Previous[i]
	}
	return now, before
}

// Recheck decides whether a chunk that no row refers to yet is still durable in the topology now. The chunk was written
// to the group id, except for the shards in missing. was is that group before the write, or zero if it is newer.
//
// Shards whose positions were assigned to other drives in the meantime count as missing, even while the previous drive
// is still read: the rebuild of the new drive skips chunks without references, and then the previous drive is
// forgotten. Recheck returns all missing shards. ok is false if the group no longer exists or has another scheme.
func Recheck(was *topology.PG, now *topology.Topology, id storage.PGID, missing uint64) (lacks uint64, durable, ok bool) {
	pg, ok := now.PGs[id]
	known := len(was.Drives) > 0
	if !ok || known && pg.Scheme != was.Scheme {
		return missing, false, false
	}
	for i := range pg.Drives {
		written, _ := DriveAt(was, i)
		if at, before := DriveAt(&pg, i); known && written != at || !known && !before.IsZero() {
			missing |= 1 << i
		}
	}
	return missing, Durable(now, &pg, missing), true
}
