package shardrpc

import (
	"context"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
)

// appender sends appends to one node over a stream that stays open while it is in use.
type appender struct {
	peer  *peer
	lane  bool                     // uses lanes, not gRPC
	bytes atomic.Int64             // payload of the calls in queue and sent
	ready atomic.Pointer[rpc.Lane] // the open lane
	wake  chan struct{}            // the queue has new entries, or the appender is closed

	mu      sync.Mutex
	queue   []*appendCall          // calls that are not sent yet
	sent    map[uint64]*appendCall // calls that wait for their response
	number  uint64                 // number of the last call
	running bool                   // whether run is active
	next    time.Time              // earliest time of the next attempt to open a lane
	closed  bool                   //
	cancel  context.CancelFunc     // ends the stream; nil if there is none
	watch   *time.Timer            // checks for overdue calls
	watched bool                   // whether the timer is running

	reached uint64    // the highest number that the node has reported
	moved   time.Time // when it last reported that number
	passed  uint64    // reached, at the last check: earlier calls no longer wait for the stream
}

func (l *appender) init(p *peer, lane bool) {
	l.peer, l.lane, l.wake, l.sent = p, lane, make(chan struct{}, 1), map[uint64]*appendCall{}
}

func (l *appender) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// enqueue takes over a call. If the lane has just ended, the call uses gRPC, because it must not wait for a new lane.
func (l *appender) enqueue(c *appendCall) {
	cfg := &l.peer.client.cfg
	l.mu.Lock()
	if l.lane && !l.closed && (!l.running || l.ready.Load() == nil) {
		l.mu.Unlock()
		l.peer.byCalls(len(c.payload)).enqueue(c)
		return
	}
	l.number++
	if c.number = l.number; c.deadline.IsZero() {
		c.deadline = time.Now().Add(cfg.AppendTimeout)
	}
	ok := !l.closed
	if ok && !l.running {
		ok = l.peer.client.start(l.run)
		l.running = ok
	}
	if ok {
		l.queue = append(l.queue, c)
		l.bytes.Add(c.transfer.bytes)
		l.watchLocked()
	}
	l.mu.Unlock()
	if !ok {
		c.Put(nil)
		c.outcome(errs.New(errs.Closed, "shardrpc", string(l.peer.node), ""))
		return
	}
	l.poke()
}

func (l *appender) close() {
	l.mu.Lock()
	l.closed = true
	if l.cancel != nil {
		l.cancel()
	}
	l.mu.Unlock()
	l.poke()
}

// watchLocked starts the timer if there are calls.
func (l *appender) watchLocked() {
	if l.watched || len(l.queue)+len(l.sent) == 0 {
		return
	}
	every := l.peer.client.cfg.AppendTimeout / 8
	l.watched = true
	if l.watch == nil {
		l.watch = time.AfterFunc(every, l.look)
	} else {
		l.watch.Reset(every)
	}
}

// look handles calls that have waited too long. Calls that were not sent fail individually. If the node has not
// responded in time to a call that was sent, the stream fails with all its calls.
func (l *appender) look() {
	now := time.Now()
	grace := l.peer.client.cfg.AppendGrace
	l.mu.Lock()
	l.watched = false
	l.extendLocked()
	var late []*appendCall
	for len(l.queue) > 0 && now.After(l.queue[0].deadline) {
		late = append(late, l.queue[0])
		l.queue[0] = nil
		l.queue = l.queue[1:]
	}
	dead := len(late) > 0 && len(l.sent) == 0 // the stream hangs before the first message
	for _, c := range l.sent {
		if now.After(c.deadline.Add(grace)) {
			dead = true
			break
		}
	}
	if dead && l.cancel != nil {
		l.cancel()
	}
	l.watchLocked()
	l.mu.Unlock()
	for _, c := range late {
		c.Put(nil)
		l.finish(c, errs.New(errs.Timeout, "shardrpc.append", string(l.peer.node), "the node takes no data"))
	}
}

// extendLocked moves the deadlines of the calls that have waited for a stream that made progress.
func (l *appender) extendLocked() {
	deadline := l.moved.Add(l.peer.client.cfg.AppendTimeout)
	extend := func(c *appendCall) {
		if c.number >= l.passed && c.deadline.Before(deadline) {
			c.deadline = deadline
		}
	}
	for _, c := range l.queue {
		extend(c)
	}
	for _, c := range l.sent {
		extend(c)
	}
	l.passed = l.reached
}

// finish ends a call that was removed from queue or sent.
func (l *appender) finish(c *appendCall, err error) {
	l.bytes.Add(-c.transfer.bytes)
	c.outcome(err)
}

// run keeps a stream open while there are calls to send. For a lane, it runs only one stream.
func (l *appender) run() {
	for {
		err := l.stream()
		l.mu.Lock()
		var failed, left []*appendCall
		switch {
		case l.lane && !l.closed:
			left, l.queue = l.queue, nil
		case err != nil || l.closed:
			failed, l.queue = l.queue, nil
		}
		if len(l.queue) == 0 {
			l.running = false
		}
		again := l.running
		l.mu.Unlock()
		if err == nil {
			err = errs.New(errs.Closed, "shardrpc", string(l.peer.node), "")
		}
		for _, c := range failed {
			c.Put(nil)
			l.finish(c, err)
		}
		for _, c := range left {
			l.bytes.Add(-c.transfer.bytes)
			l.peer.byCalls(len(c.payload)).enqueue(c)
		}
		if !again {
			return
		}
	}
}

