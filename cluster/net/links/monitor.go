package links

import (
	"slices"
	"time"

	"cairn/storage/topology"
)

const (
	// Tick is the time between two calls of Monitor.Observe.
	Tick = time.Second

	busyBytes    = 128 << 10        // in each tick
	pingAfter    = 4                // ticks without a byte
	probesMax    = 4                // in progress
	suspectFor   = 3 * time.Second  // after a sign of trouble in the real traffic
	busyRest     = 5 * time.Second  // between probes that get through a busy link
	historyFor   = 30 * time.Second // for which results count
	confirmAfter = 3                // probes, or outages of a link that flaps
	lossWindow   = 5                // probes, of which confirmAfter must fail
	// After a transfer that has passed, the next one waits so many times its duration, and at least busyRest.
	transferRest = 20
	// outageFor is how long a failed probe shows an outage. The first good probe after it may take much longer.
	outageFor = 5 * Tick / 2
)

// Finding is what a node reports about its connections to a peer.
type Finding struct {
	State     topology.LinkState // a confirmed fault, or LinkWorks
	Suspected bool               // the latest probe has failed
	Reached   bool               // the latest probes have passed
	Bytes     int64              // the least that the latest ticks have carried; 0 if that is little
}

// Action is what a Monitor asks for.
type Action uint8

// Actions. The results of probes must be passed to Monitor.Record.
const (
	Wait Action = iota
	Ping        // the link is idle
	Probe
	ProbeTransfer // a probe that carries as much as a real transfer
)

// Monitor judges the connections to one process. The zero value is ready. It is not safe for concurrent use.
type Monitor struct {
	bytes       [3]int64 // of the latest ticks
	quiet       int      // ticks without a byte
	busy        bool
	suspectedAt time.Time
	lostAt      time.Time // when the real traffic has last lost packets
	probing     int
	results     []result  // ordered by began
	queuedAt    time.Time // when a probe has last found the link full

	suspect       bool // in the latest tick
	transferDue   bool
	interrupted   bool // the latest transfer
	transfers     int  // in progress
	transferAfter time.Time
}

type result struct {
	began, ended time.Time
	state        topology.LinkState
	busy         bool
}

func (r result) outage() bool { return r.state != topology.LinkWorks && r.state != topology.LinkLossy }

// failed excuses the probes on a busy link.
func (r result) failed() bool { return r.state != topology.LinkWorks && !r.busy }

// Observe takes the traffic of one tick. suspect and busy are the leader's Advice.
func (m *Monitor) Observe(now time.Time, t topology.LinkTraffic, suspect, busy bool) Action {
	m.observeLoad(now, t, busy)
	// A busy receiver acknowledges late, so TCP repeats packets that were never lost. Probes would add to its load.
	if t.Retransmits-t.Duplicates > 1 {
		m.lostAt, m.suspectedAt = now, now
	}
	if suspect || t.Broken {
		m.suspectedAt = now
	}
	// The other links of a suspect need a transfer too, or the wrong end of the first faulty one could be excluded.
	m.transferDue = m.transferDue || t.Interrupted || suspect && !m.suspect
	m.suspect = suspect
	probe := now.Sub(m.suspectedAt) < suspectFor || slices.ContainsFunc(m.results, result.failed)
	if last := m.latest(1); m.busy && len(last) > 0 {
		probe = last[0].outage() || probe && m.probing == 0 && now.Sub(last[0].ended) >= busyRest
	}
	switch {
	case m.probing == probesMax:
	case m.interrupted || m.transferDue && m.transfers < confirmAfter && !now.Before(m.transferAfter):
		m.probing++
		m.transfers++
		return ProbeTransfer
	case probe:
		m.probing++
		return Probe
	}
	if m.quiet > 0 && m.quiet%pingAfter == 0 {
		return Ping
	}
	return Wait
}

func (m *Monitor) observeLoad(now time.Time, t topology.LinkTraffic, busy bool) {
	m.results = slices.DeleteFunc(m.results, func(r result) bool { return now.Sub(r.ended) > historyFor })
	if t.Queued {
		m.queuedAt = now
		for i := range m.results { // the probes that fail end before the one that finds the reason
			m.results[i].busy = true
		}
	}
	m.bytes = [3]int64{t.Bytes, m.bytes[0], m.bytes[1]}
	m.busy = busy || slices.Min(m.bytes[:]) >= busyBytes || now.Sub(m.queuedAt) < historyFor
	if m.quiet++; t.Bytes > 0 {
		m.quiet = 0
	}
}

// Record takes the result of a probe.
func (m *Monitor) Record(probe Action, began, now time.Time, state topology.LinkState) {
	m.probing--
	m.interrupted = m.interrupted || state == topology.LinkInterrupted
	if probe == ProbeTransfer {
		m.transfers--
		m.transferDue = false
		if state == topology.LinkWorks || state == topology.LinkLossy {
			m.interrupted, m.transferAfter = false, now.Add(max(busyRest, transferRest*now.Sub(began)))
		}
	}
	m.results = append(m.results, result{began, now, state, m.busy})
	slices.SortStableFunc(m.results, func(a, b result) int { return a.began.Compare(b.began) })
}

// LosesPackets reports whether the link has just lost packets. That is known seconds before a Finding, but is no proof of
// a fault: a full link does that too.
func (m *Monitor) LosesPackets(now time.Time) bool {
	last := m.latest(1)
	return now.Sub(m.lostAt) < suspectFor || countState(last, topology.LinkLossy)+countState(last, topology.LinkStalled) > 0
}

// Finding returns the present judgment.
func (m *Monitor) Finding(now time.Time) Finding {
	f := Finding{
		State: m.state(now), Suspected: count(m.latest(1), result.failed) > 0 || count(m.latest(2), result.outage) == 2,
		Reached: countState(m.latest(confirmAfter), topology.LinkWorks) == confirmAfter,
	}
	if least := slices.Min(m.bytes[:]); least >= busyBytes/32 {
		f.Bytes = least
	}
	return f
}

func (m *Monitor) state(now time.Time) topology.LinkState {
	if state := m.outage(now); state != topology.LinkWorks {
		return state
	}
	if last := m.latest(lossWindow); count(last, result.failed) >= confirmAfter && countState(last, topology.LinkLossy) > 0 {
		return topology.LinkLossy
	}
	outages := 0
	for i, r := range m.results {
		if r.outage() && r.state != topology.LinkInterrupted && !r.busy && (i == 0 || !m.results[i-1].outage()) {
			outages++
		}
	}
	if outages >= confirmAfter {
		return topology.LinkFlapping
	}
	return topology.LinkWorks
}

// outage returns the way in which all of the latest probes have failed, or LinkWorks.
func (m *Monitor) outage(now time.Time) topology.LinkState {
	n := confirmAfter
	if count(m.latest(n), result.failed) < n {
		n *= 2 // a full link can lose a few in a row
	}
	last := m.latest(n)
	if count(last, result.outage) < n || now.Sub(last[n-1].ended) > outageFor {
		return topology.LinkWorks
	}
	if state := last[n-1].state; countState(last, state) >= n-1 {
		return state
	}
	return topology.LinkWorks
}

func (m *Monitor) latest(n int) []result { return m.results[max(0, len(m.results)-n):] }

func countState(results []result, state topology.LinkState) int {
	return count(results, func(r result) bool { return r.state == state })
}

func count[T comparable](all []T, is func(T) bool) (n int) {
	for _, v := range all {
		if is(v) {
			n++
		}
	}
	return n
}
