package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
)

// Services of lanes.
const (
	laneOfReads   = "shards.read"
	laneOfAppends = "shards.append" // nodepb.ShardAppendBatch and payloads; the responses are nodepb.ShardAcks
)

// First byte of the messages on a lane for reads, followed by these fields.
const (
	readAsked    = 'r' // number, nodepb.ShardReadRequest
	readGivenUp  = 'c' // number
	readAnswered = 'd' // number, length; followed by the bytes
	readFailed   = 'e' // number, nodepb.Error
)

const (
	readPrefix = 9           // kind and number
	laneRetry  = time.Second // between attempts to open a lane

	// By default, Linux lets a TCP connection have about 3 MB in flight. A fast link with a long round trip needs more.
	largeLanes = 6
	laneBytes  = 2 << 20               // appends in progress from which the next lane is used ...
	longTrip   = 15 * time.Millisecond // ... if the round trip is at least this long

	callBytesMax = 512 << 10 // reads in progress above which further large ones wait for a lane that is being opened
)

// laneFor returns the index of the lane for a payload of n bytes. Small payloads use a separate lane, so that they
// never wait for large ones.
func laneFor(n int) int {
	if n <= inlineBytesMax {
		return 0
	}
	return 1
}

// appender returns the appender for appends of n bytes. It uses gRPC until a lane is open.
func (p *peer) appender(n int) *appender {
	i := laneFor(n)
	if p.over[i].ready.Load() != nil {
		if i == 1 {
			return p.largeLane()
		}
		return &p.over[i]
	}
	if p.client.cfg.Lane != nil {
		p.readers[i].get() // reads usually follow, and it finds out if there are no lanes
		p.over[i].warm()
	}
	return p.byCalls(n)
}

// largeLane returns the first lane for large appends that has room, or else the least busy one.
func (p *peer) largeLane() *appender {
	best := &p.over[1]
	for i := 2; i < len(p.over) && best.bytes.Load() >= laneBytes && p.roundTrip() >= longTrip; i++ {
		if l := &p.over[i]; l.ready.Load() == nil {
			l.warm()
		} else if l.bytes.Load() < best.bytes.Load() {
			best = l
		}
	}
	return best
}

// busyLanes returns the number of lanes for large appends that share the link now, and at least 1.
func (p *peer) busyLanes() (n int) {
	for i := 1; i < len(p.over); i++ {
		if p.over[i].bytes.Load() > 0 {
			n++
		}
	}
	return max(n, 1)
}

// byCalls returns the appender that uses gRPC, for the time without a lane.
func (p *peer) byCalls(n int) *appender {
	return []*appender{&p.small, &p.large}[laneFor(n)]
}

// warm opens a lane for appends in the background.
func (l *appender) warm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); !l.running && !l.closed && !now.Before(l.next) {
		l.next = now.Add(laneRetry)
		l.running = l.peer.client.start(l.run)
	}
}

// readLane opens a lane for reads when it is needed. Until the lane is open, reads use gRPC calls.
type readLane struct {
	peer    *peer
	large   bool
	current atomic.Pointer[reading]
	mu      struct {
		sync.Mutex
		opening bool
		opened  chan struct{} // closed when the latest attempt has succeeded or failed
		next    time.Time     // earliest time of the next attempt
	}
}

// get returns the open lane, or nil if there is none. It never waits.
func (r *readLane) get() *reading {
	if l := r.current.Load(); l != nil {
		if !l.used.Load() {
			l.used.Store(true)
		}
		return l
	}
	if cfg := &r.peer.client.cfg; cfg.Lane != nil {
		r.mu.Lock()
		if !r.mu.opening && !time.Now().Before(r.mu.next) {
			opened := make(chan struct{})
			if r.mu.opening = r.peer.client.start(func() { r.run(opened) }); r.mu.opening {
				r.mu.opened = opened
			}
		}
		r.mu.Unlock()
	}
	return nil
}

// await is get, but waits for a lane that is being opened if large reads are in progress. Concurrent gRPC calls share a
// slow link, and none of them shows progress until all are almost complete.
func (r *readLane) await(ctx context.Context) *reading {
	if l := r.get(); l != nil || !r.large {
		return l
	}
	r.mu.Lock()
	opened := r.mu.opened
	r.mu.Unlock()
	if calls, bytes := r.peer.reads.inside(); opened != nil && calls > 1 && bytes > callBytesMax {
		select {
		case <-opened:
		case <-ctx.Done():
		}
	}
	return r.current.Load()
}

