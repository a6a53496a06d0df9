package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// NamedChunk is a chunk with its owner.
type NamedChunk struct {
	Owner storage.Owner
	Ref   *metapb.ChunkRef
	Class storage.StorageClass // whose placement groups its version uses; "" for an upload in progress

	Version, Upload string // the ID that clients see: of its version, or of its upload in progress
}

// Named iterates over all chunks to which rows refer.
type Named interface {
	// Named returns the chunks of some rows after a place, and the place from which to continue. The zero place comes
	// before all others, and is returned at the end. A place without a key is the end of its bucket, and one
	// without a sequence is before its key.
	Named(ctx context.Context, after Cursor) (chunks []NamedChunk, next Cursor, err error)
}

// Cursor is a position in the iteration.
type Cursor struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
	Upload bool // Seq is an upload's
}

// CensusMeta is the metadata plane as used by Census: repairadapter.Meta.
type CensusMeta interface {
	Referrer
	// NamedChunks returns a new iteration.
	NamedChunks() Named
	// EstimateChunks returns about how many chunks an iteration has.
	EstimateChunks(ctx context.Context) int64
}

// Reviewer looks at the chunks that a census reads: Reencoder.
type Reviewer interface {
	// Review gets each batch of chunks. It must not block.
	Review([]NamedChunk)
}

// CensusPeers are the nodes of a cluster, one of which may have begun the pass.
type CensusPeers interface {
	// CensusSnapshots returns the result of Census.Snapshot on these nodes.
	CensusSnapshots(ctx context.Context) [][]byte
}

// CensusConfig is the configuration of a Census. The fields up to Reviewer are required.
type CensusConfig struct {
	Damage   *DamageRegistry
	Meta     CensusMeta
	Cluster  Cluster
	Rest     RestSchedule
	Reviewer Reviewer
	Peers    CensusPeers      // nil in a single-node store
	Progress Progress         // nil: a restart begins a new pass
	Now      func() time.Time // wall clock; default time.Now
	Every    time.Duration    // period of the passes; default ScrubPassEvery
}

// Census is the worker that checks for every object whether the shards from which it is read exist. Scrub and Resync
// use the lists of the drives, so they cannot notice a chunk without any remaining shard. A pass runs whenever
// placement groups got other drives and these have been filled, because only then can entire chunks be lost. Otherwise,
// passes are as frequent as those of scrub. For each chunk, Census reads one header, and looks for k shards of
// the first stripe in the drives' indexes.
//
// The parts of its walk are the intervals of keys that the ranges had when the pass began. If drives change meanwhile,
// the pass continues, so that every object has its turn. But only the next one counts as a check of the new drives.
type Census struct {
	cfg    CensusConfig
	walker *walker.Walker[censusPosition]
	turns  syncx.KeyedMutex[storage.DriveID]
	here   bool      // in the latest step
	copied time.Time // when Peers was last called
	due    time.Time // since when a pass waits for resting drives; zero: none does
}

// censusPosition is the position of a pass in one interval of keys.
type censusPosition struct {
	At     savedCursor  `json:"at"`
	End    *savedCursor `json:"end,omitempty"`   // nil: after the last key
	Again  *savedCursor `json:"again,omitempty"` // before the first chunk that depends on drives that did not respond
	Drives uint64       `json:"drives"`          // DrivesOf when the pass began
}

// savedCursor is a Cursor for JSON, which would change a string that is not UTF-8.
type savedCursor struct {
	Bucket storage.BucketID `json:"bucket"`
	Key    []byte           `json:"key,omitempty"`
	Seq    storage.Seq      `json:"seq,omitempty"`
	Upload bool             `json:"upload,omitempty"`
}

// endsBefore reports whether a key is beyond the interval.
func (p *censusPosition) endsBefore(bucket storage.BucketID, key storage.Key) bool {
	return p.End != nil && cmp.Or(cmp.Compare(bucket, p.End.Bucket), cmp.Compare(key, storage.Key(p.End.Key))) >= 0
}

const (
	censusPartsMax = 16        // each keeps a batch of chunks in memory
	censusCopyTime = time.Hour // the most work that is repeated if the node that runs the census fails

	// A batch ends after this many pages or chunks. It takes as long as its busiest drive. Small objects that were written
	// together share a placement group, so a single page would leave many drives idle.
	censusBatchPages, censusBatchChunks = 4, 4000
)

