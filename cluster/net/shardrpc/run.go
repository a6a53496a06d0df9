package shardrpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// laneOfRuns is the service of lanes that are used by one read at a time. Since there is no other data on the lane, the
// connection's own window limits a node that sends faster than the read accepts data. The node sends a message first.
const laneOfRuns = "shards.run"

// First byte of the messages on a lane for runs.
const (
	runsKnown  = 'k' // first message of the node
	runAsked   = 'r' // 2 bytes: number of shards; nodepb.ShardReadRequest of the first one. The others are in the following stripes
	runFollows = 'd' // all shards follow, each as a payload
	runRefused = 'n' // rejected; a read of the first shard returns the reason

	// Both answers repeat the rest of the request.
	runAskedPlain    = 'p' // like runAsked, for shards that are storage.Encrypted
	runFollowsPlain  = 'f' // all shards follow, without protection
	runFollowsSealed = 's' // the node has chosen to answer as for runAsked
)

const (
	runPrefix      = 3
	runMax         = 8               // shards per request; the next ones are requested when half of them have arrived
	runLanesMax    = 32              // per node; further reads request each shard separately
	runRate        = 4 << 20         // bytes per second of the link that each run needs; with less, runs would only compete
	slowStartTrips = 6               // round trips that a new TCP connection needs for a shard
	runRateAge     = 2 * time.Second // after this time, ordinary reads measure the link again before further runs begin
)

// runLanes contains the lanes to one node that are not used by a read.
type runLanes struct {
	peer *peer

	mu     sync.Mutex
	idle   []*runLane  // the last used one is last
	open   int         // number of lanes, including those used by reads and those being opened
	next   time.Time   // earliest time of the next attempt to open one
	timer  *time.Timer // calls trim; nil if there are no idle lanes
	closed bool
}

type runLane struct {
	*rpc.Lane
	of    *runLanes
	since time.Time   // start of the idle time
	stop  func() bool // cancels the closing of the lane together with the client
}

// get returns a lane for one read, or nil if there is none now. It never waits.
func (r *runLanes) get() *runLane {
	c := r.peer.client
	rate := r.peer.in.recentRate(runRateAge)
	if rate < fastRate {
		return nil
	}
	r.mu.Lock()
	if int64(r.open-len(r.idle)) >= rate/runRate {
		r.mu.Unlock()
		return nil
	}
	if last := len(r.idle) - 1; last >= 0 {
		l := r.idle[last]
		r.idle[last] = nil
		r.idle = r.idle[:last]
		r.mu.Unlock()
		return l
	}
	open := !r.closed && r.open < runLanesMax && !time.Now().Before(r.next)
	if open {
		r.open++
	}
	r.mu.Unlock()
	if open && !c.start(r.dial) {
		r.gone()
	}
	return nil
}

// gone subtracts a lane that has ended.
func (r *runLanes) gone() {
	r.mu.Lock()
	r.open--
	r.mu.Unlock()
}

