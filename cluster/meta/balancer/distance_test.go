package balancer

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// direct calls another balancer without a network.
type direct struct {
	nodepb.LoadClient
	to *Balancer
}

func (d direct) Report(ctx context.Context, req *nodepb.LoadRequest, _ ...grpc.CallOption) (*nodepb.LoadReport, error) {
	return d.to.Server().Report(ctx, req)
}

// spreadOut returns node a after a minute of requests through some nodes. The far nodes are 100 ms from all others.
func spreadOut(far, clients []topology.NodeID, writes bool) *world {
	nodes := map[topology.NodeID]*world{"a": newWorld(0), "b": newWorld(0), "c": newWorld(0)}
	for self, w := range nodes {
		w.cfg.Self, w.topology.Nodes = self, map[topology.NodeID]topology.Node{}
		w.topology.Groups[topology.SystemGroup] = w.topology.Groups[topology.FirstRange]
		for n := range nodes {
			w.topology.Nodes[n] = topology.Node{ID: n, State: topology.NodeActive}
		}
		w.cfg.Peer = func(n topology.NodeID) (nodepb.LoadClient, error) { return direct{to: nodes[n].Balancer}, nil }
		w.cfg.RoundTrip = func(n topology.NodeID) (time.Duration, bool) {
			if slices.Contains(far, n) || slices.Contains(far, self) {
				return 100 * time.Millisecond, true
			}
			return 2 * time.Millisecond, true
		}
	}
	w := nodes["a"]
	for range 12 {
		for _, n := range slices.Repeat(clients, 10) {
			if writes {
				w.cfg.Meter.Wrote(topology.FirstRange, nil)
			} else {
				w.cfg.Meter.Read(topology.FirstRange, topology.Pos{})
			}
			if n != "a" {
				w.cfg.Meter.Forwarded(topology.FirstRange, n)
			}
		}
		w.after(w.Every())
	}
	return w
}

func TestLeadersMoveNearClientsAndAMajority(t *testing.T) {
	type nodes = []topology.NodeID
	all := nodes{"a", "b", "c"}
	for name, c := range map[string]struct {
		far, clients nodes
		writes       bool
		want         topology.NodeID // if the home is c
	}{
		"one room":                    {nil, nodes{"a"}, true, "c"},
		"a far leader":                {nodes{"a"}, nodes{"b"}, true, "b"},
		"a far home":                  {nodes{"c"}, all, true, "a"},
		"a far home without requests": {nodes{"c"}, nil, true, "a"},
		"far readers":                 {nodes{"b"}, nodes{"b"}, false, "b"},
		"they keep the leader":        {nodes{"a"}, nodes{"a"}, false, "a"},
		"also during a pause":         {nodes{"a"}, nil, false, "a"},
		"three cities, one writes":    {all, nodes{"b"}, true, "b"},
		"three cities, all write":     {all, all, true, "c"},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := spreadOut(c.far, c.clients, c.writes)
			if got := w.ChooseLeader(topology.FirstRange, 1, "c"); got != c.want {
				t.Errorf("%s: node %s should lead, want %s", name, got, c.want)
			}
			if distant := w.report().Ranges[0].Distant; c.want != "b" && slices.Contains(distant, "c") != (c.want == "a") {
				t.Errorf("%s: load avoids %v, want it to agree with the choice of %s", name, distant, c.want)
			}
		})
	}
}

func TestDistanceMovesNoLeaderBackAndForth(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		far := []topology.NodeID{"a"}
		w := spreadOut(far, nil, true)
		if first, second := w.ChooseLeader(topology.SystemGroup, 1, "a"), w.ChooseLeader(
			topology.SystemGroup,
			3,
			"a",
		); first == "a" ||
			second != "a" {
			t.Errorf("the choices are %s and %s, want the group to leave once, and to stay when it returns", first, second)
		}
	})
}
