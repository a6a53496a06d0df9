package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// Lanes returns the services for the Clients of other nodes.
func (s *Server) Lanes() rpc.LaneServices {
	return rpc.LaneServices{laneOfReads: s.serveReads, laneOfRuns: s.serveRuns, laneOfAppends: func(l *rpc.Lane) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		a := newAppends(s, &laneArrivals{l, ctx, cancel})
		l.OnPayload = a.meter.arrived
		_ = a.serve() // the caller notices the end
	}}
}

func (s *Server) serveReads(l *rpc.Lane) {
	r := &laneReads{server: s, waiting: map[uint64]context.CancelFunc{}}
	r.out.lane = l
	r.serve()
}

// laneReads is a lane for reads on the server side.
type laneReads struct {
	server  *Server
	out     outbox
	running sync.WaitGroup

	mu       sync.Mutex
	underway int                           // number of responses that are not written yet
	stopping bool                          // no new reads are started
	waiting  map[uint64]context.CancelFunc // for background reads, which may wait for clients for a long time
}

func (r *laneReads) serve() {
	ctx, cancel := context.WithCancel(context.Background())
	go r.stop(ctx)
	defer r.running.Wait()
	defer r.out.lane.Close() // responses are no longer needed
	defer cancel()
	defer r.cancelAll()
	for {
		head, err := r.out.lane.Next()
		if err != nil || len(head) < readPrefix {
			return
		}
		number := binary.LittleEndian.Uint64(head[1:])
		switch head[0] {
		case readAsked:
			req := new(nodepb.ShardReadRequest)
			if req.UnmarshalVT(head[readPrefix:]) != nil {
				return
			}
			if !r.begin(ctx, number, req) {
				return
			}
		case readGivenUp:
			r.forget(number)
		default:
			return
		}
	}
}

// laneReadsMax limits the responses of a lane that are not written yet. It is higher than the number of reads that a
// Client has in progress.
const laneReadsMax = 4096

// begin starts a read. It returns false if the caller exceeds the limit.
func (r *laneReads) begin(ctx context.Context, number uint64, req *nodepb.ShardReadRequest) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping {
		return true // the lane is about to end, which the caller will notice
	}
	if r.underway == laneReadsMax {
		return false
	}
	r.underway++
	if req.Behind {
		ctx, r.waiting[number] = context.WithCancel(ctx)
	}
	r.running.Go(func() { r.answer(ctx, number, req) })
	return true
}

func (r *laneReads) written() {
	r.mu.Lock()
	r.underway--
	r.mu.Unlock()
}

// stop ends the lane when the node stops, after the reads in progress have finished or after stopWait.
func (r *laneReads) stop(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-r.server.closing:
	case <-r.server.cfg.Draining:
	}
	r.mu.Lock()
	r.stopping = true
	r.mu.Unlock()
	answered := make(chan struct{})
	go func() { defer close(answered); r.running.Wait() }()
	retry.SleepOrWake(ctx, stopWait, answered)
	r.out.lane.Close()
}

// forget cancels a background read if it is still running.
func (r *laneReads) forget(number uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cancel := r.waiting[number]; cancel != nil {
		cancel()
		delete(r.waiting, number)
	}
}

func (r *laneReads) cancelAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cancel := range r.waiting {
		cancel()
	}
}

func (r *laneReads) answer(ctx context.Context, number uint64, req *nodepb.ShardReadRequest) {
	s := r.server
	buf, leave, err := s.load(ctx, req, false)
	if req.Behind {
		r.forget(number)
	}
	if err != nil {
		m := readError(err)
		head := make([]byte, readPrefix+m.SizeVT())
		putCall(head, readFailed, number)
		_, _ = m.MarshalToSizedBufferVT(head[readPrefix:]) // the buffer has sufficient size
		r.out.send(parcel{head: head, free: r.written})
		return
	}
	head := make([]byte, readPrefix+4)
	putCall(head, readAnswered, number)
	binary.LittleEndian.PutUint32(head[readPrefix:], uint32(len(*buf)))
	r.out.send(parcel{head: head, payload: *buf, free: func() {
		s.pool.Put(buf)
		leave()
		r.written()
	}})
}

// readError converts a drive's error for the caller.
func readError(err error) *nodepb.Error {
	var e *errs.Error
	if !errors.As(err, &e) {
		return &nodepb.Error{Op: "shard.read", Detail: validText(err.Error())}
	}
	detail := e.Detail
	if e.Err != nil && detail != "" {
		detail += ": "
	}
	if e.Err != nil {
		detail += e.Err.Error()
	}
	return &nodepb.Error{Kind: uint32(e.Kind), Op: validText(e.Op), Subject: validText(e.Subject), Detail: validText(detail)}
}

// laneArrivals is a lane of appends on the server side.
type laneArrivals struct {
	lane *rpc.Lane
	ctx  context.Context
	end  context.CancelFunc
}

func (s *laneArrivals) receive(into *arrivals) error {
	head, err := s.lane.Next()
	if err == nil {
		err = into.take(head, s.lane)
	}
	if err != nil && err != io.EOF {
		s.end() // the results of the other appends can no longer be sent
	}
	return err
}

func (s *laneArrivals) send(acks *nodepb.ShardAcks) error {
	head, err := acks.MarshalVT()
	if err == nil {
		err = s.lane.Write(head)
	}
	if err == nil {
		err = s.lane.Flush()
	}
	return err
}
