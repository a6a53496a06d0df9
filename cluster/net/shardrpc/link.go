package shardrpc

import (
	"math"
	"slices"
	"sync"
	"time"

	"cairn/storage"
)

const (
	fastRate    = 16 << 20               // bytes per second from which a link needs no windows
	assumedRate = 64 << 20               // for the Backlog of a link that was not measured lately
	windowTime  = 300 * time.Millisecond // how much payload is passed to the lanes of a slow link
	rateBytes   = 4 << 20                // the rate is an average over about this many bytes ...
	rateTime    = time.Second            // ... or this time, whichever is less
	rateExpiry  = 10 * time.Second       // an idle link that was slow is tried again after this time
	reordering  = 100 * time.Millisecond // requests that are sent within this time may be served in any order
	usualBytes  = 64 << 10               // the size of a request for which Backlog is estimated
)

// A sprint is a sample that a slow link cannot produce, unless the receiver was late. The average rate cannot tell a
// slow link from busy processors, because each wait for one counts as time on the link.
const (
	sprintBytes  = 128 << 10
	sprintRate   = 4 * fastRate
	sprintExpiry = 2 * time.Second
)

// link is one direction of the payloads between this node and another one. It measures their rate and progress, and
// sets the windows of the drives.
type link struct {
	mu      sync.Mutex
	active  []*flow // flows with transfers
	pending int64   // bytes of their large transfers, sent or not
	moved   time.Time

	measured      time.Time // of the latest sample; zero if there is none since the lane was opened
	sprinted      time.Time // of the latest sprint
	bytes, during float64   // decaying sums of the samples; during is in seconds
}

// flow contains the transfers of one drive on a link. Clients and background work have separate flows, because a drive
// lets background work wait. Each flow has its own window, so a drive that hangs blocks no other.
type flow struct {
	link   *link
	window gate // for large transfers

	// Guarded by link.mu.
	transfers int
	sent      []*transfer // oldest first
	progress  time.Time   // see storage.LinkState
	completed time.Time   // of the latest successful transfer
}

// transfer is an append or a read.
type transfer struct {
	flow  *flow
	bytes int64
	sent  time.Time // zero while it waits for its turn; guarded by link.mu
}

func newFlow(l *link) *flow {
	return &flow{link: l, window: gate{callsMax: math.MaxInt, overshoot: true}}
}

func (t *transfer) large() bool { return t.bytes > inlineBytesMax }

// begin registers a transfer. Its end must be called.
func (f *flow) begin(bytes int) *transfer {
	l, t := f.link, &transfer{flow: f, bytes: int64(bytes)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.large() {
		if l.pending == 0 {
			l.moved = time.Now()
		}
		l.pending += t.bytes
	}
	if f.transfers++; f.transfers == 1 {
		l.active = append(l.active, f)
		f.window.resize(l.windowLocked())
	}
	return t
}

// start records that the transfer is passed to the transport.
func (t *transfer) start() {
	f := t.flow
	f.link.mu.Lock()
	defer f.link.mu.Unlock()
	t.sent = time.Now()
	f.sent = append(f.sent, t)
}

func (t *transfer) end(succeeded bool) {
	f, l := t.flow, t.flow.link
	l.mu.Lock()
	defer l.mu.Unlock()
	if succeeded {
		f.completed = l.advanceLocked(t)
	}
	if i := slices.Index(f.sent, t); i >= 0 {
		f.sent = slices.Delete(f.sent, i, i+1)
	}
	if t.large() {
		l.pending -= t.bytes
	}
	if f.transfers--; f.transfers == 0 {
		i := slices.Index(l.active, f)
		l.active = slices.Delete(l.active, i, i+1)
	}
}

// advance records that payload of t has arrived. nil is a transfer that was given up, and is ahead of all others.
func (l *link) advance(t *transfer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(t)
}

func (l *link) advanceLocked(t *transfer) (now time.Time) {
	now = time.Now()
	if t == nil || t.large() {
		l.moved = now
	}
	for _, f := range l.active {
		if t == nil || len(f.sent) == 0 || t.sent.Sub(f.sent[0].sent) <= reordering {
			f.progress = now
		}
	}
	return now
}

// measure adds a sample: the receiver has waited this long for bytes whose head had arrived. So neither the round trip
// nor the drive affects the rate.
func (l *link) measure(bytes int, during time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	keep := max(0, 1-max(float64(bytes)/rateBytes, float64(during)/float64(rateTime)))
	if now.Sub(l.measured) > rateExpiry {
		keep = 0
	}
	l.bytes, l.during = l.bytes*keep+float64(bytes), l.during*keep+during.Seconds()
	l.measured = now
	if bytes >= sprintBytes && float64(bytes) >= sprintRate*during.Seconds() {
		l.sprinted = now
	}
	l.resizeLocked()
}

// reset forgets the rate when a lane ends. Little is sent until the next lane has measured it.
func (l *link) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.measured = time.Time{}
	l.resizeLocked()
}

