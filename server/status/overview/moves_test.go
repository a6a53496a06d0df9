package overview

import (
	"context"
	"math"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// The forecast is exact, although the mean chunk size changes as more groups are counted.
func TestBalancingAtASteadyRateHasAnExactForecast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate, seconds, step = 1 << 20, 100, 5
		left := int64(rate * seconds)
		w := NewMoveTracker(MovesConfig{
			Here:           func() bool { return true },
			Topology:       func() *topology.Topology { return &topology.Topology{} },
			BytesToBalance: func(context.Context) int64 { return left },
		})
		for i := int64(0); left > 0; i, left = i+1, left-rate*step {
			w.samples[storage.PGID(i)] = chunkSample{chunks: 1 + 20*(i%2), bytes: 1 << 20}
			if _, _, err := w.Step(t.Context()); err != nil {
				t.Fatal(err)
			}
			if m := w.Report().Moves[0]; i*step >= seconds/4 && math.Abs(m.Seconds-float64(left/rate)) > 0.01 {
				t.Errorf("%d s are left, it says %.1f", left/rate, m.Seconds)
			}
			time.Sleep(step * time.Second)
		}
	})
}

// Whichever nodes report the moves, data is healthy only if it is known that none is at
// risk, and status says so if that is not known.
func TestUnknownRiskIsNotHealthyWhileTheLeaderChanges(t *testing.T) {
	now, drive := time.Unix(5000, 0), storage.DriveID{1}
	type report struct {
		leads   bool
		term    uint64
		objects int64
	}
	const unknown = -1
	for name, c := range map[string]struct {
		state   topology.DriveState
		unsure  string
		reports map[topology.NodeID]report
		want    int64 // objects at risk
	}{
		"no report, all drives up":     {topology.DriveActive, "", nil, 0},
		"no report, a vacant position": {topology.DriveRemoved, "", nil, unknown},
		"no report, no contact":        {topology.DriveActive, "no contact", nil, unknown},
		"only the former leader":       {topology.DriveActive, "", map[topology.NodeID]report{"a": {false, 3, 7}}, 7},
		"former leader first":          {topology.DriveActive, "", map[topology.NodeID]report{"a": {false, 3, 0}, "b": {true, 3, 7}}, 7},
		"former leader last":           {topology.DriveActive, "", map[topology.NodeID]report{"a": {true, 3, 0}, "b": {false, 3, 7}}, 0},
		"two believe that they lead":   {topology.DriveActive, "", map[topology.NodeID]report{"a": {true, 2, 0}, "b": {true, 3, 7}}, 7},
	} {
		top := &topology.Topology{
			Drives: map[storage.DriveID]topology.Drive{drive: {ID: drive, State: c.state}},
			PGs: map[storage.PGID]topology.PG{
				1: {ID: 1, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{drive}, DirtySince: []storage.Epoch{0}},
			},
		}
		reports := map[topology.NodeID]*NodeReport{}
		for _, id := range []topology.NodeID{"a", "b"} {
			reports[id] = &NodeReport{Damage: &DamageReport{Verified: now, Drives: repair.DrivesOf(top)}}
			if r, ok := c.reports[id]; ok {
				reports[id].Groups = []GroupReport{{ID: topology.SystemGroup, Leads: r.leads, Term: r.term}}
				reports[id].Moves = &MovesReport{Risk: status.Risk{Objects: r.objects}}
			}
		}
		s := status.Status{Unsure: c.unsure}
		AddMoves(top, reports, &s)
		AddDamage(top, reports, nil, &s)
		r, got := &s.Redundancy, int64(unknown)
		if r.AtRisk != nil {
			got = r.AtRisk.Objects
		}
		if got != c.want || r.Whole != (c.want == 0) || len(r.NotKnown) > 0 != (c.want == unknown) || s.MovesKnown != (c.reports != nil) {
			t.Errorf("%s: %d objects at risk, want %d; moves known: %v; %+v", name, got, c.want, s.MovesKnown, r)
		}
	}
}
