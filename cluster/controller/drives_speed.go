package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// speedMonitor finds the slow drives of this node. It keeps its measurements in the slots.
type speedMonitor struct {
	*env
	view  *clusterView
	slots []*slot
}

const (
	probesKept        = 4                      // number of recent probes that determine a drive's speed
	largeKept         = 8                      // the same for large probes, which are not compared directly
	largeEvery        = 20 * time.Second       // between large probes, if that much is written to the drive
	fastProbeInterval = 250 * time.Millisecond // between probes after one that took unusually long
	recoveryPeriod    = time.Minute            // a slow drive is normal again after it has been fast for this long
	comparedMax       = 100                    // number of peers that a drive is compared with: a random sample is as good as all
)

// How long a drive must be slower than its peers before it counts as slow.
const (
	slowAmongNeighbors = 4 * time.Second  // other drives of its node were fast at the same moments
	slowAlone          = 6 * time.Second  // its node has no other drive: the times of other nodes must arrive first
	slowAnyway         = 15 * time.Second // the cause may be load on its node
	slowLarge          = 30 * time.Second // only large probes are slow: the peers must have had one in the meantime
)

// speedTracker is the speed of the drive in a slot. The drive is probed while it is used or slow, so an idle store does
// nothing.
type speedTracker struct {
	mu sync.Mutex
	probeStats
}

// probeStats is what probes have found out about one drive.
type probeStats struct {
	drive storage.DriveID
	times [placement.Timed]struct {
		latest [largeKept]time.Duration
		n      int
	}
	began       time.Time       // of the probe in progress; zero: there is none
	large       time.Time       // when the latest large probe began
	bytes       int64           // appended to the drive by then
	largeNext   bool            // a large probe is due
	largeOften  bool            // a large probe follows each regular one, because the times so far are too few or suspicious
	lastLarge   placement.Speed // times of the latest large probe
	last        placement.Speed // times of the latest small probe
	unevaluated bool            // last is new
	counted     bool            // doubt includes the latest probe
	again       bool            // a small probe is due at the next opportunity
	suspicion   suspicion
	speed       placement.Speed
	behind      streak    // speed is much slower than that of the peers
	small       streak    // that also applies to small probes alone
	slowAt      time.Time // since when the drive counts as slow
	fastSince   time.Time // since when a slow drive is fast; zero: it is not
}

// streak is the time since which something has been true without a break. It is zero while that is false.
type streak struct{ since time.Time }

func (s *streak) set(is bool) bool {
	if !is {
		*s = streak{}
	} else if s.since.IsZero() {
		s.since = time.Now()
	}
	return is
}

func (s *streak) lasted(d time.Duration) bool {
	return !s.since.IsZero() && time.Since(s.since) >= d
}

// suspicion counts the probes of a drive since one of them was slow. The zero value means that there is no doubt.
type suspicion struct {
	since       time.Time
	slow, quick int
}

// add counts a probe. The doubt ends when clearly more than a third of the probes were fast.
func (d *suspicion) add(slow bool) {
	switch {
	case slow && d.slow == 0:
		*d = suspicion{since: time.Now(), slow: 1}
	case slow:
		d.slow++
	case d.slow > 0:
		if d.quick++; d.quick > d.slow/2+2 {
			*d = suspicion{}
		}
	}
}

// confirmed reports whether two thirds of the probes were slow for a period. If they take so long that there are only
// a few, four of five must be slow.
func (d *suspicion) confirmed(period time.Duration) bool {
	if d.slow < int(period/fastProbeInterval)/2 {
		return d.slow > 0 && d.slow >= 4*d.quick && time.Since(d.since) >= slowAlone
	}
	return d.slow >= 2*d.quick && time.Since(d.since) >= period
}

// record records a time. The second best of the recent times counts, so that a moment of load does not. None counts
// before there are enough.
func (m *probeStats) record(what int, took time.Duration) {
	if took <= 0 {
		return // there was nothing to read, or no time passed
	}
	t, kept := &m.times[what], probesKept
	if what == placement.LargeRead || what == placement.LargeWrite {
		kept = largeKept
	}
	t.latest[t.n%kept] = took
	t.n++
	if t.n >= probesKept {
		sorted := t.latest
		slices.Sort(sorted[:min(t.n, kept)])
		m.speed.Takes[what] = sorted[1]
	}
}

// recordSmall records the times of a small probe. If they are unusual for this drive, the next probe follows soon: when
// load slows down all drives, each must know the new times of its peers before it counts as slow.
func (m *probeStats) recordSmall(read, write time.Duration) {
	m.last.Takes[placement.SmallRead], m.last.Takes[placement.SmallWrite], m.unevaluated = read, write, true
	m.record(placement.SmallRead, read)
	m.record(placement.SmallWrite, write)
	m.again = !m.speed.Slow && m.last.SlowerThan([]placement.Speed{m.speed}, true)
}

// latenciesToWire and speedFromWire convert a speed to and from the form in which nodes exchange it.
func latenciesToWire(takes [placement.Timed]time.Duration) (us []uint64) {
	for _, t := range takes {
		us = append(us, uint64(t.Microseconds()))
	}
	return us
}