// NewCensus returns a Census.
func NewCensus(cfg CensusConfig) *Census {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Every = defDur(cfg.Every, ScrubPassEvery)
	c := &Census{cfg: cfg, copied: time.Now()}
	c.walker = walker.New(walker.Config[censusPosition]{
		Name: "census", Period: cfg.Every, Share: walker.ShareUsual, File: cfg.Progress, Now: cfg.Now,
		Fixed: true, Parts: c.parts, Ready: c.ready, Walk: c.walk, End: c.end,
	})
	return c
}

// Name returns the name of the worker.
func (c *Census) Name() string { return c.walker.Name() }

// Status returns the progress, if this node runs the census.
func (c *Census) Status() walker.Status {
	if !c.cfg.Cluster.Coordinates() {
		return walker.Status{}
	}
	return c.walker.Status()
}

// Snapshot returns the position from which another node may continue. There is none while this node knows of lost
// chunks: the other node would skip them, and their records could get lost with this one.
func (c *Census) Snapshot() []byte {
	running := func() bool { return !c.walker.Status().Began.IsZero() }
	before := running()
	b, err := c.walker.Snapshot()
	if s := c.cfg.Damage.Summary(); err != nil || (before || running()) && len(s.Damage) > 0 && s.Damage[0].Lost {
		return nil
	}
	return b
}

