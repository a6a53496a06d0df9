package multiraft

import (
	"sync"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// Two replicas of one process are elected shortly after each other, and the goroutine of the first one is delayed
// before it informs its group. The group must keep the later leader: otherwise it would have no known leader for as
// long as that one leads.
func TestElectionIsToldLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, fastConfig())
		c.birth(testGroup(1, 0, 1, 2))
		c.propose(1, "first")
		g := c.h.group(1, false)
		lead := g.leader.Load()
		var late *replica
		for _, r := range g.replicas() {
			if r != lead {
				late = r
			}
		}
		// This is what observe does for a leader of the previous term, and when it has heard of the next one.
		l := newLeadership(late.ctx, late.id, lead.lead.Load().term-1)
		late.setLead(l)
		g.elected(late, l)
		late.setLead(nil)
		g.leader.CompareAndSwap(late, nil)
		if g.leader.Load() != lead {
			t.Error("the group has lost its leader")
		}
		if err := c.h.WaitLeader(testCtx(t, 10*time.Second), 1); err != nil {
			t.Error(err)
		}

		lead.cut(nil)
		g.elected(lead, lead.lead.Load())
		if g.leader.Load() == lead {
			t.Error("a replica that has stopped became the leader")
		}
		c.close()
	})
}

func TestRaise(t *testing.T) {
	var wg sync.WaitGroup
	g := &group{}
	for n := range uint64(100) {
		wg.Go(func() { raise(&g.freed, n) })
	}
	wg.Wait()
	if got := g.freed.Load(); got != 99 {
		t.Errorf("%d", got)
	}
}