// run opens a lane and receives on it until it ends.
func (r *readLane) run(opened chan struct{}) {
	c := r.peer.client
	l := &reading{of: r, calls: map[uint64]*readCall{}}
	lane, err := c.cfg.Lane(c.ctx, r.peer.node, laneOfReads, l.owes)
	if err != nil {
		close(opened)
	} else {
		l.out.lane, l.meter.report, lane.OnPayload = lane, l.report, l.meter.arrived
		stop := context.AfterFunc(c.ctx, lane.Close)
		defer stop()
		r.current.Store(l)
		close(opened)
		l.mu.Lock()
		l.idle = time.AfterFunc(c.cfg.StreamIdle, func() { l.rest(r) })
		l.mu.Unlock()
		_ = l.receive()
		l.idle.Stop()
		r.current.CompareAndSwap(l, nil)
		lane.Close()
		l.end()
	}
	if errs.Is(err, errs.NotImplemented) {
		r.peer.in.reset(true)
		r.peer.out.reset(true)
	} else if r.large {
		r.peer.in.reset(false)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.opening, r.mu.next = false, time.Now().Add(laneRetry)
}

// reading is a lane with the reads that are in progress on it.
type reading struct {
	of   *readLane
	out  outbox
	used atomic.Bool // since the last call of rest

	// Used only by receive.
	meter    meter
	arriving *transfer // nil if its caller has given up

	mu     sync.Mutex
	calls  map[uint64]*readCall
	number uint64
	ended  bool
	idle   *time.Timer // calls rest
}

// readCall is a read that waits for its data.
type readCall struct {
	done     chan error
	transfer *transfer
	behind   bool

	mu   sync.Mutex // held while data is written to into
	into []byte     // nil if the caller no longer waits
}

func (l *reading) owes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.calls) > 0
}

// rest closes a lane that was not used for a while.
func (l *reading) rest(r *readLane) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used.Swap(false) || len(l.calls) > 0 {
		l.idle.Reset(r.peer.client.cfg.StreamIdle)
		return
	}
	l.ended = true // callers that already have the lane use another way
	r.current.CompareAndSwap(l, nil)
	l.out.lane.Close()
}

// errLaneOver is the result of reads without a response when the lane ends.
var errLaneOver = errors.New("the lane ended")

// read requests bytes and waits until they are in into. answered is false if the lane ended before that. The caller can
// then use a gRPC call.
func (l *reading) read(ctx context.Context, t *transfer, req *nodepb.ShardReadRequest, into []byte) (err error, answered bool) {
	call := &readCall{done: make(chan error, 1), into: into, transfer: t, behind: req.Behind}
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return nil, false
	}
	l.number++
	number := l.number
	l.calls[number] = call
	l.mu.Unlock()
	head := make([]byte, readPrefix+req.SizeVT())
	putCall(head, readAsked, number)
	if _, err := req.MarshalToSizedBufferVT(head[readPrefix:]); err != nil {
		return err, true
	}
	l.out.send(parcel{head: head})
	select {
	case err := <-call.done:
		return err, err != errLaneOver
	case <-ctx.Done():
	}
	call.mu.Lock()
	call.into = nil
	call.mu.Unlock()
	l.mu.Lock()
	_, waits := l.calls[number]
	delete(l.calls, number)
	l.mu.Unlock()
	if waits {
		head = make([]byte, readPrefix)
		putCall(head, readGivenUp, number)
		l.out.send(parcel{head: head})
	}
	return ended(ctx), true
}

func putCall(head []byte, kind byte, number uint64) {
	head[0] = kind
	binary.LittleEndian.PutUint64(head[1:], number)
}

// take returns the call to which a response belongs, or nil if the caller has given up.
func (l *reading) take(number uint64) *readCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	call := l.calls[number]
	delete(l.calls, number)
	return call
}

// receive copies responses to their destinations until the lane fails.
func (l *reading) receive() error {
	for {
		head, err := l.out.lane.Next()
		if err != nil {
			return err
		}
		if len(head) < readPrefix {
			return malformed("a response without a number")
		}
		call := l.take(binary.LittleEndian.Uint64(head[1:]))
		switch body := head[readPrefix:]; {
		case head[0] == readAnswered && len(body) == 4:
			if err = l.fill(call, int(binary.LittleEndian.Uint32(body))); err != nil && call != nil {
				call.done <- errLaneOver
			}
		case head[0] == readFailed:
			var m nodepb.Error
			if err = m.UnmarshalVT(body); err == nil && call != nil {
				call.done <- fromError(&m)
			}
		default:
			err = malformed("a response of unknown kind")
		}
		if err != nil {
			return err
		}
	}
}