// DrivesOf returns a checksum of the drives of all placement groups. It changes if a drive was replaced, rolled
// back, or removed without a replacement. It also changes with a restore or a recovery, whose rows may name shards
// that these drives no longer have.
func DrivesOf(t *topology.Topology) uint64 {
	ids := map[storage.DriveID]bool{}
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			if t.Drives[id].State != topology.DriveRemoved {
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
func filling(t *topology.Topology) bool {
	for _, pg := range t.PGs {
		if slots, _ := dirtySlots(t, &pg); len(slots) > 0 {
			return true
		}
	}
	return false
}

// searching reports whether Relink may still find data that rows lack.
func searching(t *topology.Topology) bool { return t.Relink != 0 }

// Step implements worker.Worker.
func (c *Census) Step(ctx context.Context) (int64, bool, error) {
	here := c.cfg.Cluster.Coordinates()
	if c.cfg.Peers != nil && (here && !c.here || !here && time.Since(c.copied) >= censusCopyTime) {
		for _, snapshot := range c.cfg.Peers.CensusSnapshots(ctx) {
			c.walker.Adopt(snapshot)
		}
		c.copied = time.Now()
	}
	if c.here = here; here && c.needsPass() {
		if !c.awaitsWindow() {
			c.walker.Begin()
		}
	} else if here {
		c.due = time.Time{}
		c.walker.Abandon()
	}
	return 0, false, c.walker.Run(ctx)
}

// awaitsWindow reports whether a regular pass should not begin yet, because drives rest. It waits for two days at most,
// in case they are never awake together.
func (c *Census) awaitsWindow() bool {
	if !c.cfg.Rest.AnyDriveRests() || c.cfg.Damage.looked().Drives != DrivesOf(c.cfg.Cluster.Topology()) {
		return false
	}
	if c.due.IsZero() {
		c.due = time.Now()
	}
	return time.Since(c.due) < 2*c.cfg.Every/ScrubPassDays
}

// needsPass reports whether neither a pass nor a verification has checked the present drives within the period.
func (c *Census) needsPass() bool {
	t, l := c.cfg.Cluster.Topology(), c.cfg.Damage.looked()
	old := func(at time.Time) bool { return topology.Ago(at, c.cfg.Now()) >= c.cfg.Every }
	return len(t.PGs) > 0 && (l.Drives != DrivesOf(t) || old(l.Verified) && (old(l.Counted) || c.walker.Due()))
}

func (c *Census) ready() bool {
	t := c.cfg.Cluster.Topology()
	return c.cfg.Cluster.Coordinates() && !searching(t) && c.needsPass() && (c.walker.Status().Parts > 0 || !filling(t))
}

// parts cuts the keys at the starts of ranges. Each part ends where the next one begins, so they cover all keys even if
// the topology is outdated.
func (c *Census) parts(ctx context.Context) ([]walker.Part[censusPosition], error) {
	t, starts := c.cfg.Cluster.Topology(), []topology.Pos{{}}
	for _, g := range t.Groups {
		starts = append(starts, g.Bounds.Start)
	}
	slices.SortFunc(starts, topology.Pos.Compare)
	starts = slices.Compact(starts)
	parts, drives := make([]walker.Part[censusPosition], min(len(starts), censusPartsMax)), DrivesOf(t)
	size := c.cfg.Meta.EstimateChunks(ctx) / int64(len(parts))
	for i := range parts {
		start := starts[i*len(starts)/len(parts)]
		at := savedCursor{Bucket: start.Bucket, Key: []byte(start.Key)}
		parts[i] = walker.Part[censusPosition]{Name: fmt.Sprint(i), Size: size, Start: censusPosition{At: at, Drives: drives}}
		if i > 0 {
			parts[i-1].Start.End = &at
		}
		if i > 0 && start.Key == "" {
			parts[i].Start.At.Bucket-- // the end of the bucket before
		}
	}
	return parts, nil
}

// readBatch returns the chunks of the next pages, and the place from which to continue. The error of a later page is
// left to the next call, so that the chunks before it are checked.
func (p *censusPosition) readBatch(ctx context.Context, named Named) ([]NamedChunk, Cursor, error) {
	chunks, next, err := named.Named(ctx, Cursor{p.At.Bucket, storage.Key(p.At.Key), p.At.Seq, p.At.Upload})
	for pages := 1; err == nil && pages < censusBatchPages && len(chunks) < censusBatchChunks; pages++ {
		if next == (Cursor{}) || p.endsBefore(next.Bucket, next.Key) {
			break
		}
		more, after, err := named.Named(ctx, next)
		if err != nil {
			break
		}
		chunks, next = slices.Concat(chunks, more), after
	}
	return chunks, next, err
}

func (c *Census) walk(ctx context.Context, cursor *walker.Cursor[censusPosition]) error {
	pos, named := cursor.Position(), c.cfg.Meta.NamedChunks()
	for {
		began, at := time.Now(), pos.At
		chunks, next, err := pos.readBatch(ctx, named)
		if err = cmp.Or(err, cursor.Rest(ctx, began)); err != nil {
			return err
		}
		chunks = slices.DeleteFunc(chunks, func(n NamedChunk) bool { return pos.endsBefore(n.Owner.Bucket, n.Owner.Key) })
		c.cfg.Reviewer.Review(chunks)
		suspects := c.suspects(ctx, cursor, chunks)
		for i := range suspects {
			began := time.Now()
			known, err := c.count(ctx, &suspects[i])
			if err = cmp.Or(err, cursor.Rest(ctx, began)); err != nil {
				return err
			}
			if !known && pos.Again == nil {
				pos.Again = &at
			}
		}
		if len(suspects) > 0 {
			c.cfg.Damage.Save(true) // before the position, or a crash would lose the findings
		}
		if next != (Cursor{}) && !pos.endsBefore(next.Bucket, next.Key) {
			pos.At = savedCursor{next.Bucket, []byte(next.Key), next.Seq, next.Upload}
			cursor.Advance(ctx, pos, int64(len(chunks)))
			continue
		}
		if pos.Again == nil {
			cursor.Advance(ctx, pos, int64(len(chunks)))
			return nil
		}
		pos.At, pos.Again = *pos.Again, nil
		cursor.Advance(ctx, pos, 0)
		return errs.New(errs.Unavailable, "census", "", "some objects cannot be checked until their drives respond")
	}
}

func (c *Census) end(_ context.Context, last map[string]censusPosition) error {
	drives := DrivesOf(c.cfg.Cluster.Topology())
	for _, pos := range last {
		if pos.Drives != drives {
			return nil
		}
	}
	c.cfg.Damage.counted(drives)
	c.cfg.Damage.Save(true)
	return nil
}

// count checks what is left of a chunk, and records its damage. known is false if it may be lost, depending on drives
// that did not respond.
func (c *Census) count(ctx context.Context, n *NamedChunk) (known bool, err error) {
	// The chunk may have been removed or moved since its row was read.
	ref, err := c.cfg.Meta.Ref(ctx, n.Owner, storage.ChunkID(n.Ref.Id))
	if err != nil || ref == nil {
		return true, err
	}
	x := examiner{topology: c.cfg.Cluster.Topology(), cluster: c.cfg.Cluster, refers: c.cfg.Meta}
	d, unsure := x.confirm(ctx, n.Owner, ref, 1<<(ref.K+ref.M)-1)
	known = d.Lost || d.Shards == 0 && unsure == nil || x.readable(ctx, n.Owner, ref)
	pg := x.topology.PGs[storage.PGID(ref.Pg)]
	leftToResync := slices.ContainsFunc(indexesOf(d.Shards), func(i int) bool { return isDirty(&pg, i) })
	if d.Lost || d.Shards != 0 && !leftToResync {
		d.Repair = true
		c.cfg.Damage.Found(d)
	}
	return known, ctx.Err()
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