func speedFromWire(r *nodepb.DriveSpace) (s placement.Speed) {
	for i, us := range r.TakesUs[:min(len(r.TakesUs), placement.Timed)] {
		s.Takes[i] = time.Duration(us) * time.Microsecond
	}
	s.Slow = r.Slow
	return s
}

// speedOf returns the speed of the drive in a slot, as far as it is known.
func (s *slot) speedOf(id storage.DriveID) placement.Speed {
	s.speed.mu.Lock()
	defer s.speed.mu.Unlock()
	if s.speed.drive != id {
		return placement.Speed{}
	}
	return s.speed.speed
}

// speedLoop probes the local drives, and compares them with the drives of all nodes.
func (sm *speedMonitor) speedLoop(ctx context.Context) {
	ticker := pulse.NewTicker(sm.cfg.ProbeEvery)
	defer ticker.Stop()
	var soon <-chan time.Time
	for ; ; worker.Report(ctx, nil) {
		regular := false
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			regular = true
		case <-soon:
		}
		if soon = nil; sm.probeAll(ctx, regular) {
			soon = time.After(fastProbeInterval)
		}
	}
}

// probeTarget is a local drive in one round of probes.
type probeTarget struct {
	slot  *slot
	drive *drive.Drive
	last  placement.Speed
}

// probeAll judges the local drives and begins their next probes. It reports whether any probe is in progress.
func (sm *speedMonitor) probeAll(ctx context.Context, regular bool) (probing bool) {
	var all []probeTarget
	for _, s := range sm.slots {
		sm.mu.Lock()
		d := s.drv
		sm.mu.Unlock()
		if d != nil && d.Failed() == nil && !d.Resting() { // a spin-up would look slow
			all = append(all, probeTarget{s, d, s.speed.latest(d.ID(), regular)})
		}
	}
	compare := false
	for _, p := range all {
		compare = sm.evaluate(p.slot, all) || compare
	}
	for _, p := range all {
		probing = sm.probe(ctx, &p.slot.speed, p.drive, regular, compare) || probing
	}
	return probing
}

// latest returns the times of the drive's latest small probe. A probe that is overdue counts as a write with its
// time so far.
func (p *speedTracker) latest(id storage.DriveID, regular bool) placement.Speed {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drive != id {
		p.probeStats = probeStats{drive: id}
	}
	if took := time.Since(p.began); !p.began.IsZero() && took >= fastProbeInterval && (regular || !p.began.Equal(p.large)) {
		p.recordSmall(0, took)
	}
	return p.last
}

// probe begins a probe if one is due, and reports whether one is in progress. If compare is set, even an idle drive is
// probed, because another one is compared with it.
func (sm *speedMonitor) probe(ctx context.Context, p *speedTracker, d *drive.Drive, regular, compare bool) bool {
	used, bytes := regular && d.Used(), d.AppendedBytes()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.began.IsZero() {
		return true
	}
	small := used || regular && (p.speed.Slow || p.behind.lasted(0)) || compare || p.again || p.suspicion.slow > 0
	large := !small && p.largeNext // a large probe follows a small one, so that it does not delay it
	if !small && !large {
		return false
	}
	began := time.Now()
	if large {
		p.large, p.bytes = began, bytes
	}
	p.began, p.again, p.counted = began, false, false
	p.largeNext = regular && p.largeOften || time.Since(p.large) >= largeEvery && (p.speed.Slow || bytes-p.bytes >= drive.LargeProbe)
	sm.loops.Go(func() {
		read, write, err := d.Probe(ctx, large)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.drive != d.ID() || !p.began.Equal(began) {
			return
		}
		p.began = time.Time{}
		switch {
		case err != nil:
			p.suspicion = suspicion{}
		case large:
			p.lastLarge.Takes[placement.LargeRead], p.lastLarge.Takes[placement.LargeWrite] = read, write
			p.record(placement.LargeRead, read)
			p.record(placement.LargeWrite, write)
		default:
			p.recordSmall(read, write)
		}
	})
	return true
}

