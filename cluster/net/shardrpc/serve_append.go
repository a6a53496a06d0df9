package shardrpc

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// appends is one stream of appends on the server side.
type appends struct {
	server *Server
	stream *laneArrivals
	wake   chan struct{} // signals a change of the fields guarded by mu

	// Used only by receive.
	meter meter
	batch uint64 // number of the first append of the latest batch

	mu       sync.Mutex
	acks     []*nodepb.ShardAck // responses to send
	underway int
	ended    bool // no further appends will arrive
	why      error

	// Not reported yet, see nodepb.ShardAcks.
	arriving uint64
	received int
	waited   time.Duration
}

func newAppends(s *Server, stream *laneArrivals) *appends {
	a := &appends{server: s, stream: stream, wake: make(chan struct{}, 1)}
	a.meter.report = a.report
	return a
}

// report is the function of the meter. Only a batch that arrives slowly causes additional messages.
func (a *appends) report(bytes int, during time.Duration, partial bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.received, a.waited = a.received+bytes, a.waited+during; partial {
		a.arriving = a.batch
		a.poke()
	}
}

// serve processes appends until the caller ends the stream or the server stops. One goroutine receives, one
// goroutine per large append waits for its drive (a gate limits their number), and this one sends.
func (a *appends) serve() error {
	s, stream := a.server, a.stream
	select {
	case <-s.closing: // before the first append, which could otherwise overtake the loop below
		return stoppingError()
	default:
	}
	go a.receive()
	closing, draining, late := s.closing, s.cfg.Draining, (<-chan time.Time)(nil)
	stopping := false
	for {
		acks, done, err := a.take()
		if acks != nil {
			if err := stream.send(acks); err != nil {
				return err
			}
			continue
		}
		if done && (err != nil || !stopping) {
			return err
		} else if done {
			return stoppingError()
		}
		stop := false
		select {
		case <-a.wake:
		case <-closing:
			closing, stop = nil, true
		case <-draining:
			draining, stop = nil, true
		case <-late:
			return stoppingError()
		case <-stream.ctx.Done():
			return stream.ctx.Err()
		}
		if stop && !stopping {
			stopping, late = true, time.After(stopWait)
			a.end(nil)
		}
	}
}

func stoppingError() error { return errs.New(errs.Unavailable, "shardrpc", "", "the node is stopping") }

// acksMax is the maximum number of results in one message.
const acksMax = 1024

// take returns the message to send, if any, and reports whether there will be no more.
func (a *appends) take() (acks *nodepb.ShardAcks, done bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := min(len(a.acks), acksMax); n > 0 || a.arriving != 0 {
		acks = &nodepb.ShardAcks{Acks: a.acks[:n:n], Arriving: a.arriving, ReceivedBytes: uint64(a.received), ReceiveMicros: uint64(a.waited.Microseconds())}
		a.acks, a.arriving, a.received, a.waited = a.acks[n:], 0, 0, 0
	} else {
		a.acks = nil
	}
	return acks, a.ended && a.underway == 0, a.why
}

func (a *appends) poke() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *appends) end(err error) {
	a.mu.Lock()
	if !a.ended {
		a.ended, a.why = true, err
	}
	a.mu.Unlock()
	a.poke()
}

func (a *appends) receive() {
	for {
		f := &arrivals{of: a}
		err := a.stream.receive(f)
		if err == io.EOF {
			a.end(nil)
			return
		}
		if err != nil {
			a.end(err)
			return
		}
		a.mu.Lock()
		refused := a.ended
		if !refused {
			a.underway += len(f.list)
		}
		a.mu.Unlock()
		for i := range f.list {
			if r := &f.list[i]; refused {
				r.drop(a.server)
			} else {
				a.start(r)
			}
		}
		if refused {
			return // the stream is about to end, and all appends without a response fail with it
		}
	}
}

// start passes an append to its drive. For a small one, a goroutine would cost more than the append. A large one has
// one, so that its checksums do not delay the lane, and its memory is free before the sync.
func (a *appends) start(r *arrival) {
	if r.err != nil {
		a.answer(r.number, r.err)
		return
	}
	if len(*r.payload) <= inlineBytesMax {
		a.appendAsync(r)
		return
	}
	go a.appendAndWait(r)
}

