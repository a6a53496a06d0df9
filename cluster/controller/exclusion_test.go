package controller

import (
	"context"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// measuredNetwork reports the same about all links of a node. Its probes find nothing.
type measuredNetwork struct{ lossy, deaf atomic.Bool }

func (n *measuredNetwork) LinkTraffic(topology.NodeID) topology.LinkTraffic {
	if n.lossy.Load() {
		return topology.LinkTraffic{Bytes: 1000, Retransmits: 5}
	}
	return topology.LinkTraffic{Bytes: 1000}
}

func (*measuredNetwork) Probe(context.Context, topology.NodeID) topology.LinkState {
	return topology.LinkWorks
}

func (*measuredNetwork) ProbeTransfer(context.Context, topology.NodeID) topology.LinkState {
	return topology.LinkWorks
}
func (*measuredNetwork) Ping(context.Context, topology.NodeID) error { return nil }
func (n *measuredNetwork) Heard(topology.NodeID, time.Duration) bool { return !n.deaf.Load() }

// systemLeader returns the process that leads the system group.
func (m *mesh) systemLeader() (leader *process) {
	m.within(time.Minute, "the system group", func() string {
		for _, leader = range m.alive() {
			if leader.ctl.LeadsSystem() {
				return ""
			}
		}
		return "no node leads it"
	})
	return leader
}

// dropSessions keeps the renewals of one node from reaching a process.
func (m *mesh) dropSessions(at *process, from topology.NodeID) {
	p := *at
	session := p.rpc[nodepb.Member_Session_FullMethodName]
	p.rpc = maps.Clone(p.rpc)
	p.rpc[nodepb.Member_Session_FullMethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
		if ctx.Value(callerKey{}) == from {
			return nil, errs.New(errs.Unavailable, "line", "", "lost")
		}
		return session(ctx, decode)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at[p.addr] = &p
}

func TestLeaderThatLosesPacketsHandsOverInsteadOfRecordingANodeAsDown(t *testing.T) {
	for name, test := range map[string]struct{ lossy, deaf, wantDown bool }{
		"the leader loses packets":  {lossy: true},
		"the leader's links work":   {wantDown: true},
		"the node sends no packets": {lossy: true, deaf: true, wantDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, func(t *testing.T, m *mesh) {
				networks := map[topology.NodeID]*measuredNetwork{"a1": {}, "b1": {}, "c1": {}}
				m.network = func(id topology.NodeID) Network { return networks[id] }
				m.three()
				time.Sleep(30 * time.Second) // until the leader is at home
				leader, late := m.systemLeader(), topology.NodeID("b1")
				if leader.n.id == late {
					late = "c1"
				}
				networks[leader.n.id].lossy.Store(test.lossy)
				networks[leader.n.id].deaf.Store(test.deaf)
				m.dropSessions(leader, late)
				time.Sleep(5 * time.Second)
				log := leader.n.log.String()
				if strings.Contains(log, "nodes are down") != test.wantDown || strings.Contains(log, "group handed over") == test.wantDown {
					t.Errorf("want the leader to record the node as down (%v), or else to hand over. Its log:\n%s", test.wantDown, log)
				}
			})
		})
	}
}

// A new leader would wait for all nodes again, and the silent one would count as up for over five seconds.
func TestLeaderRecordsASilentNodeBeforeAPlannedHandover(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.six()
		time.Sleep(70 * time.Second) // until the leader is at home, and may be moved again
		leader, silent := m.systemLeader(), topology.NodeID("b1")
		if leader.n.id == silent {
			silent = "b2"
		}
		m.dropSessions(leader, silent)
		m.within(5*time.Second, "the session", func() string {
			table := &leader.ctl.sessions.table
			table.mu.Lock()
			defer table.mu.Unlock()
			return map[bool]string{true: "it is not overdue"}[time.Since(table.nodes[silent].renewedAt) < 1800*time.Millisecond]
		})
		testkit.Must(t, leader.ctl.Leave(t.Context(), leader.n.id, true))
		time.Sleep(2 * time.Second)
		if log := leader.n.log.String(); !strings.Contains(log, "nodes are down") {
			t.Errorf("want the leader to record %s as down before it hands over. Its log:\n%s", silent, log)
		}
	})
}
