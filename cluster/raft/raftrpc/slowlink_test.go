package raftrpc

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/net/netsim"
	"cairn/cluster/raft/multiraft"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/wait"
)

// shaped is a dialed connection that obeys the limits of its node. Unlike a bandwidth of netsim, they give each
// connection its own queue, as TCP does.
type shaped struct {
	net.Conn
	n    *node
	lost bool // a write was too large, and TCP delivers nothing after a gap
}

func (c *shaped) Write(b []byte) (int, error) {
	if limit := c.n.writeMax.Load(); c.lost || limit > 0 && int64(len(b)) > limit {
		c.lost = true
		return len(b), nil
	}
	for piece := range slices.Chunk(b, 4<<10) {
		if rate := c.n.bytesPerSecond.Load(); rate > 0 {
			time.Sleep(time.Duration(int64(len(piece)) * int64(time.Second) / rate))
		}
		if _, err := c.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	c.n.sent.Add(int64(len(b)))
	return len(b), nil
}

func (c *shaped) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.received.Add(int64(n))
	return n, err
}

// catchingUp returns what the leader of group 1 says about the replica on a node.
func (w *world) catchingUp(i int) bool {
	return slices.ContainsFunc(w.nodes[w.leader(1)].host.Status()[0].Replicas, func(r multiraft.ReplicaStatus) bool {
		return r.ID == w.replicaOn(1, i).ID && r.CatchingUp
	})
}

// leaveBehind returns three nodes. Node 0 leads, and needs 12 s to send a snapshot to node 2, which has just started.
func leaveBehind(t *testing.T, cfg func(int, *multiraft.Config, *Config)) *world {
	w := newWorld(t, 3, cfg)
	w.birth(1, 0, 1, 2)
	w.nodes[2].halt(t)
	time.Sleep(time.Second) // until it no longer holds the log
	for i := range 300 {
		w.put(1, fmt.Sprint("k", i), strings.Repeat("x", 4<<10), 2)
	}
	time.Sleep(300 * time.Millisecond) // until no heartbeat from before the writes waits for its tick
	w.nodes[0].bytesPerSecond.Store(100 << 10)
	w.start(2)
	if !wait.Poll(time.Minute, 10*time.Millisecond, func() bool { return w.nodes[2].snapshots.Load() > 0 }) {
		t.Error("node 2 gets no snapshot")
	}
	return w
}

func (w *world) wantTerm(term uint64) {
	w.t.Helper()
	if s := w.nodes[0].host.Status()[0]; s.Term != term || !s.Local {
		w.t.Errorf("term %d, leader %q; want node 0 to lead still, in term %d", s.Term, s.Leader, term)
	}
}

func (w *world) term() uint64 { return w.nodes[0].host.Status()[0].Term }

func TestVoterCatchesUpUnderLoadWithOneSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := leaveBehind(t, nil)
		defer w.close()
		for i := range 600 {
			w.put(1, "hot", fmt.Sprint(i))
			time.Sleep(30 * time.Millisecond)
			if i == 200 {
				if _, rejoining := w.nodes[2].host.Rejoining(); !rejoining || !w.catchingUp(2) || w.catchingUp(1) {
					t.Errorf("during the snapshot: rejoining %v, %+v; want only node 2 to be catching up", rejoining, w.nodes[0].host.Status())
				}
			}
		}
		_, rejoining := w.nodes[2].host.Rejoining()
		if n := w.nodes[2].snapshots.Load(); n != 1 || rejoining || w.catchingUp(2) {
			t.Errorf("%d snapshots, rejoining %v, catching up %v; want a current voter after one", n, rejoining, w.catchingUp(2))
		}
	})
}

func TestVoterThatLosesItsLeaderStillRejoinsUnlessItWasRemoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := leaveBehind(t, nil)
		defer w.close()
		w.hole(2)
		time.Sleep(10 * time.Second)
		host := w.nodes[2].host
		for _, recorded := range [][]topology.Replica{{w.replicaOn(1, 2)}, nil} {
			host.SetTopology(&topology.Topology{Groups: map[topology.GroupID]topology.Group{1: {Replicas: recorded}}})
			if _, rejoining := host.Rejoining(); rejoining != (recorded != nil) {
				t.Errorf("with the replicas %v, rejoining is %t, want %t", recorded, rejoining, !rejoining)
			}
		}
	})
}

