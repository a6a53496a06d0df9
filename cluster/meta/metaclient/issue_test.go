package metaclient

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// timed is a range whose time differs from the clock. It rejects commands like a state machine does, and returns its
// time.
type timed struct {
	scripted
	off     time.Duration
	refused int
}

func (g *timed) Propose(_ context.Context, _ topology.GroupID, data []byte) ([]byte, error) {
	cmd, now := &metapb.RangeCommand{}, time.Now().Add(g.off).UnixMilli()
	if err := cmd.UnmarshalVT(data); err != nil {
		return nil, err
	}
	res := &metapb.RangeResult{Ok: true, TimeMs: now}
	if age := now - cmd.IssuedMs; max(age, -age) > storage.OutcomeRetention.Milliseconds() {
		res.Ok, res.Kind = false, uint32(errs.TooLate)
		g.refused++
	}
	return res.MarshalVT()
}

// A clock that differs much from a group's time, on this node or earlier on its leader, causes no rejection: the
// command is issued again with the group's time, and the next command uses that time from the start.
func TestIssuedByTheGroupsTime(t *testing.T) {
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		bubble.Test(t, func(t *testing.T) {
			g := &timed{off: off}
			topo := &topology.Topology{Groups: map[topology.GroupID]topology.Group{2: {ID: 2}}}
			c := New(g, Config{Topology: func() *topology.Topology { return topo }, Now: time.Now, Rand: rand.Reader})
			for range 3 {
				if _, err := c.Do(t.Context(), 1, "key", &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}); err != nil {
					t.Fatalf("the group's time is off by %v: %v", off, err)
				}
				time.Sleep(time.Minute)
			}
			if g.refused != 1 {
				t.Errorf("the group's time is off by %v: %d commands were refused, only the first one can be", off, g.refused)
			}
		})
	}
}
