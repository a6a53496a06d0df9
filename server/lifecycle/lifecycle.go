// Package lifecycle is the worker for the buckets' lifecycle rules. It removes versions, delete
// markers and uploads, and moves versions to other storage classes. Package s3api/rules/lifecycle
// evaluates the rules, and this package finds the objects and carries out the actions.
//
// # Rounds
//
// A node works for the ranges that it leads. A round reads the rows of every bucket with rules in
// each of these ranges. Actions become due at midnight, so there is a round at each midnight. There
// are additional rounds at dates in rules, when the configuration of buckets or the ranges led here
// have changed, and some time after a round that did something or could not do something.
//
// A round reads only rows and never opens an object. Expired objects are removed immediately, some
// hundreds in each command. Moves are only noted at first. They follow after that, read the same
// rows again from the first one to be moved, and continue over later rounds, so that a large move
// does not delay expirations.
//
// # Conditions
//
// A command names the generation of the configuration on which the decision is based, and each
// version by its sequence and nonce. The range rejects everything that has changed (Conflict). So
// the removal or extension of a rule takes effect when it is acknowledged. All work can be
// repeated, and interrupted at any time.
//
// # Why there is no index of due dates
//
// An index would cost every PUT a row, and a new rule would have to rewrite it for a billion keys.
// Instead, each round reads all rows of the buckets that have rules. Actions are due at midnight,
// so rounds are rare where nothing changes.
//
// # Moves to another class
//
// A move has two phases. The data is read, verified and written as new chunks. Every shard must be
// durable, because the smaller quorum of client writes is not enough here, and is read back and
// compared. Then one command replaces the chunks in the row if nothing has changed since. A crash
// before that leaves chunks without an owner, which scrub removes, and a crash after it leaves one
// valid copy. If both classes have the same target, only the name changes. The same applies to a
// remote class, and to data that is off-site: Config.Remote moves it afterwards.
//
// Moves run concurrently, limited by their bytes in flight (window.go). They are background work, so
// drives serve clients first. A node moves two objects at a time, or up to 64 if together they fit
// into an eighth of --buffer-bytes. A version that cannot be read is tried again in the next round.
// If an object cannot be stored in its new class, all moves from that bucket to that class pause
// for up to ten minutes.
//
// INTELLIGENT_TIERING is a class whose rows name a tier. Moving between tiers is the same two-phase
// move, and no other part of the store knows about tiers. The counters show which buckets have such
// versions, so others cost nothing.
package lifecycle

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/pins"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/topology"
)

// Bucket is a bucket with rules, or with versions of INTELLIGENT_TIERING.
type Bucket struct {
	ID         storage.BucketID
	Name       string
	Owner      string // owner of new delete markers
	Versioning metapb.Versioning
	Generation uint64                  // of the configuration
	Rules      *metapb.LifecycleConfig // read-only; nil: none
	Tiered     bool                    // there are versions in INTELLIGENT_TIERING
	Tiering    []*metapb.TieringConfig // read-only
}

// Meta is the part of the metadata plane that the worker uses: StoreMeta. All calls can be repeated.
type Meta interface {
	// Ranges returns the ranges that this node works for: those whose leader is here.
	Ranges() []topology.GroupID
	// Config returns a number that changes whenever the result of Buckets does. It is cheap.
	Config(ctx context.Context) (uint64, error)
	// Buckets returns the buckets with rules, and the existing ones of tiered, as this node knows them. If a generation
	// differs from that of a range, the range rejects commands with it. Buckets leaves the field Tiered unset.
	Buckets(ctx context.Context, tiered []storage.BucketID) ([]Bucket, error)
	// Tiered returns the buckets with versions in INTELLIGENT_TIERING, in order. It asks all ranges for their counters. If
	// it returns an error, it also returns those candidates that it could determine.
	Tiered(ctx context.Context) ([]storage.BucketID, error)
	// Scan calls rangestate.View.Lifecycle in a range that is led here. It calls begin with the range's time before the
	// first row, and again if the scan starts over.
	Scan(ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int,
		begin func(timeMS int64), row func(*rangestate.LifecycleRow) (more bool)) (next *rangestate.LifecyclePos, err error)
	// Expire proposes the command Expire. The results are in the order of its entries. Conflict: the configuration has
	// changed.
	Expire(ctx context.Context, g topology.GroupID, op *metapb.ExpireOp) ([]*metapb.RangeResult, error)
	// Version reads a version linearizably. It returns nil if the version no longer exists. The caller owns the row.
	Version(ctx context.Context, b storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error)
	// Parts returns the rows of a multipart version's parts with numbers above after, in order and with their data, or nil
	// at the end. NotFound: the version no longer exists.
	Parts(ctx context.Context, b storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int) ([]*metapb.PartRow, error)
	// Rewrite proposes the command RewriteData. Conflict: the data on which the decision was based has changed or no
	// longer exists.
	Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error
}