func TestLogIsKeptForAFollowerOnlyUpToALimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := leaveBehind(t, func(_ int, m *multiraft.Config, _ *Config) { m.SnapshotBytes = 64 << 10 })
		defer w.close()
		w.nodes[0].bytesPerSecond.Store(0)
		w.nodes[2].paused.Store(true)
		for range 300 {
			w.put(1, "hot", strings.Repeat("x", 16<<10))
			time.Sleep(time.Millisecond) // lets the leader write its markers
		}
		w.put(1, "last", "yes")
		w.nodes[2].paused.Store(false)
		w.await(2, 1, "last", "yes")
		if n := w.nodes[2].snapshots.Load(); n != 2 {
			t.Errorf("%d snapshots, want a second one in place of the log", n)
		}
	})
}

func TestSlowSnapshotDeposesNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := leaveBehind(t, nil)
		defer w.close()
		time.Sleep(3 * time.Second)
		term := w.term()
		w.nodes[0].bytesPerSecond.Store(30 << 10)
		w.hole(1)
		if !wait.Poll(time.Minute, time.Second, func() bool { return w.local(2, 1, "k299") != "" }) {
			t.Error("the snapshot has not arrived after twice the time that it needs")
		}
		w.wantTerm(term)
	})
}

func TestSlowAppendIsSentOnceAndDeposesNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, nil)
		defer w.close()
		w.birth(1, 0, 1)
		const size = 1 << 20
		term, n := w.term(), w.nodes[0]
		n.bytesPerSecond.Store(size / 40)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := n.host.Propose(ctx, 1, []byte("k "+strings.Repeat("x", size))); err != nil || n.sent.Load() > size*11/10 {
			t.Errorf("%v after %d bytes, want a commit after about %d", err, n.sent.Load(), size)
		}
		w.wantTerm(term)
	})
}

// Here, all connections share a queue, which suddenly grows to 1.5 s and so delays the heartbeats.
func TestSaturatedLinkDeposesNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, nil)
		defer w.close()
		w.birth(1, 0, 1, 2)
		term := w.term()
		w.rules(netsim.Rule{Bandwidth: 200 << 10, Latency: netsim.Duration(10 * time.Millisecond)})
		for range 10 {
			time.Sleep(time.Second)
			w.put(1, "k", strings.Repeat("x", 300<<10))
		}
		w.rules(netsim.Rule{Latency: netsim.Duration(400 * time.Millisecond), From: "node:n0"})
		w.wantTerm(term)
		if err := w.nodes[0].host.Read(t.Context(), 1, func(pebble.Reader) error { return nil }); err != nil {
			t.Errorf("a read with round trips beyond the election timeout failed: %v", err)
		}
	})
}

func TestLeaderWhoseAppendsAreLostIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, nil)
		defer w.close()
		w.birth(1, 0, 1, 2)
		w.nodes[0].writeMax.Store(1400)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := w.nodes[0].host.Propose(ctx, 1, []byte("k "+strings.Repeat("x", 2000))); err == nil {
			t.Error("a lost append was committed")
		}
		w.put(1, "k", "v", 0)
		w.nodes[0].writeMax.Store(0)
		w.await(0, 1, "k", "v")
	})
}

func TestDistantReplicaBecomesAVoterUnderLoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, nil)
		defer w.close()
		w.birth(1, 0, 1)
		w.rules(netsim.Rule{From: "node:n2", Latency: netsim.Duration(50 * time.Millisecond)})
		r, added := w.replicaOn(1, 2), make(chan error, 1)
		if err := w.nodes[2].host.CreateReplica(1, r); err != nil {
			t.Fatal(err)
		}
		go func() { added <- w.nodes[0].host.AddReplica(t.Context(), 1, r) }()
		if !wait.Poll(10*time.Second, 30*time.Millisecond, func() bool { w.put(1, "k", "v"); return len(added) > 0 }) {
			t.Error("it has no vote yet, although it keeps up with the writes")
		}
		if err := <-added; err != nil {
			t.Error(err)
		}
	})
}

func TestIdleGroupsSendFewBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, nil)
		defer w.close()
		w.birth(1, 0, 1)
		w.birth(2, 0, 1)
		time.Sleep(10 * time.Second)
		n := w.nodes[0]
		before := n.sent.Load() + n.received.Load()
		time.Sleep(20 * time.Second)
		if each := (n.sent.Load() + n.received.Load() - before) / 100; each > 56 {
			t.Errorf("%d bytes in each tick, want at most 56", each)
		}
	})
}