func (l *link) resizeLocked() {
	for _, f := range l.active {
		f.window.resize(l.windowLocked())
	}
}

// recentRate returns bytes per second, or 0 if they were not measured within the given time.
func (l *link) recentRate(within time.Duration) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.measured) > within {
		return 0
	}
	return l.rateLocked()
}

func (l *link) rateLocked() int64 {
	const rateMax = 1 << 40
	switch {
	case l.measured.IsZero():
		return 0
	case l.bytes >= l.during*rateMax:
		return rateMax
	}
	return max(1, int64(l.bytes/l.during))
}

// windowLocked returns the window of each active flow. A flow can always have one transfer in flight.
func (l *link) windowLocked() int64 {
	rate := l.rateLocked()
	if rate >= fastRate {
		return math.MaxInt64
	}
	return int64(float64(rate)*windowTime.Seconds()) / int64(len(l.active))
}

// Backlog returns the bytes of appends and reads that wait for links that are slow or long, but make progress.
func (c *Client) Backlog() (bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.mu.peers {
		long := time.Duration(p.rtt.Load()) >= longTrip
		bytes += p.out.backlog(long, c.cfg.AppendTimeout/2) + p.in.backlog(long, c.cfg.ReadTimeout/2)
	}
	return bytes
}

func (l *link) backlog(long bool, within time.Duration) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !long && l.rateLocked() >= fastRate || time.Since(l.moved) > within {
		return 0
	}
	return l.pending
}

func (f *flow) state(roundTrip time.Duration) storage.LinkState {
	l := f.link
	l.mu.Lock()
	defer l.mu.Unlock()
	s := storage.LinkState{Progress: f.progress, RoundTrip: roundTrip}
	if rate := l.rateLocked(); rate < fastRate && (l.pending > 0 || time.Since(l.measured) <= rateExpiry) {
		s.Unproven = rate == 0 || l.measured.Sub(l.sprinted) <= sprintExpiry
		if rate == 0 {
			rate = assumedRate
		}
		s.Slow, s.Backlog = true, time.Duration((l.pending+usualBytes)*1000/rate)*time.Millisecond
	} else if l.pending > 0 && time.Since(l.measured) > rateExpiry {
		s.Backlog = time.Duration(l.pending*1000/assumedRate) * time.Millisecond // it may have become slow
	}
	return s
}

// queueTimeouts is how many timeouts a read may wait at a drive that completes other reads.
const queueTimeouts = 6

// timeLeft returns how much longer a read that began at the given time may wait.
func (f *flow) timeLeft(began time.Time, timeout time.Duration) time.Duration {
	f.link.mu.Lock()
	defer f.link.mu.Unlock()
	atDrive := min(time.Since(began), time.Since(f.progress))
	return min(timeout-min(atDrive, time.Since(f.completed)), queueTimeouts*timeout-atDrive)
}
