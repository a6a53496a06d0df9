package balancer

import (
	"context"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Host is the metadata plane of this process: *multiraft.Host.
type Host interface {
	Status() []multiraft.GroupStatus
	TransferLeader(ctx context.Context, g topology.GroupID, to topology.ReplicaID) error
}

// Ranges changes the bounds of ranges whose leaders are in this process: *splitter.Splitter.
type Ranges interface {
	Split(ctx context.Context, g topology.GroupID, at topology.Pos) (topology.GroupID, error)
	Merge(ctx context.Context, g topology.GroupID) error
	Fill(g topology.GroupID) float64
	BytesMax() int64
}

// Placer knows the topology and moves voters: *controller.Controller.
type Placer interface {
	Topology() *topology.Topology
	MayLead(storage.DriveID) bool
	VoterView(*topology.Topology) *plan.View
	MoveVoter(topology.GroupID, plan.Swap)
}

// Config configures a Balancer. Self, Meter, Host, Ranges and Placer are required.
type Config struct {
	Self   topology.NodeID
	Meter  *Meter
	Host   Host
	Ranges Ranges
	Placer Placer
	Peer   func(topology.NodeID) (nodepb.LoadClient, error) // never blocks; nil: this process is the whole store
	Logger *slog.Logger                                     // nil: no log

	RoundTrip func(topology.NodeID) (time.Duration, bool) // never blocks; nil: distance is ignored

	Threshold  float64       // see plan.Loads; 0: the load is only measured
	Cores      int           // of this process; default GOMAXPROCS
	Every      time.Duration // length of a period; default 5 s
	Cooldown   time.Duration // between two moves in one range; default 30 s
	CopyAfter  time.Duration // how long a range must be busy before its voters move; default 1 min
	MergeAfter time.Duration // how long ranges must be idle before they merge; default 10 min
	HoldFor    time.Duration // how long a bound stays unless it is known to result from load; default 7 days
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Cores <= 0 {
		c.Cores = runtime.GOMAXPROCS(0)
	}
	for d, usual := range map[*time.Duration]time.Duration{
		&c.Every: 5 * time.Second, &c.Cooldown: 30 * time.Second, &c.CopyAfter: time.Minute, &c.MergeAfter: 10 * time.Minute,
		&c.HoldFor: 7 * 24 * time.Hour,
	} {
		if *d <= 0 {
			*d = usual
		}
	}
}

// Balancer is the worker that measures and distributes load. It is safe for concurrent use, except for Step.
type Balancer struct {
	cfg         Config
	periodStart time.Time                          // start of the current period; Step only
	swapped     time.Time                          // when a voter was last asked to move; Step only
	surveyed    time.Time                          // when distances were last measured; Step only
	turn        int                                // see plan.Loads; Step only
	history     map[topology.GroupID]*rangeHistory // empty unless the system group is led here; Step only
	mu          struct {
		sync.Mutex
		led      map[topology.GroupID]*measurement // ranges whose leaders are in this process
		splitOff map[topology.GroupID]time.Time    // ranges that result from a split by load, and since when that is known
		surveys  []survey                          // oldest first
		passed   map[topology.GroupID]pass         // within passCooldown
	}
}

// measurement is the load of a range in the last periods with one leader and the same bounds. It is immutable.
type measurement struct {
	term, generation uint64
	periods          int // number of complete ones
	earlier, later   rates
	busyAt           time.Time // when the range was last not idle, with any bounds
	askedAt          time.Time // when it last had a request, or came here
	demand           requestMix
}

// rates is the load of a range in one period.
type rates struct {
	writes, reads float64 // per second
	samples       []plan.Sample
}

func (r *rates) load() float64 { return plan.Load(r.writes, r.reads) }

// New returns a Balancer.
func New(cfg Config) *Balancer {
	cfg.setDefaults()
	b := &Balancer{cfg: cfg, history: map[topology.GroupID]*rangeHistory{}}
	b.mu.splitOff = map[topology.GroupID]time.Time{}
	b.mu.passed = map[topology.GroupID]pass{}
	return b
}

// Name returns the name of the worker.
func (b *Balancer) Name() string { return "load" }

// Every returns the interval at which Step must be called.
func (b *Balancer) Every() time.Duration { return b.cfg.Every }

// Step ends a period of measurement. If the system group is led here, it then distributes the load. done counts the
// changes of ranges.
func (b *Balancer) Step(ctx context.Context) (done int64, more bool, err error) {
	t, groups := b.cfg.Placer.Topology(), b.cfg.Host.Status()
	b.measure(t, groups)
	b.takeSurvey(ctx, t, groups)
	if b.cfg.Threshold <= 0 ||
		!slices.ContainsFunc(groups, func(g multiraft.GroupStatus) bool { return g.Group == topology.SystemGroup && g.Local }) {
		clear(b.history)
		return 0, false, nil
	}
	return b.distribute(ctx, t), false, nil
}

// measure ends the current period and begins the next one.
func (b *Balancer) measure(t *topology.Topology, groups []multiraft.GroupStatus) {
	now := time.Now()
	seconds := now.Sub(b.periodStart).Seconds()
	if seconds <= 0 {
		return
	}
	b.periodStart = now
	led := map[topology.GroupID]*measurement{}
	for _, g := range groups {
		if g.Local && g.Group != topology.SystemGroup {
			led[g.Group] = &measurement{term: g.Term, generation: t.Groups[g.Group].Generation, askedAt: now}
		}
	}
	size := uint64(0)
	maySplit := b.cfg.Peer != nil || plan.SplitsAlone(b.cfg.Cores)
	if maySplit && b.cfg.Threshold > 0 {
		size = samplesMax
	}
	ended := b.cfg.Meter.rotate(slices.Collect(maps.Keys(led)), size)

	b.mu.Lock()
	defer b.mu.Unlock()
	for g, m := range led {
		old, p := b.mu.led[g], ended[g]
		if old == nil || p == nil {
			continue
		}
		r := rates{writes: float64(p.writes.count.Load()) / seconds, reads: float64(p.reads.count.Load()) / seconds}
		if m.later, m.busyAt = r, old.busyAt; !plan.Idle(r.load(), b.cfg.Threshold) {
			bounds := t.Groups[g].Bounds
			m.later.samples = p.reads.appendSamples(p.writes.appendSamples(nil, bounds, r.writes), bounds, plan.Load(0, r.reads))
			m.busyAt = now
		}
		if m.demand, m.askedAt = old.demand, old.askedAt; r.load() > 0 {
			m.demand, m.askedAt = addRequests(old.demand, p, b.cfg.Self), now
		}
		if old.term == m.term && old.generation == m.generation {
			m.earlier, m.periods = old.later, old.periods+1
		}
	}
	b.mu.led = led
	maps.DeleteFunc(b.mu.splitOff, func(g topology.GroupID, since time.Time) bool {
		_, exists := t.Groups[g]
		return !exists && now.Sub(since) > time.Minute // a new range may not be in the topology yet
	})
}

// Rates returns the writes and reads per second of a range in the last period. They are 0 unless it is led here.
func (b *Balancer) Rates(g topology.GroupID) (writes, reads float64) {
	if m := b.measurementOf(g); m != nil {
		return m.later.writes, m.later.reads
	}
	return 0, 0
}

// Places reports whether load determines the leader of a range that is led here. Nothing else should move it then,
// unless its drive is unfit or its node is far.
func (b *Balancer) Places(g topology.GroupID) bool {
	m := b.measurementOf(g)
	return m != nil && b.cfg.Threshold > 0 && time.Since(m.busyAt) < b.cfg.CopyAfter
}

func (b *Balancer) measurementOf(g topology.GroupID) *measurement {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.led[g]
}

// recordSplitOff records that ranges result from a split by load.
func (b *Balancer) recordSplitOff(groups ...uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, g := range groups {
		if _, known := b.mu.splitOff[topology.GroupID(g)]; !known {
			b.mu.splitOff[topology.GroupID(g)] = time.Now()
		}
	}
}
