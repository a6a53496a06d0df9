package metarpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// proposer is a Host that can only propose.
type proposer struct {
	Host
	propose func(ctx context.Context, command string) ([]byte, error)
}

func (h proposer) Propose(ctx context.Context, _ topology.GroupID, data []byte) ([]byte, error) {
	return h.propose(ctx, string(data))
}

// forwarding is a gateway and the leader n1, whose result of a command is the command itself.
type forwarding struct {
	grpc.ClientConnInterface
	t        *testing.T
	router   *Router
	server   *Server
	services rpc.LaneServices
	draining chan struct{}
	commit   chan struct{} // each command "hold" takes one value

	calls, lanes, holding atomic.Int64
	gateClosed, moved     atomic.Bool
}

func notLeaderBut(i int) error {
	return errs.New(errs.NotLeader, "test", string(replicaOn(topology.FirstRange, i).ID), "")
}

func newForwarding(t *testing.T) *forwarding {
	f := &forwarding{t: t, draining: make(chan struct{}), commit: make(chan struct{})}
	topo := newTopology(3, 3)
	current := func() *topology.Topology { return topo }
	registrar := grpc.NewServer()
	t.Cleanup(registrar.Stop)
	f.server = Register(registrar, ServerConfig{
		Self: nodeID(1), Host: proposer{propose: f.lead}, Topology: current, CallsMax: 32,
		Caller: func(context.Context) (topology.NodeID, error) { return nodeID(0), nil },
	})
	f.services = f.server.Lanes(f.draining)
	f.router = NewRouter(Config{
		Self: nodeID(0), Topology: current, Lane: f.openLane, Gate: f.gate,
		Host: proposer{propose: func(context.Context, string) ([]byte, error) { return nil, notLeaderBut(1) }},
		Conn: func(topology.NodeID) (grpc.ClientConnInterface, error) { return f, nil },
	})
	t.Cleanup(f.router.Close)
	return f
}

func (f *forwarding) lead(ctx context.Context, command string) ([]byte, error) {
	switch command {
	case "full":
		return nil, errs.New(errs.DriveFull, "test", "", "")
	case "moved":
		if !f.moved.Swap(true) {
			return nil, notLeaderBut(2)
		}
	case "hold":
		f.holding.Add(1)
		defer f.holding.Add(-1)
		select {
		case <-f.commit:
		case <-ctx.Done():
			return nil, errs.Wrap(errs.OutcomeUnknown, "test", "", ctx.Err())
		}
	}
	return []byte(command), nil
}

func (f *forwarding) gate(topology.NodeID) error {
	if f.gateClosed.Load() {
		return errors.New("another generation")
	}
	return nil
}

func (f *forwarding) Invoke(ctx context.Context, _ string, req, reply any, _ ...grpc.CallOption) error {
	proposal, ok := req.(*nodepb.ProposeRequest)
	if !ok {
		return errs.New(errs.Unavailable, "test", "", "no search for a leader succeeds")
	}
	f.calls.Add(1)
	ans, err := f.server.Propose(ctx, proposal)
	reply.(*nodepb.ProposeAnswer).Result = ans.GetResult()
	return err
}

func (f *forwarding) openLane(_ context.Context, _ topology.NodeID, service string, _ func() bool) (*rpc.Lane, error) {
	f.lanes.Add(1)
	here, there := net.Pipe()
	client, clientErr := rpc.NewLane(here, nil, true)
	server, serverErr := rpc.NewLane(there, nil, false)
	if err := errors.Join(clientErr, serverErr); err != nil {
		return nil, err
	}
	server.Peer.Node = nodeID(0)
	go f.services.Serve(server)
	return client, errors.Join(client.Write([]byte(service)), client.Flush())
}

// start proposes a command. The result arrives when it has failed, or when the leader has returned that very command.
func (f *forwarding) start(ctx context.Context, command string) <-chan error {
	result := make(chan error, 1)
	go func() {
		got, err := f.router.Propose(ctx, topology.FirstRange, []byte(command))
		if err == nil && string(got) != command {
			err = fmt.Errorf("got the result %q for the command %q", got, command)
		}
		result <- err
	}()
	return result
}