// dial opens a lane and adds it to the idle ones.
func (r *runLanes) dial() {
	c := r.peer.client
	lane, err := c.cfg.Lane(c.ctx, r.peer.node, laneOfRuns, func() bool { return false }) // readers have their own deadlines
	if err == nil {
		l := &runLane{Lane: lane, of: r, stop: context.AfterFunc(c.ctx, lane.Close)}
		l.Until(time.Now().Add(c.cfg.ReadTimeout))
		head, err := l.Next()
		if err == nil && len(head) == 1 && head[0] == runsKnown {
			l.put()
			return
		}
		l.stop()
		lane.Close()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open--
	r.next = time.Now().Add(laneRetry)
}

// put returns a lane without pending data.
func (l *runLane) put() {
	r := l.of
	l.since = time.Now()
	r.mu.Lock()
	keep := l.Rest() && !r.closed
	if keep {
		if r.idle = append(r.idle, l); r.timer == nil {
			r.timer = time.AfterFunc(r.peer.client.cfg.StreamIdle, r.trim)
		}
	}
	r.mu.Unlock()
	if !keep {
		l.end()
	}
}

// end closes a lane that was used by a read.
func (l *runLane) end() {
	l.stop()
	l.Close()
	l.of.gone()
}

// trim closes the lanes that were not used for a while.
func (r *runLanes) trim() {
	now, span := time.Now(), r.peer.client.cfg.StreamIdle
	r.mu.Lock()
	n := 0
	for n < len(r.idle) && now.Sub(r.idle[n].since) >= span {
		n++
	}
	old := r.idle[:n:n]
	if r.idle = r.idle[n:]; len(r.idle) > 0 {
		r.timer.Reset(span - now.Sub(r.idle[0].since))
	} else {
		r.timer = nil
	}
	r.mu.Unlock()
	for _, l := range old {
		l.end()
	}
}

// drop closes all idle lanes. If forGood is true, it also closes all lanes that are returned later.
func (r *runLanes) drop(forGood bool) {
	r.mu.Lock()
	old := r.idle
	r.idle, r.closed = nil, r.closed || forGood
	if r.timer != nil && r.closed {
		r.timer.Stop()
	}
	r.mu.Unlock()
	for _, l := range old {
		l.end()
	}
}

// ReadRun makes the node send n bytes of a shard, and the same number from the shard with the same index in each of the
// following count-1 stripes. next fills p with the next data. p must end at the end of a shard's bytes or consist of
// whole blocks of storage.BlockBytes. next waits at most for the time within and a few round trips. If ReadRun
// returns nil, it is not possible now, and ReadAt must be used.
//
// Errors of next, after which only end may be called: Timeout; Unavailable (the data was damaged during the transfer);
// Closed, which provides no information about the node or its drive, so ReadAt must be used.
func (s *store) ReadRun(
	id storage.ShardID, n, count int, trust storage.Trust,
) (next func(p []byte, within time.Duration) error, end func()) {
	l := s.peer.runs.get()
	if l == nil {
		return nil, nil
	}
	r := &run{lane: l, store: s, id: id, bytes: n, ask: count, left: int64(n) * int64(count), trust: trust}
	l.OnPayload = r.onPayload
	if r.requestNextShards() != nil {
		s.peer.runs.drop(false)
		r.end()
		return nil, nil
	}
	return r.next, r.end
}

// run is a read of many shards. Only one goroutine may use it.
type run struct {
	lane  *runLane // nil when the run is over
	store *store
	id    storage.ShardID // the next shard to request
	bytes int             // per shard
	ask   int             // number of shards that are not requested yet
	asked int64           // bytes that were requested, but not received yet
	rest  int64           // part of asked that belongs to the current message
	left  int64           // total number of remaining bytes

	trust   storage.Trust
	pending [][]byte // the requests whose answers have not begun, oldest first
	begun   bool     // a request was sent
	plain   bool     // the payloads of the current message are not protected
	refused bool

	// Payload during the current call of next: the times of the first and last bytes, and the bytes in between.
	first, last time.Time
	arrived     int
}

func (r *run) onPayload(n int) {
	if r.last = time.Now(); r.first.IsZero() {
		r.first = r.last
	} else {
		r.arrived += n
	}
}

func (r *run) next(p []byte, within time.Duration) error {
	if r.lane == nil {
		return errs.New(errs.Closed, "shardrpc.run", r.id.String(), "")
	}
	r.first, r.arrived = time.Time{}, 0
	err := r.take(p, within)
	if link := &r.store.peer.in; r.arrived > 0 && errs.Is(err, errs.Timeout) {
		link.measure(r.arrived, r.last.Sub(r.first)) // if the link has become slow, that ends the use of runs
	}
	if err != nil && r.asked > 0 {
		if errs.Is(err, errs.Closed) && !r.refused {
			r.store.peer.runs.drop(false) // the node may have restarted
		}
		r.end()
		return err
	}
	if r.left -= int64(len(p)); r.left == 0 || err != nil {
		r.lane.put()
		r.lane = nil
	}
	return err
}

func (r *run) take(p []byte, within time.Duration) error {
	if err := r.requestNextShards(); err != nil {
		return closed(err)
	}
	r.lane.Until(time.Now().Add(within + slowStartTrips*r.store.peer.roundTrip()))
	if r.rest == 0 {
		if err := r.beginAnswer(); err != nil {
			return err
		}
	}
	if err := r.fill(p); err != nil {
		return err
	}
	r.store.peer.read.add(len(p), false)
	r.rest -= int64(len(p))
	r.asked -= int64(len(p))
	return nil
}

// beginAnswer reads the head of the answer to the oldest request.
func (r *run) beginAnswer() error {
	head, err := r.lane.Next()
	if err != nil {
		return closed(err)
	}
	request := r.pending[0]
	r.pending = r.pending[1:]
	if !answersRun(head, request) {
		if r.refused = len(head) == 1 && head[0] == runRefused; r.refused && len(r.pending) == 0 {
			r.asked = 0 // no other response is pending, so the next read can use the lane
		}
		return errs.New(errs.Closed, "shardrpc.run", r.id.String(), "")
	}
	r.plain = head[0] == runFollowsPlain
	r.rest = int64(binary.LittleEndian.Uint16(head[1:])) * int64(r.bytes)
	return nil
}

// answersRun reports whether a head announces the shards of this request, in a form that the request allows.
func answersRun(head, request []byte) bool {
	if request[0] == runAsked {
		return head[0] == runFollows && bytes.Equal(head[1:], request[1:runPrefix])
	}
	return (head[0] == runFollowsPlain || head[0] == runFollowsSealed) && bytes.Equal(head[1:], request[1:])
}

// fill reads payload of the current message.
func (r *run) fill(p []byte) (err error) {
	sound := true
	if r.plain {
		err = r.lane.FillPlain(p)
	} else {
		sound, err = r.lane.Fill(p)
	}
	if err != nil {
		return closed(err)
	}
	if !sound {
		return damaged("what was read")
	}
	return nil
}

// closed returns the error for a lane that failed.
func closed(err error) error {
	var late net.Error
	if errors.As(err, &late) && late.Timeout() {
		return errs.Wrap(errs.Timeout, "shardrpc.run", "", err)
	}
	return errs.Wrap(errs.Closed, "shardrpc.run", "", err)
}

// requestNextShards requests the next shards if few are on their way.
func (r *run) requestNextShards() error {
	needsMore := func() bool { return r.ask > 0 && r.asked <= int64(r.bytes)*runMax/2 }
	if !needsMore() {
		return nil
	}
	var err error
	for err == nil && needsMore() {
		err = r.question()
	}
	return errors.Join(err, r.lane.Flush())
}

// question writes a request for the next shards.
func (r *run) question() error {
	kind, n := byte(runAsked), min(r.ask, runMax)
	if r.trust == storage.Encrypted && r.begun {
		kind = runAskedPlain
	} else if r.trust == storage.Encrypted {
		n = 1 // the first shard is verified and protected
	}
	unverified := r.trust >= storage.Authenticated
	req := &nodepb.ShardReadRequest{Drive: r.store.drive[:], Id: toID(r.id), Bytes: uint32(r.bytes), Unverified: unverified}
	head := make([]byte, runPrefix+req.SizeVT())
	head[0] = kind
	binary.LittleEndian.PutUint16(head[1:], uint16(n))
	if _, err := req.MarshalToSizedBufferVT(head[runPrefix:]); err != nil {
		return err
	}
	r.ask, r.asked, r.id.Stripe = r.ask-n, r.asked+int64(n)*int64(r.bytes), r.id.Stripe+uint16(n)
	r.pending, r.begun = append(r.pending, head), true
	return r.lane.Write(head)
}

// end closes the lane if data is still pending.
func (r *run) end() {
	if r.lane != nil {
		r.lane.end()
		r.lane = nil
	}
}