// Cluster is what the worker knows about drives and nodes: controller.Controller.
type Cluster interface {
	// Topology returns the newest snapshot.
	Topology() *topology.Topology
	// InSession reports whether this node may read data. The worker asks after it has registered a read.
	InSession() bool
	// MoveWaits reports whether a move to a class should wait for its drives to wake. It waits at most until midnight.
	MoveWaits(storage.StorageClass) bool
}

// Clock is the store's time: multiraft.Host.
type Clock interface {
	// Time returns the time that determines when actions are due. While it is unknown, nothing is due.
	Time() topology.Time
	// Youngest returns the latest time at which data may have been written whose row contains the time ms.
	Youngest(ms int64) int64
}

// Keys decrypts data: objects.Store.
type Keys interface {
	// Opened returns the data plane for encrypted data whose key is available, so that the data can be compressed, or
	// stored without compression. After an error, the data is moved as it is stored.
	Opened(ctx context.Context, h *objects.Held) (*compress.Plane, error)
}

// ExpiryGuard holds the rules back after a restore of the metadata: failover.Service.
type ExpiryGuard interface {
	// MayExpire returns an error while the rules may be outdated. Then they do nothing.
	MayExpire(ctx context.Context) error
}

// Homes knows which site a bucket belongs to: failover.Confirmer.
type Homes interface {
	// Confirm returns an error if another site may have taken over a bucket. Then no version of it expires.
	Confirm(ctx context.Context, bucket string) error
}

// Remote moves data to and from off-site repositories, once its version has the class: tier.Mover.
type Remote interface {
	// IsRemote reports whether the data of a class belongs in a repository.
	IsRemote(ctx context.Context, class storage.StorageClass) (bool, error)
	// Notice announces that a version of a bucket has got such a class.
	Notice(storage.BucketID)
}

// Config configures a Worker. The fields up to BirthMS are required, except Shards and Remote.
// The others have defaults.
type Config struct {
	Meta    Meta
	Plane   rewrite.Plane
	Shards  rewrite.ShardReader // may be nil
	Pins    *pins.Registry
	Cluster Cluster
	Clock   Clock
	Keys    Keys
	Expiry  ExpiryGuard
	Homes   Homes
	Remote  Remote       // may be nil
	BirthMS func() int64 // the last known range time: the birth time of chunks
	Day     time.Duration
	Rand    func() uint64 // default math/rand/v2
	Logger  *slog.Logger  // nil: no log

	MoveBytes  int64         // of the versions that are moved at the same time; default 12 MiB
	QueueMax   int           // moves queued from one scan; default 1024
	PageRows   int           // rows read in one step; default 5000
	RoundEvery time.Duration // between rounds while there is work; default 1 min
	RoundMax   time.Duration // between rounds that could do none of the due work; default 10 min
	RulesMax   int           // rules listed in the status; default 10,000
	BackoffMin time.Duration // pause before more moves of a bucket to a class after one could not be stored; default 5 s
	BackoffMax time.Duration // default 10 min
}