func (a *appends) appendAndWait(r *arrival) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	a.answer(r.number, r.store.Append(ctx, r.header, *r.payload, func() { r.drop(a.server) }))
}

// appendAsync responds once: with the drive's result if that stops the timer, and otherwise with Timeout.
func (a *appends) appendAsync(r *arrival) {
	timer := time.AfterFunc(r.timeout, func() {
		a.answer(r.number, errs.New(errs.Timeout, "shardrpc.append", r.header.ID.String(), "the drive does not respond"))
	})
	r.store.AppendAsync(r.header, *r.payload, func(err error) {
		inTime := timer.Stop()
		if inTime && errs.Is(err, errs.Busy) {
			go a.appendAndWait(r) // for room in the drive's queue
			return
		}
		r.drop(a.server)
		if inTime {
			a.answer(r.number, err)
		}
	})
}

func (a *appends) answer(number uint64, err error) {
	a.mu.Lock()
	a.underway--
	a.acks = append(a.acks, &nodepb.ShardAck{Number: number, Error: toError(err)})
	a.mu.Unlock()
	a.poke()
}

// arrival is an append that was received.
type arrival struct {
	number  uint64
	store   storage.ShardStore
	header  storage.ShardHeader
	payload *[]byte // nil if err is set
	leave   func()
	timeout time.Duration
	err     error // the reason why it cannot be processed
}

// drop releases the payload and its share of the limits.
func (r *arrival) drop(s *Server) {
	if r.payload != nil {
		s.putPayload(r.payload)
		r.leave()
	}
}

// arrivals is a frame of appends that the server receives.
type arrivals struct {
	of   *appends
	list []arrival
}

// payloads provides the payloads that follow a head, one after the other, like an rpc.Lane.
type payloads interface {
	Drop(n int) error
	Fill(p []byte) (sound bool, err error)
}

// take reads the appends of a message.
func (f *arrivals) take(head []byte, from payloads) error {
	var batch nodepb.ShardAppendBatch
	if err := batch.UnmarshalVT(head); err != nil || len(batch.Appends) > batchMax {
		return malformed("the head of a batch")
	}
	bytes := 0
	for _, m := range slices.Backward(batch.Appends) {
		f.of.batch, bytes = m.Number, bytes+int(m.PayloadBytes)
	}
	f.of.meter.begin(bytes)
	defer f.of.meter.end()
	f.list = make([]arrival, len(batch.Appends))
	for i, m := range batch.Appends {
		if err := f.list[i].read(f.of.server, m, from); err != nil {
			for j := range f.list[:i+1] {
				f.list[j].drop(f.of.server)
			}
			return err
		}
	}
	return nil
}

// read reads one append from the frame. It returns errors of the frame, and stores errors of the append in r.err.
func (r *arrival) read(s *Server, m *nodepb.ShardAppend, from payloads) error {
	r.number = m.Number
	n := int(m.PayloadBytes)
	if n > payloadBytesMax {
		return malformed("a payload that is too long")
	}
	if r.err = r.prepare(s, m); r.err != nil {
		return from.Drop(n)
	}
	r.payload = s.getPayload(n)
	sound, err := from.Fill(*r.payload)
	if err == nil && !sound {
		r.drop(s)
		r.payload, r.err = nil, damaged("a shard")
	}
	return err
}

// prepare determines the drive for an append and checks whether there is enough capacity.
func (r *arrival) prepare(s *Server, m *nodepb.ShardAppend) (err error) {
	if r.header, err = fromHeader(m.Header); err != nil {
		return err
	}
	r.header.Deferred = m.Deferred
	r.timeout = min(s.cfg.AppendTimeout, time.Duration(m.TimeoutMs)*time.Millisecond)
	if m.TimeoutMs == 0 {
		r.timeout = s.cfg.AppendTimeout
	}
	store, g, err := s.drive(m.Drive)
	if err != nil {
		return err
	}
	if r.store = store; m.Behind {
		r.store = store.Behind()
		r.leave, err = s.admitBehind(g, int64(m.PayloadBytes))
		return err
	}
	r.leave, err = s.admit(g, int64(m.PayloadBytes))
	return err
}
