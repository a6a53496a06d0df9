// Package garbage reclaims space: it removes the chunks from the drives that committed commands
// deleted. No other part of cairn does that for rows (for orphans, see storage/repair).
//
// Nothing is deleted on suspicion. A chunk is removed only if a garbage row names it, and only the
// commands that deleted the chunk's last reference write garbage rows. The order for every row is
//
//	read the row linearizably -> no read in progress holds its write
//	  -> every drive of its placement group recorded the removal, durably
//	  -> drop the row by a command
//
// Every step can be repeated. A crash between two steps leaves the row, and the next collector,
// here or on another node, starts over with it. Drives answer a repeated removal like the first
// one.
//
// A row stays while a drive of its placement group does not respond. New rows of such a group are
// sent once to the drives that do respond, so that these free the space. Then the group pauses for
// a back-off that doubles up to BlockMax.
//
// Deleting a multipart object or aborting an upload writes one doomed row. The collector expands it
// into garbage rows in bounded commands, with the same rule for readers, because they read part
// rows during a download.
package garbage

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ID orders the garbage rows of a range. A new row never has a lower ID than a row that was read before, because the
// sequence of a range only increases. The zero ID comes before all others.
type ID struct {
	Seq storage.Seq
	N   uint32
}

// Compare compares two IDs.
func (a ID) Compare(b ID) int {
	switch {
	case a.Seq != b.Seq && a.Seq < b.Seq, a.Seq == b.Seq && a.N < b.N:
		return -1
	case a == b:
		return 0
	}
	return 1
}

// Row is a garbage row.
type Row struct {
	ID  ID
	Row *metapb.GarbageRow // read-only
}

// DoomedID identifies a doomed row.
type DoomedID struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
}

// Doomed is a doomed row: an upload that must be expanded into garbage.
type Doomed struct {
	ID  DoomedID
	Row *metapb.DoomedRow // read-only
}

// Meta is the metadata plane as used by the collector. Each method concerns one range, which is identified by its
// group. All methods return errors of package errs and may be repeated.
type Meta interface {
	// Ranges returns the ranges for which this node is responsible: those whose leader is on this node. It does no harm if
	// two nodes work on the same range.
	Ranges() []topology.GroupID
	// Garbage returns at most rowsMax garbage rows after the given ID, in order. The read is linearizable.
	Garbage(ctx context.Context, g topology.GroupID, after ID, rowsMax int) ([]Row, error)
	// DropGarbage drops at most 1000 rows whose chunks every drive has removed. It ignores rows that do not exist.
	DropGarbage(ctx context.Context, g topology.GroupID, ids []ID) error
	// Doomed returns at most rowsMax doomed rows. The read is linearizable.
	Doomed(ctx context.Context, g topology.GroupID, rowsMax int) ([]Doomed, error)
	// ExpandDoomed turns up to rowsMax part rows of the given doomed rows (at most 1000), and of no others, into garbage
	// rows. more reports whether some part rows remain.
	ExpandDoomed(ctx context.Context, g topology.GroupID, only []DoomedID, rowsMax int) (more bool, err error)
	// Sweep checks up to rowsMax outcome and completed-upload rows and drops those that have expired. more reports whether
	// the round over all rows is not complete yet. Since Sweep is a command, it also advances range time in a range
	// without writes.
	Sweep(ctx context.Context, g topology.GroupID, rowsMax int) (more bool, err error)
}

// Plane is the data plane as used by the collector: chunkio.Plane.
type Plane interface {
	// Remove makes every drive of the chunks' placement groups, including previous ones, record that the chunks are
	// removed. done reports whether all drives have recorded it durably, except drives that the system group has
	// permanently removed. Remove may be repeated.
	Remove(ctx context.Context, refs []*metapb.ChunkRef) (done bool, err error)
}

// Pins reports which writes are being read on any gateway. pins.Registry does so for one gateway.
type Pins interface {
	// Quiesce waits until the reads that began before the call have named their writes. It returns a function that reports
	// whether one of these reads holds a write; see package pins. After an error, nothing may be removed.
	Quiesce(ctx context.Context) (held func(storage.WriteID) bool, err error)
}

// RestSchedule says which work waits because hard disks rest: controller.Controller.
type RestSchedule interface {
	// RemovalWaits reports whether the rows of a placement group wait until its drives wake.
	RemovalWaits(storage.PGID) bool
	// MetadataRests reports whether a command would wake drives. Sweeps then wait.
	MetadataRests() bool
}