func (c *Config) setDefaults() {
	c.Day = cmp.Or(c.Day, 24*time.Hour)
	c.MoveBytes, c.QueueMax = cmp.Or(c.MoveBytes, 12<<20), cmp.Or(c.QueueMax, 1024)
	c.PageRows, c.RulesMax = cmp.Or(c.PageRows, 5000), cmp.Or(c.RulesMax, 10_000)
	c.RoundEvery, c.RoundMax = cmp.Or(c.RoundEvery, time.Minute), cmp.Or(c.RoundMax, 10*time.Minute)
	c.BackoffMin, c.BackoffMax = cmp.Or(c.BackoffMin, 5*time.Second), cmp.Or(c.BackoffMax, 10*time.Minute)
	if c.Rand == nil {
		c.Rand = rand.Uint64
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Worker applies the rules. Status and Left are safe for concurrent use, Step is not.
type Worker struct {
	cfg     Config
	buckets map[storage.BucketID]*bucket
	led     []topology.GroupID // ranges whose rows have been scanned, or will be
	reach   topology.BoundsTracker
	config  uint64             // of the configuration in buckets
	known   bool               // buckets have been read
	tiered  []storage.BucketID // buckets with versions in INTELLIGENT_TIERING at the time of the last full scan
	// tieredOther reports that buckets was read with a different value of tiered.
	tieredOther bool
	ends        []*scan // scans left in this round
	moves       []*scan // scans that follow the round
	queue       []*move
	window      window
	interrupted []*move // interrupted moves, whose parts are moved back after backAt
	backAt      time.Time
	round       round
	moving      round
	nextMS      int64     // time of the next full scan, by the store's clock
	retryAt     time.Time // time of a full scan because of completed or failed actions; zero: not needed
	inRow       int       // consecutive rounds that could do none of the due work
	blocked     map[route]*block
	status      board
	rewriter    rewrite.Rewriter
	// mayWake is set until the moves of the round at midnight are done, however long its scans take. The first round in
	// a range counts as such, because a restart may have interrupted that one.
	mayWake bool
	// postponed are the classes whose moves wait for Cluster.MoveWaits. They are in no queue.
	postponed []storage.StorageClass
}

// bucket is a bucket with its compiled rules.
type bucket struct {
	Bucket
	rules *rules.Rules
	since int64 // ms: before that time, the rules were different, or not known here
}

// round contains the results since a scan began.
type round struct {
	active  bool
	began   time.Time
	rows    int64
	done    int64 // actions
	failed  bool  // some due actions were not done
	restart int   // how often the scan of a bucket started over because its rules had changed
}

// scan is a scan of a bucket's rows in a range.
type scan struct {
	section
	after  *rangestate.LifecyclePos // nil: the start
	moving bool
}

func (s *scan) same(o *scan) bool { return s.section == o.section }

// New returns a worker.
func New(cfg Config) *Worker {
	cfg.setDefaults()
	w := &Worker{cfg: cfg, buckets: map[storage.BucketID]*bucket{}, blocked: map[route]*block{}}
	w.rewriter = rewrite.Rewriter{
		Plane: cfg.Plane, Shards: cfg.Shards, Propose: cfg.Meta.Rewrite, BirthMS: cfg.BirthMS, Topology: cfg.Cluster.Topology,
	}
	w.window.bytesMax = cfg.MoveBytes
	w.status.init(cfg.RulesMax)
	return w
}

// Name returns the name of the worker.
func (w *Worker) Name() string { return "lifecycle" }

// Left returns the number of actions that are known to be due and have not been done.
func (w *Worker) Left() (int64, bool) { return w.status.left(), true }

// Step scans some rows and carries out the due removals among them, or it moves versions for about a second (a part of
// each multipart version). It returns the number of actions on versions and uploads.
func (w *Worker) Step(ctx context.Context) (done int64, more bool, err error) {
	err = w.plan(ctx)
	w.status.planned(err)
	if err != nil {
		return 0, false, err
	}
	w.resume()
	switch {
	case len(w.ends) > 0:
		done, err = w.step(ctx, w.ends[0])
		w.round.done += done
	case len(w.queue) > 0:
		done, err = w.moveSome(ctx)
		w.moving.done += done
	case len(w.moves) > 0:
		_, err = w.step(ctx, w.moves[0])
	}
	if err != nil {
		return done, false, err
	}
	w.finish()
	more = len(w.ends)+len(w.queue)+len(w.moves) > 0
	w.mayWake = w.mayWake && more
	return done, more, nil
}

// plan adds the scans that are due: all of them at certain times, and those of new rules and ranges.
func (w *Worker) plan(ctx context.Context) error {
	led := w.cfg.Meta.Ranges()
	slices.Sort(led)
	w.keepRanges(led)
	if len(led) == 0 || !w.cfg.Clock.Time().Known() {
		return nil // there is no work here, and this node need not know the rules
	}
	config, err := w.cfg.Meta.Config(ctx) // read before the rules, so that the next call sees a change between the two
	if err != nil {
		return err
	}
	awake := slices.ContainsFunc(w.postponed, func(class storage.StorageClass) bool { return !w.cfg.Cluster.MoveWaits(class) })
	if awake && len(w.ends) == 0 {
		w.mayWake, w.retryAt = true, time.Now() // the drives may rest again before the scans end
	}
	tieredKnown := true
	if w.due() {
		tieredKnown = w.readTiered(ctx)
	}
	if w.tieredOther || !w.known || config != w.config {
		if err := w.read(ctx); err != nil {
			return err
		}
		w.config, w.known = config, true
	}
	w.led = w.reach.Unchanged(w.cfg.Cluster.Topology(), w.led)
	if !slices.Equal(led, w.led) {
		for _, g := range led {
			if !slices.Contains(w.led, g) { // this node has not scanned its rows yet
				w.mayWake = true
				w.scheduleScans(func(s *scan) bool { return s.group == g }, led)
			}
		}
		w.led = led
	}
	gone := func(s *scan) bool { return w.buckets[s.bucket] == nil }
	w.ends, w.moves = slices.DeleteFunc(w.ends, gone), slices.DeleteFunc(w.moves, gone)
	if w.due() {
		w.mayWake = w.mayWake || w.cfg.Clock.Time().ReachedMS(w.nextMS)
		w.retryAt, w.nextMS, w.postponed = time.Time{}, w.nextDue(), nil
		w.scheduleScans(func(*scan) bool { return true }, led)
	}
	if !tieredKnown && w.retryAt.IsZero() {
		w.retryAt = time.Now().Add(w.cfg.RoundMax)
	}
	return nil
}

// keepRanges leaves the work in all other ranges to their leaders. A multipart move that has begun continues, because
// only this node would put its parts back.
func (w *Worker) keepRanges(led []topology.GroupID) {
	w.status.leads(led)
	lost := func(g topology.GroupID) bool { return !slices.Contains(led, g) }
	lostScan := func(s *scan) bool { return lost(s.group) }
	w.led, w.ends, w.moves = slices.DeleteFunc(w.led, lost), slices.DeleteFunc(w.ends, lostScan), slices.DeleteFunc(w.moves, lostScan)
	w.queue = slices.DeleteFunc(w.queue, func(m *move) bool { return lostScan(m.scan) && m.part == 0 && !m.back })
}

// due reports whether a full scan is due. It waits until the current one has ended.
func (w *Worker) due() bool {
	now := w.cfg.Clock.Time()
	// The next midnight is never more than a day away, unless the clock was ahead when it was computed.
	midnight := now.ReachedMS(w.nextMS) || w.nextMS-now.UnixMilli() > w.cfg.Day.Milliseconds()
	return (midnight || !w.retryAt.IsZero() && !time.Now().Before(w.retryAt)) && len(w.ends) == 0
}

// readTiered reads which buckets have versions in INTELLIGENT_TIERING, and reports whether all ranges responded. If a
// range does not respond, the buckets that were known before stay.
func (w *Worker) readTiered(ctx context.Context) (ok bool) {
	ids, err := w.cfg.Meta.Tiered(ctx)
	if err != nil {
		w.status.trouble("the buckets with INTELLIGENT_TIERING", err)
		ids = slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.tiered, ids))))
	}
	w.tieredOther = w.tieredOther || !slices.Equal(ids, w.tiered)
	w.tiered = ids
	return err == nil
}

