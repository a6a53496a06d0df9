package controller

import (
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

func TestHundredNodesReplaceTwoVoters(t *testing.T) {
	tier.Release(t)
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base.VoterGrace = 10 * time.Second
		var names []string
		for i := range 100 {
			names = append(names, fmt.Sprintf("%c%d", 'a'+i%3, i))
		}
		m.up(names...)
		m.within(5*time.Minute, "100 nodes", func() string { return m.settled(5, 2) })
		voters := func() (running []*member1, all int) {
			top := m.alive()[0].ctl.Topology()
			for _, r := range top.Groups[topology.SystemGroup].Replicas {
				if !r.Voter {
					continue
				}
				all++
				if n := m.n(top.Drives[r.Drive].Node); n.p != nil {
					running = append(running, n)
				}
			}
			return running, all
		}
		for range 2 { // the group survives the second loss only if the replacements really vote
			lost, _ := voters()
			lost[0].kill()
			lost[1].kill()
			took := m.within(5*time.Minute, "two voters are replaced", func() string {
				if running, all := voters(); len(running) != 5 || all != 5 {
					return fmt.Sprintf("%d of %d voters run", len(running), all)
				}
				return ""
			})
			t.Logf("replaced %s and %s after %s", lost[0].id, lost[1].id, took)
		}
	})
}

func TestMessagesDoNotGrowWithTheCluster(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1")
		p := m.n("a1").p
		m.within(time.Minute, "one node", func() string { return m.settled(1, 1) })
		pause := &metapb.SysCommand{Op: &metapb.SysCommand_PauseMoves{PauseMoves: &metapb.PauseMovesOp{Paused: true}}}
		if _, err := p.ctl.propose(t.Context(), pause); err != nil {
			t.Fatal(err)
		}
		client := nodepb.NewMemberClient(line{p, "a1"})
		whole, err := client.Topology(t.Context(), &nodepb.TopologyRequest{})
		if err != nil || whole.Partial {
			t.Fatalf("got %v, %v, want the whole topology, which earlier releases expect", whole, err)
		}
		if next, err := client.Topology(t.Context(), &nodepb.TopologyRequest{Since: whole.Tag}); err != nil || !next.Partial {
			t.Errorf("got %v, %v, want only the changes", next, err)
		}
		for i := range 100 {
			p.host.NoteClock(topology.NodeID(fmt.Sprint("n", i)), 0)
		}
		if n := len(p.ctl.knownClocks()); n != clocksMax+1 {
			t.Errorf("a session has %d clocks, want %d", n, clocksMax+1)
		}
	})
}
