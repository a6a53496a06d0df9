// Package tier moves the data of versions and parts to the place of their storage class: from the drives to a repository,
// from a repository home to the drives, or between two repositories. So it serves remote tiers, their way back, and restored
// stores.
//
// A node works for the ranges that it leads. A pass reads the rows of the buckets whose counters show misplaced data. Counters
// omit incomplete uploads and old versions, and do not say which repository has the data. So a thorough pass also reads the
// buckets in which that can matter, after a start and after each change of the ranges or places.
//
// Every move ends with a conditional rewrite, and the mover keeps no state. So it can be interrupted at any time.
package tier

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/topology"
)

// Name is the name of the worker.
const Name = "off-site moves"

// Rows finds and reads versions, including hidden ones: lifecycle.RangeRows.
type Rows interface {
	Ranges() []topology.GroupID
	Scan(ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int,
		begin func(timeMS int64), row func(*rangestate.LifecycleRow) (more bool)) (next *rangestate.LifecyclePos, err error)
	Version(ctx context.Context, b storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error)
	Parts(ctx context.Context, b storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int) ([]*metapb.PartRow, error)
}

// Cluster is what the mover knows about drives: controller.Controller.
type Cluster interface {
	Topology() *topology.Topology
	MetadataRests() bool
	// MoveWaits reports whether the drives of a class rest.
	MoveWaits(storage.StorageClass) bool
}

// Config contains the dependencies of a Mover. All are required.
type Config struct {
	Offsite  *offsite.Service
	Meta     *metaclient.Client
	Rows     Rows
	Cluster  Cluster
	Rewriter *rewrite.Rewriter
	// Confirmed returns an error while a recovery or restore waits for an operator. Data only comes home then.
	Confirmed func(context.Context) error
	// CheckSpace returns an error if the drives of a class are nearly full.
	CheckSpace  func(storage.StorageClass) error
	MemoryBytes int64 // for data on its way home, and again for the cache of its packs
	// Every is the interval at which counters are checked, usually a minute. All other times are in proportion to it.
	Every  time.Duration
	Logger *slog.Logger
}

// Mover is the worker. Step must not be called concurrently, all other methods may be.
type Mover struct {
	cfg Config

	places  Places
	led     []topology.GroupID
	reach   topology.BoundsTracker
	holders []repository.ID // that could have data when the last pass began
	pass    *pass           // nil: between passes
	// soughtBytes is pass.strayBytes of the last pass that has sought part lists, or 0 if that must be repeated.
	soughtBytes int64

	thorough  bool      // the next pass is
	urgent    bool      // the next pass waits neither for checkAt nor for resting drives
	checkAt   time.Time // of the counters
	restUntil time.Time // limits the share of the time that scans take
	lastPass  time.Time
	inRow     int // consecutive passes that have left data behind

	rounds   roundRequests
	reported map[repository.ID]bool // the state has a failure from this node; no entry: unknown
	waiting  map[repository.ID]*waiting

	mu      sync.Mutex
	noticed map[storage.BucketID]bool
}

// New returns a Mover.
func New(cfg Config) *Mover {
	return &Mover{cfg: cfg, reported: map[repository.ID]bool{}, waiting: map[repository.ID]*waiting{}, rounds: newRoundRequests(cfg.Every)}
}

// Name returns the name of the worker.
func (m *Mover) Name() string { return Name }

// IsRemote reports whether the data of a class belongs in a repository.
func (m *Mover) IsRemote(ctx context.Context, class storage.StorageClass) (bool, error) {
	all, err := m.cfg.Offsite.Attachments(ctx)
	return PlacesOf(all)[class] != onDrives, err
}

// Notice makes the next pass read a bucket in which data may have become misplaced.
func (m *Mover) Notice(bucket storage.BucketID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.noticed == nil {
		m.noticed = map[storage.BucketID]bool{}
	}
	m.noticed[bucket] = true
}

func (m *Mover) takeNoticed() map[storage.BucketID]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	noticed := m.noticed
	m.noticed = nil
	return noticed
}