// Config is the configuration of a Collector. Meta, Plane, Pins and Rest are required. Zero values are replaced by the
// defaults given here.
type Config struct {
	Meta   Meta
	Plane  Plane
	Pins   Pins
	Rest   RestSchedule
	Logger *slog.Logger // nil disables logging
	// Needed is called after rows of a range were read. Its result reports whether one must wait for an off-site
	// repository, like one that is being read. nil: none does.
	Needed func(context.Context, topology.GroupID) func(Row) bool

	PageRows       int           // garbage rows read at a time; default and maximum 1000
	RemoveChunks   int           // approximate number of chunks in one removal; default 4096
	ExpandRows     int           // part rows expanded in one command; default 1000
	SweepRows      int           // rows checked by one sweep command; default 2000
	SweepEvery     time.Duration // interval between rounds of sweeping; default 1 min
	QuiesceTimeout time.Duration // how long to wait until reads in progress have named their writes; default 30 s
	PinRetry       time.Duration // minimum time before rows held by readers are checked again; default 2 s
	BlockMin       time.Duration // first backoff for a placement group whose drives did not all respond; default 1 s
	BlockMax       time.Duration // longest backoff; default 5 min
}

const dropRowsMax = 1000 // rows in one DropGarbage or ExpandDoomed command (design rule 11)

