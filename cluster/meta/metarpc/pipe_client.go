package metarpc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

const (
	pipeFromCalls = 4                // proposals in progress to one node from which a lane is opened
	pipeRetry     = 10 * time.Second // between two attempts to open one
)

// forwarder sends proposals to one node: over a lane while one is open, and otherwise as separate calls.
type forwarder struct {
	router *Router
	node   topology.NodeID
	calls  atomic.Int64         // in progress, on either way
	pipe   atomic.Pointer[pipe] // nil unless a lane is open, and its server has greeted

	mu      sync.Mutex
	running bool      // whether run is active
	next    time.Time // earliest time of the next run
	number  uint64    // of the last call
	waiting map[uint64]chan<- message
}

// forwarderTo returns the forwarder for a node.
func (r *Router) forwarderTo(node topology.NodeID) *forwarder {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.mu.forwarders[node]
	if f == nil {
		f = &forwarder{router: r, node: node, waiting: map[uint64]chan<- message{}}
		r.mu.forwarders[node] = f
	}
	return f
}

// propose commits a command at the node. ctx must have a deadline. It never waits for a lane to open.
func (f *forwarder) propose(ctx context.Context, m nodepb.MetaClient, req *nodepb.ProposeRequest) ([]byte, error) {
	calls := f.calls.Add(1)
	defer f.calls.Add(-1)
	cfg, p := &f.router.cfg, f.pipe.Load()
	admitted := cfg.Gate == nil || cfg.Gate(f.node) == nil // otherwise, the call returns the gate's refusal
	switch {
	case cfg.Lane == nil || !admitted || req.SizeVT() > pipeRequestBytes:
	case p != nil:
		return f.proposeOn(ctx, p, req)
	case calls >= pipeFromCalls:
		f.open()
	}
	ans, err := m.Propose(ctx, req)
	return ans.GetResult(), err
}

// proposeOn sends a proposal over a lane, and waits for its response.
func (f *forwarder) proposeOn(ctx context.Context, p *pipe, req *nodepb.ProposeRequest) ([]byte, error) {
	body, err := req.MarshalVT()
	if err != nil {
		return nil, err
	}
	response := make(chan message, 1)
	number := f.expect(response)
	deadline, _ := ctx.Deadline()
	p.send(ctx, message{number: number, word: uint32(max(0, time.Until(deadline).Milliseconds())) + 1, body: body})
	select {
	case m := <-response:
		return resultOf(m)
	case <-ctx.Done():
		err = ctx.Err()
	case <-p.ctx.Done():
		err = errPipeEnded
	}
	f.take(number)
	return nil, err
}

func resultOf(m message) ([]byte, error) {
	if m.word == bodyIsResult {
		return m.body, nil
	}
	var refusal nodepb.Error
	if err := refusal.UnmarshalVT(m.body); err != nil {
		return nil, err
	}
	return nil, errorFromPB(&refusal)
}

// expect registers a call, and returns its number. response must have free capacity.
func (f *forwarder) expect(response chan<- message) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.number++
	f.waiting[f.number] = response
	return f.number
}

// take removes a call, and returns the channel for its response. It returns nil if the caller has given up.
func (f *forwarder) take(number uint64) chan<- message {
	f.mu.Lock()
	defer f.mu.Unlock()
	response := f.waiting[number]
	delete(f.waiting, number)
	return response
}

// owes reports whether the node's greeting or a response is due.
func (f *forwarder) owes() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pipe.Load() == nil || len(f.waiting) > 0
}

// open opens a lane in the background, unless the last attempt is too recent.
func (f *forwarder) open() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); !f.running && !now.Before(f.next) {
		f.next = now.Add(pipeRetry)
		f.running = f.router.start(func() {
			f.run()
			f.mu.Lock()
			defer f.mu.Unlock()
			f.running = false
		})
	}
}

// run opens a lane, and delivers its responses until it ends. The node closes a lane that is idle.
func (f *forwarder) run() {
	r := f.router
	lane, err := r.cfg.Lane(r.ctx, f.node, laneOfProposals, f.owes)
	if err != nil {
		return // the separate calls report why
	}
	p := newPipe(r.ctx, lane)
	var sending sync.WaitGroup
	sending.Go(p.sendAll)
	defer sending.Wait()
	defer p.end()
	if _, greeted := p.receive(0); !greeted {
		return
	}
	f.pipe.Store(p)
	defer f.pipe.Store(nil)
	for {
		m, ok := p.receive(rpc.MessageBytesMax)
		if !ok {
			return
		}
		if response := f.take(m.number); response != nil {
			response <- m
		}
	}
}