// evaluate decides whether a drive is slow. It reports whether that is in doubt after more than one slow probe.
func (sm *speedMonitor) evaluate(s *slot, local []probeTarget) bool {
	p := &s.speed
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.unevaluated && !p.speed.Slow {
		return p.suspicion.slow > 1
	}
	peers, neighbors := sm.peersOf(p.drive), sm.neighborsOf(p.drive, local)
	small, period := p.speed, slowAmongNeighbors
	small.Takes[placement.LargeRead], small.Takes[placement.LargeWrite] = 0, 0
	if len(neighbors) == 0 {
		period = slowAlone
	}
	if p.unevaluated = false; !p.speed.Slow && !p.counted {
		slow := p.last.SlowerThan(peers, false) && (len(neighbors) == 0 || p.last.SlowerThan(neighbors, false)) && sm.mayMarkSlow(p.drive)
		if p.counted = slow || p.began.IsZero(); p.counted { // a probe in progress can still turn out to be slow
			p.suspicion.add(slow)
		}
	}
	behind := p.behind.set(p.speed.SlowerThan(peers, p.speed.Slow))
	certain := p.small.set(small.SlowerThan(peers, false)) && p.suspicion.confirmed(period) || p.small.lasted(slowAnyway) || p.behind.lasted(slowLarge)
	n := p.times[placement.LargeWrite].n
	p.largeOften = n > 0 && n < probesKept || !p.speed.Slow && (behind || p.lastLarge.SlowerThan(peers, false)) && sm.mayMarkSlow(p.drive)
	switch {
	case certain && !p.speed.Slow && sm.mayMarkSlow(p.drive):
		p.speed.Slow, p.slowAt, p.fastSince, p.suspicion = true, sm.cfg.Now(), time.Time{}, suspicion{}
		sm.log.Warn("drive is much slower than its peers, avoiding it", "drive", p.drive.Short(), "path", s.Path, "takes", p.speed.Takes)
	case behind:
		p.fastSince = time.Time{}
	case p.speed.Slow && p.fastSince.IsZero():
		p.fastSince = time.Now()
	case p.speed.Slow && time.Since(p.fastSince) >= recoveryPeriod:
		p.speed.Slow = false
		sm.log.Info("drive is as fast as its peers again", "drive", p.drive.Short(), "path", s.Path, "takes", p.speed.Takes)
	}
	return p.suspicion.slow > 1
}

// neighborsOf returns the latest probes of a drive's peers on this node. They ran at the same moment as its own, and
// therefore under the same load.
func (sm *speedMonitor) neighborsOf(id storage.DriveID, local []probeTarget) (neighbors []placement.Speed) {
	t := sm.view.Topology()
	for _, p := range local {
		if o := p.drive.ID(); isPeer(t, id, o) {
			neighbors = append(neighbors, p.last)
		}
	}
	return neighbors
}

// isPeer reports whether another drive should be as fast as the drive id: it is active and has the same label.
func isPeer(t *topology.Topology, id, other storage.DriveID) bool {
	d := t.Drives[other]
	return other != id && d.State == topology.DriveActive && d.Label == t.Drives[id].Label
}

// peersOf returns the speeds of a drive's peers on all nodes.
func (sm *speedMonitor) peersOf(id storage.DriveID) (peers []placement.Speed) {
	spaces, t := sm.view.Spaces(), sm.view.Topology()
	if spaces == nil {
		return nil
	}
	for o, s := range *spaces {
		if isPeer(t, id, o) {
			peers = append(peers, clampLargeLatencies(s.Speed))
		}
		if len(peers) == comparedMax {
			break
		}
	}
	return peers
}

// clampLargeLatencies returns a peer's speed with times for large probes that are at least those for small ones. Large
// probes are rare, so their times may be from before the present load. A drive that is probed more often would then
// seem slow.
func clampLargeLatencies(s placement.Speed) placement.Speed {
	for _, kinds := range [...][2]int{{placement.LargeRead, placement.SmallRead}, {placement.LargeWrite, placement.SmallWrite}} {
		if large := &s.Takes[kinds[0]]; *large > 0 {
			*large = max(*large, s.Takes[kinds[1]])
		}
	}
	return s
}

// mayMarkSlow reports whether one more drive of this one's zone may be called slow: a quarter of them, or one.
func (sm *speedMonitor) mayMarkSlow(id storage.DriveID) bool {
	t, slow, all := sm.view.Topology(), 0, 0
	for o, s := range *sm.view.Spaces() {
		if t.Drives[o].Zone == t.Drives[id].Zone && t.Drives[o].State == topology.DriveActive {
			all++
			if s.Slow && o != id {
				slow++
			}
		}
	}
	return slow < max(1, all/4)
}

// slowness returns since when a drive is slow, and how slow. nil: it is not slow, or as quick as its peers
// again and only counts as slow until that lasts.
func (sm *speedMonitor) slowness(s *slot, id storage.DriveID) (since time.Time, takes []topology.Slowness) {
	s.speed.mu.Lock()
	speed, since, quick := s.speed.speed, s.speed.slowAt, !s.speed.fastSince.IsZero()
	known := s.speed.drive == id
	s.speed.mu.Unlock()
	if !known || !speed.Slow || quick {
		return time.Time{}, nil
	}
	peers := sm.peersOf(id)
	operations := [placement.Timed]topology.Slowness{{}, {Write: true}, {Large: true}, {Large: true, Write: true}}
	for what, operation := range operations {
		var only placement.Speed
		only.Takes[what] = speed.Takes[what]
		if usual, ok := placement.Usual(peers, what); ok && only.SlowerThan(peers, true) { // a speed that is usual elsewhere is no reason
			operation.Seconds, operation.UsualSeconds = speed.Takes[what].Seconds(), usual.Seconds()
			takes = append(takes, operation)
		}
	}
	if len(takes) == 0 { // its peers are slower by now
		return time.Time{}, nil
	}
	return since, takes
}