// read reads the rules, and adds scans of the buckets whose rules are new.
func (w *Worker) read(ctx context.Context) error {
	all, err := w.cfg.Meta.Buckets(ctx, w.tiered)
	if err != nil {
		return err
	}
	fresh := make(map[storage.BucketID]*bucket, len(all))
	changed := map[storage.BucketID]bool{}
	for _, b := range all {
		_, b.Tiered = slices.BinarySearch(w.tiered, b.ID)
		if old := w.buckets[b.ID]; old != nil && old.Generation == b.Generation && old.Tiered == b.Tiered {
			fresh[b.ID] = old
			continue
		}
		n := &bucket{Bucket: b, rules: rules.Compile(b.Rules, w.cfg.Day)}
		if b.Tiered {
			n.rules.Tiers(b.Tiering)
		}
		if w.known { // actions that a new rule finds become due only now
			n.since = w.cfg.Clock.Time().UnixMilli()
		}
		if !n.rules.Empty() {
			fresh[b.ID], changed[b.ID] = n, true
		}
	}
	for id, b := range w.buckets {
		if n := fresh[id]; n == nil || n.Generation != b.Generation {
			w.status.forget(b, n)
		}
	}
	w.buckets, w.tieredOther = fresh, false
	maps.DeleteFunc(w.blocked, func(r route, _ *block) bool { return fresh[r.bucket] == nil })
	w.scheduleScans(func(s *scan) bool { return changed[s.bucket] }, w.led)
	if next := w.nextDue(); !w.known || next < w.nextMS {
		w.nextMS = next
	}
	return nil
}

// scheduleScans adds scans, from the start, for every pair of bucket and range that which selects.
func (w *Worker) scheduleScans(which func(*scan) bool, led []topology.GroupID) {
	fresh := false
	for id := range w.buckets {
		for _, g := range led {
			s := &scan{section: section{g, id}}
			if !which(s) {
				continue
			}
			if w.status.scanning(s.section); !w.mayHold(g, id) {
				w.status.scanned(s.section) // a split may have taken the bucket away
				continue
			}
			w.ends = append(slices.DeleteFunc(w.ends, s.same), s)
			fresh = true
		}
	}
	if !fresh {
		return
	}
	slices.SortFunc(w.ends, func(a, b *scan) int { return cmp.Or(cmp.Compare(a.bucket, b.bucket), cmp.Compare(a.group, b.group)) })
	if !w.round.active {
		w.round = round{active: true, began: time.Now()}
		w.status.began(w.cfg.Clock.Time().Std())
	}
}

