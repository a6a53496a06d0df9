package repair

import (
	"context"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage"
)

// NamedChunk is a chunk with its owner.
type NamedChunk struct {
	Owner storage.Owner
	Ref   *metapb.ChunkRef

	Version, Upload string // the ID that clients see: of its version, or of its upload in progress
}

// Named iterates over all chunks to which rows refer.
type Named interface {
	// Named returns the chunks of some rows after a place, and the place from which to continue. The zero place comes
	// before all others, and is returned at the end. The caller may keep places, but not beyond a restart.
	Named(ctx context.Context, after Cursor) (chunks []NamedChunk, next Cursor, err error)
}

// Cursor is a position in the iteration.
type Cursor struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
	Upload bool // Seq is an upload's
}

// CensusConfig is the configuration of a Census. All fields except Here and Now are required.
type CensusConfig struct {
	Damage   *DamageRegistry
	Named    Named
	Topology func() *cluster.Topology
	Stores   Stores
	Refers   Referrer
	Here     func() bool      // whether this node does the census for the entire store; nil means yes
	Now      func() time.Time // wall clock; default time.Now
	Every    time.Duration    // time from the end of a pass to the next one; default ScrubPassEvery
}

// Census is the worker that checks for every object whether the shards from which it is read exist. Scrub and Resync
// use the lists of the drives, so they cannot notice a chunk without any remaining shard. A pass runs whenever
// placement groups got other drives and these have been filled, because only then can entire chunks be lost. Otherwise,
// passes are as frequent as those of scrub. Census reads only the headers of the first stripe and no data.
type Census struct {
	cfg    CensusConfig
	at     Cursor
	chunks []NamedChunk
	last   bool
	under  bool   // a pass is in progress
	drives uint64 // the drives when the pass began, see DrivesOf
	unsure bool   // the pass has met a chunk whose state depends on drives that did not respond
	next   time.Time
}

// NewCensus returns a Census.
func NewCensus(cfg CensusConfig) *Census {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Every = defDur(cfg.Every, ScrubPassEvery)
	return &Census{cfg: cfg}
}

// Name returns the name of the worker.
func (c *Census) Name() string { return "census" }

// DrivesOf returns a checksum of the drives of all placement groups. It changes if a drive was replaced, rolled
// back, or removed without a replacement. It also changes with a restore or a recovery, whose rows may name shards
// that these drives no longer have.
func DrivesOf(t *cluster.Topology) uint64 {
	ids := map[storage.DriveID]bool{}
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			if t.Drives[id].State != cluster.DriveRemoved {
				ids[id] = true
			}
		}
	}
	sum := 1 + uint64(t.KeepMS)
	for id := range ids { // independent of the order
		h := uint64(14695981039346656037)
		for _, b := range id {
			h = (h ^ uint64(b)) * 1099511628211
		}
		sum += h + uint64(t.Drives[id].RolledBackMS)
	}
	return sum
}

// filling reports whether active drives are still being filled.
func filling(t *cluster.Topology) bool {
	for _, pg := range t.PGs {
		if slots, _ := dirtySlots(t, &pg); len(slots) > 0 {
			return true
		}
	}
	return false
}

// searching reports whether Relink may still find data that rows lack.
func searching(t *cluster.Topology) bool { return t.Relink != 0 && t.Format >= cluster.Format3 }

// censusRetry is the time after which a pass is repeated that could not check every chunk.
const censusRetry = 30 * time.Second

// censusStep is the number of chunks after which a step ends.
const censusStep = 64

// Step checks some chunks.
func (c *Census) Step(ctx context.Context) (done int64, more bool, err error) {
	t := c.cfg.Topology()
	drives := DrivesOf(t)
	if c.cfg.Here != nil && !c.cfg.Here() || searching(t) {
		c.under = false
		return 0, false, nil
	}
	if !c.under || drives != c.drives {
		l := c.cfg.Damage.looked()
		if filling(t) || time.Now().Before(c.next) || len(t.PGs) == 0 || l.Drives == drives && min(cluster.Ago(l.Counted, c.cfg.Now()), cluster.Ago(l.Verified, c.cfg.Now())) < c.cfg.Every {
			return 0, false, nil
		}
		c.under, c.drives, c.at, c.chunks, c.last, c.unsure = true, drives, Cursor{}, nil, false, false
	}
	for done < censusStep {
		if len(c.chunks) == 0 {
			if c.last {
				if c.under = false; c.unsure {
					c.next = time.Now().Add(censusRetry)
				} else {
					c.cfg.Damage.counted(c.drives)
				}
				c.cfg.Damage.Save(true)
				return done, false, nil
			}
			if c.chunks, c.at, err = c.cfg.Named.Named(ctx, c.at); err != nil {
				return done, false, err
			}
			c.last = c.at == Cursor{}
			if done++; len(c.chunks) == 0 {
				continue
			}
		}
		if err := c.count(ctx, t, &c.chunks[0]); err != nil {
			return done, false, err
		}
		c.chunks = c.chunks[1:]
		done++
	}
	return done, true, nil
}

// count checks whether the shards that reads use exist for a chunk. If one is missing, it checks what is left.
func (c *Census) count(ctx context.Context, t *cluster.Topology, n *NamedChunk) error {
	x := examiner{topology: t, stores: c.cfg.Stores, refers: c.cfg.Refers}
	d, unsure := x.examine(ctx, n.Owner, n.Ref, (1<<n.Ref.K-1)&^n.Ref.Missing)
	if ctx.Err() != nil || d.Shards == 0 && !d.Lost && (unsure == nil || x.readable(ctx, n.Owner, n.Ref)) {
		return ctx.Err()
	}
	// The chunk may have been removed or moved since its row was read.
	ref, err := c.cfg.Refers.Ref(ctx, n.Owner, storage.ChunkID(n.Ref.Id))
	if err != nil || ref == nil {
		return err
	}
	x.topology = c.cfg.Topology()
	d, unsure = x.confirm(ctx, n.Owner, ref, 1<<(ref.K+ref.M)-1)
	if !d.Lost && (d.Shards != 0 || unsure != nil) && !x.readable(ctx, n.Owner, ref) {
		c.unsure = true
	}
	if d.Shards == 0 && !d.Lost {
		return ctx.Err()
	}
	pg := x.topology.PGs[storage.PGID(ref.Pg)]
	if !d.Lost && slices.ContainsFunc(indexesOf(d.Shards), func(i int) bool { return pg.DirtySince[i] != 0 }) {
		return nil // Resync repairs it
	}
	d.Repair = true
	c.cfg.Damage.Found(d)
	return ctx.Err()
}

// readable reports whether drives that respond have enough shards of the first stripe of a chunk.
func (x *examiner) readable(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) bool {
	pg, intact := x.topology.PGs[storage.PGID(ref.Pg)], 0
	for i := 0; i < min(len(pg.Drives), int(ref.K+ref.M)) && intact < int(ref.K); i++ {
		if h, _ := x.shard(ctx, owner, ref, &pg, 0, i); h == good {
			intact++
		}
	}
	return intact == int(ref.K)
}