// stream opens a stream, sends calls until it fails or is idle, and finishes the calls that were sent. An error applies
// to the calls that were not sent. If it is nil, they may use another stream.
func (l *appender) stream() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.cancel = cancel
	l.mu.Unlock()
	s, err := l.open(ctx)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- l.receive(s) }()
	sentAny, err := l.sendAll(s, ended)
	if err != io.EOF { // io.EOF means that the receiving side has the reason
		cancel()
	}
	why := <-ended
	switch {
	case err == nil: // it was idle
		why = nil
	case err != io.EOF:
		why = err
	}
	l.mu.Lock()
	l.cancel = nil
	failed := l.sent
	l.sent = map[uint64]*appendCall{}
	l.mu.Unlock()
	l.fail(failed, l.lost(why))
	if why != nil && !sentAny {
		return l.lost(why)
	}
	return nil
}

// appendStream sends *outgoing and receives *nodepb.ShardAcks until its ctx ends.
type appendStream interface {
	SendMsg(m any) error
	RecvMsg(m any) error
}

func (l *appender) open(ctx context.Context) (appendStream, error) {
	if l.lane {
		s, err := l.openLane(ctx)
		if err != nil {
			return nil, l.lost(err)
		}
		return s, nil
	}
	conn, err := l.peer.client.cfg.Conn(l.peer.node)
	if err != nil {
		return nil, err
	}
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{StreamName: "Append", ServerStreams: true, ClientStreams: true}, appendMethod)
	if err != nil {
		return nil, l.lost(err)
	}
	return s, nil
}

// fail finishes calls that were sent on a stream that has ended.
func (l *appender) fail(failed map[uint64]*appendCall, err error) {
	if len(failed) == 0 {
		return
	}
	for _, c := range failed {
		l.finish(c, err)
	}
	time.AfterFunc(takeBack, func() {
		for _, c := range failed {
			c.Put(nil)
		}
	})
}

// lost returns the error for appends on a stream that failed.
func (l *appender) lost(err error) error {
	if k := errs.KindOf(err); err != nil && (k == errs.AccessDenied || k == errs.Foreign) {
		return err
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "shardrpc.append", Subject: string(l.peer.node), Detail: "no response from the node", Err: err}
}

// sendAll sends batches until the stream fails (an error) or has been idle for a while (nil).
func (l *appender) sendAll(s appendStream, ended chan error) (any bool, err error) {
	idle := time.NewTimer(l.peer.client.cfg.StreamIdle)
	defer idle.Stop()
	for {
		if b := l.batch(); b != nil {
			any = true
			if err := s.SendMsg(b); err != nil {
				b.abandon()
				return any, err
			}
			continue
		}
		idle.Reset(l.peer.client.cfg.StreamIdle)
		select {
		case <-l.wake:
			l.mu.Lock()
			closed := l.closed
			l.mu.Unlock()
			if closed {
				return any, errs.New(errs.Closed, "shardrpc", string(l.peer.node), "")
			}
			if l.expectsMore() {
				runtime.Gosched() // a goroutine that was woken runs next, ahead of the requests that could share its message
			}
		case <-idle.C:
			if l.idle() {
				return any, nil
			}
		case err := <-ended:
			ended <- err
			if err == nil {
				err = io.EOF
			}
			return any, err
		}
	}
}

// expectsMore reports whether a small append waits while others are in progress, so that more are likely to follow.
func (l *appender) expectsMore() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sent) > 0 && len(l.queue) > 0 && !l.queue[0].transfer.large()
}

// idle reports whether the stream is not needed.
func (l *appender) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue)+len(l.sent) == 0
}

// owes reports whether responses from the node are pending.
func (l *appender) owes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sent) > 0
}

// batch returns the next calls to send, or nil if there are none.
func (l *appender) batch() *outgoing {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 || l.closed {
		return nil
	}
	n, bytes := 0, 0
	for n < len(l.queue) && n < batchMax && (n == 0 || bytes+len(l.queue[n].payload) <= batchBytesMax) {
		bytes += len(l.queue[n].payload)
		n++
	}
	b := &outgoing{timeout: l.peer.client.cfg.AppendTimeout, calls: append([]*appendCall(nil), l.queue[:n]...)}
	clear(l.queue[:n])
	if l.queue = l.queue[n:]; len(l.queue) == 0 {
		l.queue = nil
	}
	for _, c := range b.calls {
		l.sent[c.number] = c
	}
	return b
}

// receive finishes calls as their responses arrive. It returns the reason why the stream ended.
func (l *appender) receive(s appendStream) error {
	for {
		var m nodepb.ShardAcks
		if err := s.RecvMsg(&m); err != nil {
			return err
		}
		calls := make([]*appendCall, len(m.Acks))
		l.mu.Lock()
		arriving, reached := l.sent[m.Arriving], m.Arriving
		for i, a := range m.Acks {
			calls[i], reached = l.sent[a.Number], max(reached, a.Number)
			delete(l.sent, a.Number)
		}
		if reached >= l.reached {
			l.reached, l.moved = reached, time.Now()
		}
		l.mu.Unlock()
		if arriving != nil {
			l.peer.out.advance(arriving.transfer)
		}
		if l.lane && l != &l.peer.over[0] { // a node that reports nothing counts as fast
			l.peer.out.measure(int(m.ReceivedBytes), time.Duration(m.ReceiveMicros)*time.Microsecond/time.Duration(l.peer.busyLanes()))
		}
		for i, a := range m.Acks {
			if calls[i] != nil {
				calls[i].Put(nil) // the node has received the entire payload, even if the transport still holds a reference
				if l.lane {
					l.peer.written.add(int(calls[i].transfer.bytes), calls[i].store.behind)
				}
				l.finish(calls[i], fromError(a.Error))
			}
		}
	}
}