// Step reads a page of rows, or moves a batch. It returns the number of versions and parts that it has moved.
func (m *Mover) Step(ctx context.Context) (done int64, more bool, err error) {
	all, err := m.cfg.Offsite.Attachments(ctx)
	if err != nil || len(all) == 0 {
		return 0, false, err
	}
	m.follow(PlacesOf(all))
	if m.pass == nil {
		if err := m.begin(ctx, all); err != nil {
			return 0, false, err
		}
	}
	if p := m.pass; p != nil {
		if done, err = p.step(ctx); err == nil && p.isDone() {
			m.end(ctx, all)
		}
	}
	if err == nil {
		err = m.requestRounds(ctx)
	}
	return done, m.pass != nil, err
}

// follow starts over if the places have changed, or this node has got rows that it has not read.
func (m *Mover) follow(places Places) {
	led := m.cfg.Rows.Ranges()
	known := m.reach.Unchanged(m.cfg.Cluster.Topology(), m.led)
	gained := slices.ContainsFunc(led, func(g topology.GroupID) bool { return !slices.Contains(known, g) })
	if !maps.Equal(places, m.places) {
		m.pass, gained = nil, true
	}
	if gained {
		m.thorough, m.urgent, m.restUntil = true, true, time.Time{}
		m.soughtBytes = 0
	}
	m.places, m.led = places, led
}

// begin begins a pass if one is due and can have work.
func (m *Mover) begin(ctx context.Context, all []*offsite.Attachment) (err error) {
	now := time.Now()
	if len(m.led) == 0 || now.Before(m.restUntil) {
		return nil
	}
	noticed := m.takeNoticed()
	urgent := m.urgent || len(noticed) > 0
	if !urgent && (now.Before(m.checkAt) || m.cfg.Cluster.MetadataRests()) {
		return nil
	}
	p := newPass(m, noticed, urgent || now.Sub(m.lastPass) > restWaitMax*m.cfg.Every)
	if err = p.plan(ctx, all); err != nil {
		m.thorough, m.urgent = true, urgent // which covers the noticed buckets
		return err
	}
	m.pass, m.thorough, m.urgent = p, false, false
	m.soughtBytes = cmp.Or(p.strayBytes, m.soughtBytes)
	return nil
}

// In units of Config.Every:
const (
	retryMax    = 30
	restWaitMax = 24 * 60 // how long moves wait for resting drives
)

// end records the results of a pass, and schedules the next one.
func (m *Mover) end(ctx context.Context, all []*offsite.Attachment) {
	const restFactor, retryMinDivisor = 4, 12
	p, now, pause := m.pass, time.Now(), m.cfg.Every
	m.pass, m.restUntil = nil, now.Add(restFactor*p.scanTime)
	p.resetWaiting()
	if p.mayWake {
		m.lastPass = now
	}
	if p.incomplete {
		m.inRow++
		if p.strayBytes != 0 {
			m.soughtBytes = 0
		}
		pause = retry.Delay(m.cfg.Every/retryMinDivisor, retryMax*m.cfg.Every, m.inRow)
	} else {
		m.inRow = 0
	}
	if p.awaitsRound {
		pause = m.cfg.Every / retryMinDivisor
	}
	m.checkAt = now.Add(pause)
	m.thorough = m.thorough || ((p.incomplete || p.postponed) && (p.thorough || len(p.noticed) > 0))
	maps.Copy(m.rounds.owed, p.sources) // so that the status knows whether the store still needs them
	for _, a := range all {
		if failure := p.failures[a.ID]; failure != nil || !p.postponed {
			m.report(ctx, a, failure)
		}
	}
}

// report records why moves wait. A node clears only its own failure, or one from before its start.
func (m *Mover) report(ctx context.Context, a *offsite.Attachment, failure error) {
	if own, known := m.reported[a.ID]; failure == nil && known && !own {
		return
	}
	if failure != nil && !m.reported[a.ID] {
		m.cfg.Logger.Warn("failed to move data to or from a bucket elsewhere, will retry", "bucket", a.Location.String(), "err", failure)
	}
	worker.Fail(ctx, failure)
	if err := m.cfg.Offsite.ReportMoves(ctx, a.ID, failure); err != nil {
		worker.Fail(ctx, err)
		return
	}
	m.reported[a.ID] = failure != nil
}