func (c *Config) setDefaults() {
	def := func(v *int, d, most int) {
		if *v <= 0 || *v > most {
			*v = d
		}
	}
	def(&c.PageRows, dropRowsMax, dropRowsMax)
	def(&c.RemoveChunks, 4096, 1<<16)
	def(&c.ExpandRows, 1000, 2000)
	def(&c.SweepRows, 2000, 2000)
	for _, d := range []struct {
		v *time.Duration
		d time.Duration
	}{
		{&c.SweepEvery, time.Minute}, {&c.QuiesceTimeout, 30 * time.Second}, {&c.PinRetry, 2 * time.Second},
		{&c.BlockMin, time.Second}, {&c.BlockMax, 5 * time.Minute},
	} {
		if *d.v <= 0 {
			*d.v = d.d
		}
	}
	if c.Needed == nil {
		c.Needed = func(context.Context, topology.GroupID) func(Row) bool { return func(Row) bool { return false } }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Collector is the garbage collection worker. Run its Step in a worker.Runner with an interval of a few seconds, and
// wake it after deletions. Step is not safe for concurrent use, but Stats is.
type Collector struct {
	cfg    Config
	ranges map[topology.GroupID]*rangeState
	next   int // the range with which the next step begins
	blocks blocks
	mu     struct {
		sync.Mutex
		stats Stats
	}

	sweepAt time.Time // see nextSweep
}

// Stats is shown by the status command. The counts begin at the start of the process unless noted otherwise.
type Stats struct {
	RowsDropped   int64
	ChunksRemoved int64
	UploadsHeld   int // at the latest check: doomed uploads held by readers
	RowsHeld      int // at the latest full check: rows held by readers
	RowsBlocked   int // at the latest full check: rows with drives that did not acknowledge the removal
	RowsBad       int // at the latest full check: invalid rows; they are never dropped
	Blocked       []Blocked
}

// rangeState is the collector's state of a range. The collector can rebuild it after a loss.
type rangeState struct {
	frontier  ID            // the collector has seen the rows up to this ID
	cursor    ID            // the rows up to this ID were seen in this round; equal to frontier when the round has caught up
	revisit   time.Time     // when to start a new round at the beginning; zero if no row was skipped
	kept      kept          // of this round
	spent     time.Duration // time spent on this round
	unblocked uint64        // blocks.generation at the start of this round
	sweepAt   time.Time
	resting   []storage.PGID // groups whose rows this round has skipped because of RestSchedule.RemovalWaits
}

// kept counts the rows that a round did not drop.
type kept struct{ held, blocked, bad int }

// revisitShare limits the time that the collector spends on checking skipped rows again: to one part in revisitShare.
const revisitShare = 20

// New returns a Collector.
func New(cfg Config) *Collector {
	cfg.setDefaults()
	return &Collector{
		cfg: cfg, ranges: make(map[topology.GroupID]*rangeState),
		blocks: blocks{min: cfg.BlockMin, max: cfg.BlockMax, m: make(map[storage.PGID]*block)},
	}
}

// Name returns the name of the worker.
func (c *Collector) Name() string { return "garbage" }

// Left returns the known number of waiting rows.
func (c *Collector) Left() (int64, bool) {
	s := c.Stats()
	return int64(s.RowsHeld + s.RowsBlocked), true
}

// Stats returns the current statistics of the collector.
func (c *Collector) Stats() Stats {
	c.mu.Lock()
	s := c.mu.stats
	c.mu.Unlock()
	s.Blocked = c.blocks.list()
	return s
}

// Unblock clears the backoffs of placement groups. Call it when a drive has returned or was permanently removed.
func (c *Collector) Unblock() { c.blocks.expire() }

// Step collects one page of garbage in every range. A failure in one range does not affect the others.
func (c *Collector) Step(ctx context.Context) (done int64, more bool, err error) {
	groups := c.cfg.Meta.Ranges()
	for g := range c.ranges {
		if !slices.Contains(groups, g) {
			delete(c.ranges, g)
		}
	}
	var failed []error
	for i := range groups {
		g := groups[(i+c.next)%len(groups)]
		rs := c.ranges[g]
		if rs == nil {
			rs = &rangeState{}
			c.ranges[g] = rs
		}
		n, m, err := c.stepRange(ctx, g, rs)
		done, more = done+n, more || m
		if ctx.Err() != nil {
			return done, more, ctx.Err()
		}
		if err != nil {
			failed = append(failed, errs.Wrap(errs.KindOf(err), "garbage", "", err))
		}
	}
	c.next++
	c.publish()
	return done, more, errors.Join(failed...)
}

// publish adds the counts of skipped rows of all ranges to the statistics.
func (c *Collector) publish() {
	var sum kept
	for _, rs := range c.ranges {
		sum.held += rs.kept.held
		sum.blocked += rs.kept.blocked
		sum.bad += rs.kept.bad
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.RowsHeld, c.mu.stats.RowsBlocked, c.mu.stats.RowsBad = sum.held, sum.blocked, sum.bad
}

func (c *Collector) stepRange(ctx context.Context, g topology.GroupID, rs *rangeState) (done int64, more bool, err error) {
	now := time.Now()
	woke := slices.ContainsFunc(rs.resting, func(pg storage.PGID) bool { return !c.cfg.Rest.RemovalWaits(pg) })
	if gen := c.blocks.generation(); woke || !rs.revisit.IsZero() && (!now.Before(rs.revisit) || gen != rs.unblocked) {
		rs.cursor, rs.revisit, rs.kept, rs.spent, rs.unblocked = ID{}, time.Time{}, kept{}, 0, gen
		rs.resting = nil
	}
	defer func() { rs.spent += time.Since(now) }()
	doomed, err := c.cfg.Meta.Doomed(ctx, g, dropRowsMax)
	if err != nil {
		return 0, false, err
	}
	rows, err := c.cfg.Meta.Garbage(ctx, g, rs.cursor, c.cfg.PageRows)
	if err != nil {
		return 0, false, err
	}
	if len(doomed)+len(rows) > 0 {
		// One call of quiesce covers both lists, because both were read before it.
		held, err := c.quiesce(ctx)
		if err != nil {
			return 0, false, err
		}
		n, m, err := c.expand(ctx, g, doomed, held)
		done, more = done+n, more || m
		if err != nil {
			return done, false, err
		}
		n, err = c.collect(ctx, g, rs, rows, held)
		done += n
		if err != nil {
			return done, false, err
		}
	} else {
		c.setUploadsHeld(0)
	}
	more = more || len(rows) == c.cfg.PageRows
	if len(rows) < c.cfg.PageRows {
		c.endRound(rs)
	}
	if !now.Before(rs.sweepAt) && !c.cfg.Rest.MetadataRests() {
		m, err := c.cfg.Meta.Sweep(ctx, g, c.cfg.SweepRows)
		if err != nil {
			return done, false, err
		}
		if !m {
			rs.sweepAt = c.nextSweep(now)
		}
		more = more || m
	}
	return done, more, nil
}

// nextSweep returns the same time for all ranges. Sweeps at different times would leave the drives no pause in which
// they could begin to rest.
func (c *Collector) nextSweep(now time.Time) time.Time {
	if !now.Before(c.sweepAt) {
		c.sweepAt = now.Add(c.cfg.SweepEvery)
	}
	return c.sweepAt
}

func (c *Collector) quiesce(ctx context.Context) (func(storage.WriteID) bool, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.QuiesceTimeout)
	defer cancel()
	return c.cfg.Pins.Quiesce(ctx)
}

// endRound schedules the next check of the skipped rows.
func (c *Collector) endRound(rs *rangeState) {
	now := time.Now()
	soonest := now.Add(revisitShare * rs.spent)
	plan := func(at time.Time) {
		if at.Before(soonest) {
			at = soonest
		}
		if rs.revisit.IsZero() || at.Before(rs.revisit) {
			rs.revisit = at
		}
	}
	if rs.kept.held > 0 {
		plan(now.Add(c.cfg.PinRetry))
	}
	if rs.kept.blocked > 0 {
		plan(c.blocks.earliest())
	}
}

// expand turns doomed uploads without readers into garbage.
func (c *Collector) expand(ctx context.Context, g topology.GroupID, doomed []Doomed, held func(storage.WriteID) bool) (int64, bool, error) {
	var only []DoomedID
	for _, d := range doomed {
		if w, ok := writeID(d.Row.GetPinWrite()); ok && held(w) {
			continue
		}
		only = append(only, d.ID)
	}
	c.setUploadsHeld(len(doomed) - len(only))
	if len(only) == 0 {
		return 0, false, nil
	}
	if _, err := c.cfg.Meta.ExpandDoomed(ctx, g, only, c.cfg.ExpandRows); err != nil {
		return 0, false, err
	}
	return 1, true, nil // there is garbage to collect now, and perhaps more to expand
}

func (c *Collector) setUploadsHeld(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.UploadsHeld = n
}

// writeID returns ok = false for a row that names no write. No reader can hold such a row.
func writeID(b []byte) (w storage.WriteID, ok bool) {
	if len(b) != len(w) {
		return w, false
	}
	copy(w[:], b)
	return w, !w.IsZero()
}
