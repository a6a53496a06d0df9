package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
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
)

// laneFor returns the index of the lane for a payload of n bytes. Small payloads use a separate lane, so that they
// never wait for large ones.
func laneFor(n int) int {
	if n <= inlineBytesMax {
		return 0
	}
	return 1
}

// appender returns the appender for appends of n bytes. It uses lanes after the node has shown that it supports them.
func (p *peer) appender(n int) *appender {
	i := laneFor(n)
	if p.over[i].ready.Load() != nil {
		return &p.over[i]
	}
	if p.readers[i].get() != nil {
		p.over[i].warm()
	}
	return p.byCalls(n)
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
	current atomic.Pointer[reading]
	mu      struct {
		sync.Mutex
		opening bool
		next    time.Time // earliest time of the next attempt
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
			r.mu.opening = r.peer.client.start(r.run)
		}
		r.mu.Unlock()
	}
	return nil
}

// run opens a lane and receives on it until it ends.
func (r *readLane) run() {
	c := r.peer.client
	l := &reading{calls: map[uint64]*readCall{}}
	lane, err := c.cfg.Lane(c.ctx, r.peer.node, laneOfReads, l.owes)
	if err == nil {
		l.out.lane = lane
		stop := context.AfterFunc(c.ctx, lane.Close)
		defer stop()
		r.current.Store(l)
		l.mu.Lock()
		l.idle = time.AfterFunc(c.cfg.StreamIdle, func() { l.rest(r) })
		l.mu.Unlock()
		_ = l.receive()
		l.idle.Stop()
		r.current.CompareAndSwap(l, nil)
		lane.Close()
		l.end()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.opening, r.mu.next = false, time.Now().Add(laneRetry)
}

// reading is a lane with the reads that are in progress on it.
type reading struct {
	out  outbox
	used atomic.Bool // since the last call of rest

	mu     sync.Mutex
	calls  map[uint64]*readCall
	number uint64
	ended  bool
	idle   *time.Timer // calls rest
}

// readCall is a read that waits for its data.
type readCall struct {
	done chan error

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
func (l *reading) read(ctx context.Context, req *nodepb.ShardReadRequest, into []byte) (err error, answered bool) {
	call := &readCall{done: make(chan error, 1), into: into}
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
	return ctx.Err(), true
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
	if call == nil {
		return lane.Drop(n)
	}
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