// crowd has several proposals in progress at the same time, and lets them all succeed.
func (f *forwarding) crowd() {
	var results []<-chan error
	for range pipeFromCalls {
		results = append(results, f.start(f.t.Context(), "hold"))
	}
	synctest.Wait()
	for range results {
		f.commit <- struct{}{}
	}
	for _, result := range results {
		testkit.Must(f.t, <-result)
	}
}

func (f *forwarding) want(calls, lanes int64) {
	f.t.Helper()
	if f.calls.Load() != calls || f.lanes.Load() != lanes {
		f.t.Errorf("got %d calls and %d lanes, want %d and %d", f.calls.Load(), f.lanes.Load(), calls, lanes)
	}
}

func TestOnlySimultaneousSmallProposalsShareALane(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		for range 10 {
			testkit.Must(t, <-f.start(t.Context(), "alone"))
		}
		f.want(10, 0)
		f.crowd()
		var clients sync.WaitGroup
		for client := range 16 {
			clients.Go(func() {
				for i := range 50 {
					if err := <-f.start(t.Context(), fmt.Sprint(client, "/", i)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		clients.Wait()
		f.want(10+pipeFromCalls, 1)
		testkit.Must(t, <-f.start(t.Context(), strings.Repeat("x", pipeRequestBytes)))
		f.want(11+pipeFromCalls, 1)
	})
}

func TestEachProposalOnALaneHasItsOwnDeadlineAndResult(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.crowd()
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		patient, hasty := f.start(t.Context(), "hold"), f.start(short, "hold")
		synctest.Wait()
		testkit.Must(t, <-f.start(t.Context(), "overtakes"))
		if err := <-f.start(t.Context(), "full"); !errs.Is(err, errs.DriveFull) {
			t.Errorf("got %v, want DriveFull", err)
		}
		if err := <-hasty; !errs.Is(err, errs.OutcomeUnknown) {
			t.Errorf("after its deadline, a proposal returns %v, want OutcomeUnknown", err)
		}
		synctest.Sleep(2 * time.Millisecond)
		if n := f.holding.Load(); n != 1 {
			t.Errorf("the leader waits for %d commands, want only the patient one", n)
		}
		f.commit <- struct{}{}
		testkit.Must(t, <-patient)
	})
}

func TestRefusalOnALaneNamesTheLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.crowd()
		testkit.Must(t, <-f.start(t.Context(), "moved"))
		f.want(pipeFromCalls+1, 1)
	})
}

func TestLaneThatEndsLeavesTheOutcomeUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.crowd()
		result := f.start(t.Context(), "hold")
		synctest.Wait()
		close(f.draining)
		if err := <-result; !errs.Is(err, errs.OutcomeUnknown) {
			t.Errorf("got %v, want OutcomeUnknown", err)
		}
		f.want(pipeFromCalls, 1) // only metaclient may repeat it
		synctest.Sleep(2 * suspectTime)
		testkit.Must(t, <-f.start(t.Context(), "later"))
		f.want(pipeFromCalls+1, 1)
	})
}

func TestLaneKeepsTheLimitOfCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.crowd()
		synctest.Wait()
		for range f.server.cfg.CallsMax {
			f.start(t.Context(), "hold")
		}
		synctest.Wait()
		if err := <-f.start(t.Context(), "one more"); !errs.Is(err, errs.Busy) {
			t.Errorf("got %v, want Busy", err)
		}
		f.want(pipeFromCalls, 1)
	})
}

func TestProposalsToAnEarlierReleaseStayCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.services = rpc.LaneServices{}
		for range 3 {
			f.crowd()
		}
		f.want(3*pipeFromCalls, 1)
	})
}

func TestOpenLaneDoesNotBypassTheGate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newForwarding(t)
		f.crowd()
		f.gateClosed.Store(true)
		testkit.Must(t, <-f.start(t.Context(), "a real connection refuses this"))
		f.want(pipeFromCalls+1, 1)
	})
}
