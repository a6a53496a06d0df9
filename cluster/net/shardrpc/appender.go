package shardrpc

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
)

// appender sends appends to one node over a lane that stays open while it is in use.
type appender struct {
	peer  *peer
	bytes atomic.Int64  // payload of the calls in queue and sent
	ready atomic.Bool   // the lane is open
	wake  chan struct{} // the queue has new entries

	mu      sync.Mutex
	queue   []*appendCall          // calls that are not sent yet
	sent    map[uint64]*appendCall // calls that wait for their response
	number  uint64                 // number of the last call
	running bool                   // whether run is active
	next    time.Time              // earliest time of the next attempt of warm
	closed  bool                   //
	cancel  context.CancelFunc     // ends the stream; nil if there is none
	watch   *time.Timer            // checks for overdue calls
	watched bool                   // whether the timer is running

	reached uint64    // the highest number that the node has reported
	moved   time.Time // when it last reported that number
	passed  uint64    // reached, at the last check: earlier calls no longer wait for the stream
}

func (l *appender) init(p *peer) {
	l.peer, l.wake, l.sent = p, make(chan struct{}, 1), map[uint64]*appendCall{}
}

func (l *appender) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// enqueue takes over a call. If there is no lane, the call waits in the queue until one is open.
func (l *appender) enqueue(c *appendCall) {
	cfg := &l.peer.client.cfg
	l.mu.Lock()
	l.number++
	c.number, c.deadline = l.number, time.Now().Add(cfg.AppendTimeout)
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
		c.end(l.peer.clientClosed())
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
	c.end(err)
}

// run opens one lane after another while there are calls to send. If a lane cannot be opened, the calls that wait for it
// fail, and the next call makes a new attempt.
func (l *appender) run() {
	for again := true; again; {
		err := l.stream()
		l.mu.Lock()
		if l.closed {
			err = l.peer.clientClosed()
		}
		var failed []*appendCall
		if err != nil {
			failed, l.queue = l.queue, nil
		}
		again = len(l.queue) > 0
		l.running = again
		l.mu.Unlock()
		for _, c := range failed {
			l.finish(c, err)
		}
	}
}

// stream opens a lane, sends calls until it fails or is idle, and finishes the calls that were sent. It returns an error
// only if the lane could not be opened.
func (l *appender) stream() error {
	p := l.peer
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return p.clientClosed()
	}
	l.cancel = cancel
	l.mu.Unlock()
	lane, err := p.client.cfg.Lane(ctx, p.node, laneOfAppends, l.owes)
	if err != nil {
		return p.lost("shardrpc.append", err)
	}
	context.AfterFunc(ctx, lane.Close)
	l.ready.Store(true)
	var receiveErr error
	var receiving sync.WaitGroup
	receiving.Go(func() {
		receiveErr = l.receive(lane)
		cancel()
	})
	sendErr := l.sendAll(ctx, lane)
	l.ready.Store(false)
	lane.Close()
	receiving.Wait()
	if l == &p.appenders[1] {
		p.out.reset()
	}

	// Only sendAll reads payloads, so their owners can have them back now.
	l.mu.Lock()
	l.cancel = nil
	failed := l.sent
	l.sent = map[uint64]*appendCall{}
	l.mu.Unlock()
	for _, c := range failed {
		l.finish(c, p.lost("shardrpc.append", cmp.Or(sendErr, receiveErr)))
	}
	return nil
}

// sendAll sends batches until a write fails, ctx ends, or the lane has been idle for a while.
func (l *appender) sendAll(ctx context.Context, lane *rpc.Lane) error {
	idle := time.NewTimer(l.peer.client.cfg.StreamIdle)
	defer idle.Stop()
	// Even a lane that has ended takes one batch and fails it. Otherwise, run could dial for the same calls without end.
	for first := true; first || ctx.Err() == nil; first = false {
		calls := l.batch()
		if calls != nil {
			if err := l.write(lane, calls); err != nil {
				return err
			}
			continue
		}
		idle.Reset(l.peer.client.cfg.StreamIdle)
		select {
		case <-l.wake:
			if l.expectsMore() {
				runtime.Gosched() // a goroutine that was woken runs next, ahead of the requests that could share its message
			}
		case <-idle.C:
			if l.idle() {
				return nil
			}
		case <-ctx.Done():
		}
	}
	return nil
}

// write sends a batch directly from the memory of its payloads.
func (l *appender) write(lane *rpc.Lane, calls []*appendCall) error {
	timeoutMS := uint32(max(1, l.peer.client.cfg.AppendTimeout.Milliseconds()))
	batch := &nodepb.ShardAppendBatch{Appends: make([]*nodepb.ShardAppend, len(calls))}
	payloads := make([][]byte, len(calls))
	for i, c := range calls {
		payloads[i] = c.payload
		batch.Appends[i] = &nodepb.ShardAppend{
			Number: c.number, Drive: c.store.drive[:], Header: toHeader(&c.header), PayloadBytes: uint32(len(c.payload)),
			TimeoutMs: timeoutMS, Behind: c.store.behind, Deferred: c.header.Deferred,
		}
	}
	head, err := batch.MarshalVT()
	if err != nil {
		return err
	}
	if err := lane.Write(head, payloads...); err != nil {
		return err
	}
	return lane.Flush()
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
func (l *appender) batch() []*appendCall {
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
	calls := slices.Clone(l.queue[:n])
	clear(l.queue[:n])
	if l.queue = l.queue[n:]; len(l.queue) == 0 {
		l.queue = nil
	}
	for _, c := range calls {
		l.sent[c.number] = c
	}
	return calls
}

// receive finishes calls as their responses arrive. A response proves that the entire payload was sent. receive returns
// the reason why the lane ended.
func (l *appender) receive(lane *rpc.Lane) error {
	for {
		head, err := lane.Next()
		if err != nil {
			return err
		}
		var m nodepb.ShardAcks
		if err := m.UnmarshalVT(head); err != nil {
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
		if l != &l.peer.appenders[0] { // a node that reports nothing counts as fast
			l.peer.out.measure(int(m.ReceivedBytes), time.Duration(m.ReceiveMicros)*time.Microsecond/time.Duration(l.peer.busyLanes()))
		}
		for i, a := range m.Acks {
			if calls[i] != nil {
				l.peer.written.add(int(calls[i].transfer.bytes), calls[i].store.behind)
				l.finish(calls[i], fromError(a.Error))
			}
		}
	}
}