// mayHold reports whether a range may have rows of a bucket, according to the topology. The topology may show a range
// as larger than it is. If it shows one as smaller, the range is scanned again when it shows the merge.
func (w *Worker) mayHold(g topology.GroupID, id storage.BucketID) bool {
	group, ok := w.cfg.Cluster.Topology().Groups[g]
	if !ok {
		return true
	}
	b := group.Bounds
	return id >= b.Start.Bucket && (b.End == topology.Pos{} || id <= b.End.Bucket)
}

// nextDue returns the next midnight, or an earlier date in a rule.
func (w *Worker) nextDue() int64 {
	now := w.cfg.Clock.Time().UnixMilli()
	next := rules.NextMidnight(now, w.cfg.Day.Milliseconds())
	date := func(ms int64) {
		if ms > now {
			next = min(next, ms)
		}
	}
	for _, b := range w.buckets {
		for _, r := range b.Rules.GetRules() {
			date(r.GetExpiration().GetDateMs())
			for _, t := range r.Transitions {
				date(t.DateMs)
			}
		}
	}
	return next
}

// finish ends the round when all scans have ended, and ends the moves when everything that can be moved has been.
func (w *Worker) finish() {
	if len(w.ends) > 0 {
		return
	}
	if w.round.active {
		w.status.ended(&w.round)
		w.again(&w.round)
	}
	if len(w.queue)+len(w.moves) > 0 {
		return
	}
	if w.moving.active {
		w.again(&w.moving)
	}
	if w.retryAt.IsZero() && len(w.postponed) == 0 && w.status.left() > 0 { // deletes or a split have taken counted versions away
		w.retryAt = time.Now().Add(w.cfg.RoundEvery)
	}
}

// again ends a round or the moves, and decides whether their results require another full scan.
func (w *Worker) again(r *round) {
	delay := time.Duration(0)
	switch {
	case r.done > 0:
		// Completed actions can make others due: removing the last version leaves only a delete marker.
		w.inRow, delay = 0, w.cfg.RoundEvery
	case r.failed:
		w.inRow++
		delay = retry.Delay(w.cfg.RoundEvery, w.cfg.RoundMax, w.inRow)
	}
	if at := time.Now().Add(delay); delay > 0 && (w.retryAt.IsZero() || at.Before(w.retryAt)) {
		w.retryAt = at
	}
	*r = round{}
}

// step continues a scan by one page.
func (w *Worker) step(ctx context.Context, s *scan) (done int64, err error) {
	b := w.buckets[s.bucket]
	p := &page{w: w, scan: s, bucket: b}
	if err := p.read(ctx); err != nil {
		if k := errs.KindOf(err); k == errs.NotLeader || k == errs.WrongRange {
			w.dropScan(s) // the range is now led by another node
			return 0, nil
		}
		w.status.trouble(b.Name, err)
		return 0, err
	}
	if !s.moving {
		w.round.rows += p.rows
		done, err = p.end(ctx)
		if errs.Is(err, errs.Conflict) {
			return done, w.rulesChanged(ctx, s)
		}
		if err != nil {
			w.status.failing(p, err)
			return done, err // the page will be scanned again
		}
		w.status.page(p)
	}
	p.note()
	if s.after = p.next; s.after == nil {
		w.dropScan(s)
	}
	return done, nil
}

// dropScan ends a scan.
func (w *Worker) dropScan(s *scan) {
	is := func(o *scan) bool { return o == s }
	w.ends, w.moves = slices.DeleteFunc(w.ends, is), slices.DeleteFunc(w.moves, is)
	if !s.moving && !slices.ContainsFunc(w.ends, s.same) {
		w.status.scanned(s.section)
	}
}

// restartsMax limits how often the scans of buckets start over in one round.
const restartsMax = 10

// rulesChanged handles a scan whose range reports that the rules have changed.
func (w *Worker) rulesChanged(ctx context.Context, s *scan) error {
	old := w.buckets[s.bucket].Generation
	w.round.restart++
	if err := w.read(ctx); err != nil { // restarts the scans of the bucket if it finds newer rules
		return err
	}
	if b := w.buckets[s.bucket]; b == nil || b.Generation == old || w.round.restart > restartsMax {
		w.round.failed = true // this node does not have the newer rules yet
		w.dropScan(s)
	}
	return nil
}
