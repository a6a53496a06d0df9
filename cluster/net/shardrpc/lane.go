package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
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
	laneRetry  = time.Second // between attempts to open a lane that no call waits for

	// By default, Linux lets a TCP connection have about 3 MB in flight. A fast link with a long round trip needs more.
	largeLanes = 6
	laneBytes  = 2 << 20               // appends in progress from which another lane is opened
	longTrip   = 15 * time.Millisecond // from this round trip on, a node is far

	// To a near node, the core that encrypts and sends limits a lane. That work is less than a quarter of an upload.
	coresPerLane = 4
)

// laneFor returns the index of the lane for a payload of n bytes. Small payloads use a separate lane, so that they
// never wait for large ones.
func laneFor(n int) int {
	if n <= inlineBytesMax {
		return 0
	}
	return 1
}

// appender returns the appender for an append.
func (p *peer) appender(c *appendCall) *appender {
	switch {
	case laneFor(len(c.payload)) == 0:
		return &p.appenders[0]
	case p.roundTrip() >= longTrip:
		return p.farLane()
	}
	return p.nearLane(&c.header.ID.Chunk)
}

// nearLane returns the lane for the large appends of a chunk to a near node. They share a lane, so that a hard disk gets
// its bursts in one piece. A slow link has only one lane, because more would starve each other.
func (p *peer) nearLane(chunk *storage.ChunkID) *appender {
	lanes := min(largeLanes, p.client.cfg.Cores/coresPerLane)
	first := &p.appenders[1]
	if lanes <= 1 || p.out.recentRate(rateExpiry) < fastRate {
		return first
	}
	own := &p.appenders[1+crc32.ChecksumIEEE(chunk[:])%uint32(lanes)]
	if own.ready.Load() {
		return own
	}
	if first.bytes.Load() >= laneBytes {
		own.warm()
	}
	return first
}

// farLane returns the first lane for large appends that has room, or else the least busy one.
func (p *peer) farLane() *appender {
	best := &p.appenders[1]
	for i := 2; i < len(p.appenders) && best.bytes.Load() >= laneBytes; i++ {
		l := &p.appenders[i]
		if !l.ready.Load() {
			l.warm()
		} else if l.bytes.Load() < best.bytes.Load() {
			best = l
		}
	}
	return best
}

// busyLanes returns the number of lanes for large appends that share the link now, and at least 1.
func (p *peer) busyLanes() (n int) {
	for i := 1; i < len(p.appenders); i++ {
		if p.appenders[i].bytes.Load() > 0 {
			n++
		}
	}
	return max(n, 1)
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

// readLane opens a lane for reads when it is needed.
type readLane struct {
	peer    *peer
	large   bool
	current atomic.Pointer[reading] // open, or being opened
}

// get returns the current lane. If there is none, it begins to open one. It never waits.
func (r *readLane) get() *reading {
	for {
		l := r.current.Load()
		if l != nil {
			if !l.used.Load() {
				l.used.Store(true)
			}
			return l
		}
		l = &reading{of: r, opened: make(chan struct{}), calls: map[uint64]*readCall{}}
		if !r.current.CompareAndSwap(nil, l) {
			continue
		}
		if !r.peer.client.start(l.run) {
			l.failToOpen(r.peer.clientClosed())
		}
		return l
	}
}

// run opens the lane and receives on it until it ends.
func (l *reading) run() {
	p := l.of.peer
	c := p.client
	lane, err := c.cfg.Lane(c.ctx, p.node, laneOfReads, l.owes)
	if err != nil {
		l.failToOpen(p.lost("shardrpc.read", err))
		return
	}
	l.out.lane, l.meter.report, lane.OnPayload = lane, l.report, l.meter.arrived
	stop := context.AfterFunc(c.ctx, lane.Close)
	defer stop()
	close(l.opened)
	l.mu.Lock()
	l.idle = time.AfterFunc(c.cfg.StreamIdle, l.rest)
	l.mu.Unlock()
	_ = l.receive()
	l.idle.Stop()
	l.retire()
	lane.Close()
	if l.of.large {
		p.in.reset()
	}
	l.end()
}

// failToOpen fails the reads that wait for the lane. The next read makes a new attempt.
func (l *reading) failToOpen(err error) {
	l.retire()
	l.openErr = err
	close(l.opened)
}

// retire makes later reads open another lane. It must precede each errLaneOver, because the caller then tries again.
func (l *reading) retire() { l.of.current.CompareAndSwap(l, nil) }

// reading is a lane with the reads that are in progress on it.
type reading struct {
	of      *readLane
	opened  chan struct{} // closed when out.lane or openErr is set
	openErr error
	out     outbox
	used    atomic.Bool // since the last call of rest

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
func (l *reading) rest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.used.Swap(false) || len(l.calls) > 0 {
		l.idle.Reset(l.of.peer.client.cfg.StreamIdle)
		return
	}
	l.ended = true // callers that already have the lane try again
	l.retire()
	l.out.lane.Close()
}

// errLaneOver is the result of reads without a response when the lane ends.
var errLaneOver = errors.New("the lane ended")

// awaitOpen waits until the lane is open.
func (l *reading) awaitOpen(ctx context.Context) error {
	select {
	case <-l.opened:
		return l.openErr
	case <-ctx.Done():
		return ended(ctx)
	}
}

// read requests bytes and waits until they are in into. It returns errLaneOver if the lane ended before that.
func (l *reading) read(ctx context.Context, t *transfer, req *nodepb.ShardReadRequest, into []byte) error {
	if err := l.awaitOpen(ctx); err != nil {
		return err
	}
	call := &readCall{done: make(chan error, 1), into: into, transfer: t, behind: req.Behind}
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return errLaneOver
	}
	l.number++
	number := l.number
	l.calls[number] = call
	l.mu.Unlock()
	head := make([]byte, readPrefix+req.SizeVT())
	putCall(head, readAsked, number)
	if _, err := req.MarshalToSizedBufferVT(head[readPrefix:]); err != nil {
		return err
	}
	l.out.send(parcel{head: head})
	select {
	case err := <-call.done:
		return err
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
	return ended(ctx)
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
				l.retire()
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