// fill receives n bytes for a call. An error means that the lane has failed.
func (l *reading) fill(call *readCall, n int) error {
	lane := l.out.lane
	l.of.peer.read.add(n, call != nil && call.behind)
	l.meter.begin(n)
	defer l.meter.end()
	if l.arriving = nil; call == nil {
		return lane.Drop(n)
	}
	l.arriving = call.transfer
	sound := true
	for off := 0; off < n; {
		piece := min(n-off, rpc.LanePieceBytes)
		if err := lane.Await(piece); err != nil {
			return err
		}
		call.mu.Lock()
		if call.into == nil {
			call.mu.Unlock()
			return lane.Drop(n - off)
		}
		if len(call.into) != n {
			call.mu.Unlock()
			return malformed("a response of the wrong length")
		}
		ok, err := lane.Take(call.into[off : off+piece])
		call.mu.Unlock()
		if err != nil {
			return err
		}
		sound, off = sound && ok, off+piece
	}
	if sound {
		call.done <- nil
	} else {
		call.done <- damaged("what was read")
	}
	return nil
}

// report is the function of the meter.
func (l *reading) report(bytes int, during time.Duration, partial bool) {
	link := &l.of.peer.in
	if partial || l.arriving == nil {
		link.advance(l.arriving)
	}
	if l.of.large {
		link.measure(bytes, during)
	}
}

// end fails all waiting calls.
func (l *reading) end() {
	l.mu.Lock()
	l.ended = true
	calls := l.calls
	l.calls = nil
	l.mu.Unlock()
	for _, call := range calls {
		call.done <- errLaneOver
	}
}

// outbox serializes writes. The first sender also writes the messages that other senders add in the meantime.
type outbox struct {
	lane *rpc.Lane

	mu          sync.Mutex
	queue, next []parcel
	busy        bool
}

// parcel is a message. free is called once, when the message was written or will never be written.
type parcel struct {
	head, payload []byte
	free          func()
}

// send writes a message, or leaves it to the current sender. If a write fails, it closes the lane.
func (o *outbox) send(p parcel) {
	o.mu.Lock()
	o.queue = append(o.queue, p)
	if o.busy {
		o.mu.Unlock()
		return
	}
	o.busy = true
	for len(o.queue) > 0 {
		batch := o.queue
		o.queue = o.next[:0]
		o.mu.Unlock()
		o.write(batch)
		clear(batch)
		o.mu.Lock()
		o.next = batch
	}
	o.busy = false
	o.mu.Unlock()
}

func (o *outbox) write(batch []parcel) {
	var err error
	for i := range batch {
		p := &batch[i]
		if err == nil {
			err = o.lane.Write(p.head, p.payload)
		}
		if p.free != nil {
			p.free()
		}
	}
	if ferr := o.lane.Flush(); err != nil || ferr != nil {
		o.lane.Close()
	}
}

// laneAppends is an appendStream that uses a lane.
type laneAppends struct{ lane *rpc.Lane }

func (l *appender) openLane(ctx context.Context) (appendStream, error) {
	lane, err := l.peer.client.cfg.Lane(ctx, l.peer.node, laneOfAppends, l.owes)
	if err != nil {
		return nil, err
	}
	l.ready.Store(lane)
	context.AfterFunc(ctx, func() {
		l.ready.CompareAndSwap(lane, nil)
		lane.Close()
		if l == &l.peer.over[1] {
			l.peer.out.reset(false)
		}
	})
	return laneAppends{lane}, nil
}

// SendMsg writes a batch directly from the payloads' memory and then releases the payloads.
func (s laneAppends) SendMsg(m any) error {
	o := m.(*outgoing)
	payloads := make([][]byte, len(o.calls))
	for i, c := range o.calls {
		payloads[i] = c.payload
	}
	head, err := o.batch().MarshalVT()
	if err == nil {
		err = s.lane.Write(head, payloads...)
	}
	if err == nil {
		err = s.lane.Flush()
	}
	o.marshaled = true
	for _, c := range o.calls {
		c.Put(nil)
	}
	return err
}

func (s laneAppends) RecvMsg(m any) error {
	head, err := s.lane.Next()
	if err != nil {
		return err
	}
	return m.(*nodepb.ShardAcks).UnmarshalVT(head)
}
