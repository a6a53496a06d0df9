package metarpc

import (
	"context"
	"sync"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
)

// Lanes returns the services for the Routers of other nodes. Their lanes end when draining is closed. The outcome of
// the proposals in progress is then unknown to their callers, which repeat them.
func (s *Server) Lanes(draining <-chan struct{}) rpc.LaneServices {
	return rpc.LaneServices{laneOfProposals: func(lane *rpc.Lane) {
		p := newPipe(context.Background(), lane)
		var running sync.WaitGroup
		running.Go(p.sendAll)
		running.Go(func() { s.receiveProposals(p, &running) })
		select {
		case <-draining:
			p.end()
		case <-p.ctx.Done():
		}
		running.Wait()
	}}
}

// receiveProposals starts a goroutine for each proposal that is admitted, until the lane fails. It then ends the pipe.
func (s *Server) receiveProposals(p *pipe, running *sync.WaitGroup) {
	defer p.end()
	p.send(p.ctx, message{})
	from := p.lane.Peer.Node
	for {
		var req nodepb.ProposeRequest
		m, ok := p.receive(pipeRequestBytes)
		if !ok || req.UnmarshalVT(m.body) != nil {
			return
		}
		done, err := s.admitNode(from, s.calls)
		if err != nil {
			respond(p, m.number, nil, err)
			continue
		}
		running.Go(func() {
			defer done()
			ctx, cancel := context.WithTimeout(p.ctx, time.Duration(m.word)*time.Millisecond)
			defer cancel()
			result, err := s.propose(ctx, from, &req)
			respond(p, m.number, result, err)
		})
	}
}

func respond(p *pipe, number uint64, result []byte, failure error) {
	if failure == nil {
		p.send(p.ctx, message{number: number, word: bodyIsResult, body: result})
		return
	}
	refusal := errorToPB(failure)
	leader, _ := multiraft.LeaderHint(failure)
	refusal.Subject = string(leader)
	body, err := refusal.MarshalVT()
	if err != nil {
		p.end()
		return
	}
	p.send(p.ctx, message{number: number, word: bodyIsError, body: body})
}
