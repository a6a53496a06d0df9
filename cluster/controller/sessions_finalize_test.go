package controller

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"cairn/cluster/upgrade"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// TestRejectedFinalizeHasNoEffect asks to finalize an upgrade while a node is down, which is rejected. The new release
// may turn out to be bad on that node, so when it is back, all nodes must still be able to roll back.
func TestRejectedFinalizeHasNoEffect(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: 24 * time.Hour}
		m.up("a1", "b1", "c1")
		time.Sleep(time.Minute)
		away, asks := m.n("c1"), m.n("a1")
		if asks.p.ctl.systemLeader() == "c1" { // the request is lost with the leader, which would hide the fault
			away = m.n("b1")
		}
		away.stop()
		time.Sleep(10 * time.Second)
		if _, err := asks.p.ctl.Finalize(t.Context()); !errs.Is(err, errs.Conflict) {
			t.Fatal(err)
		}
		away.mustStart()
		time.Sleep(3 * time.Minute)
		if f := asks.p.ctl.Topology().Format; f != topology.FormatOldest {
			t.Errorf("3 minutes after the node is back, the store has format %d: nobody can roll back", f)
		}
		if f, err := asks.p.ctl.Finalize(t.Context()); f != topology.FormatNewest || err != nil {
			t.Error("asked again with all nodes:", f, err)
		}
	})
}

// A leader whose release has a format between the store's and the newest would finalize that one.
func TestFinalizeDoesNotReachALeaderWithAnOlderRelease(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: 24 * time.Hour}
		m.up("a1", "b1", "c1")
		time.Sleep(time.Minute)
		leader, asks := *m.n(m.n("a1").p.ctl.systemLeader()).p, m.n("a1")
		if leader.n == asks {
			asks = m.n("b1")
		}
		session := leader.rpc[nodepb.Member_Session_FullMethodName]
		leader.rpc = maps.Clone(leader.rpc)
		leader.rpc[nodepb.Member_Session_FullMethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
			resp, err := session(ctx, decode)
			if err == nil {
				resp.(*nodepb.SessionResponse).Newest = uint32(topology.FormatNewest - 1)
			}
			return resp, err
		}
		m.mu.Lock()
		m.at[leader.addr] = &leader
		m.mu.Unlock()
		if _, err := asks.p.ctl.Finalize(t.Context()); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "only format") {
			t.Errorf("got %v, want a refusal because of the leader's release", err)
		}
		time.Sleep(time.Minute)
		if f := leader.ctl.Topology().Format; f != topology.FormatOldest {
			t.Errorf("the store has format %d after the refusal, want %d", f, topology.FormatOldest)
		}
	})
}

// The previous release was interrupted while it finalized its own format, after it had run for the whole rollback period.
func TestFilesWithThePreviousFormatKeepTheRollbackToItsRelease(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		const previous, period = topology.FormatNewest - 1, 5 * time.Minute
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: period}
		m.up("a1")
		n := m.n("a1")
		n.stop()
		reg, err := readRegistry(n.fs, "/data")
		testkit.Must(t, err)
		reg.Format, reg.Tried, reg.TriedS = int(previous), int(previous), int64(period.Seconds())
		testkit.Must(t, writeRegistry(n.fs, "/data", *reg))
		n.mustStart()
		time.Sleep(time.Minute)

		reg, err = readRegistry(n.fs, "/data")
		testkit.Must(t, err)
		if f := n.p.ctl.Topology().Format; f != topology.FormatOldest || reg.Format != int(previous) {
			t.Errorf("the store has format %d and its files %d, want both unchanged", f, reg.Format)
		}
		if got, want := n.p.ctl.Format().Waits, "roll back to cairn "+upgrade.ReleaseOf(previous); !strings.Contains(got, want) {
			t.Errorf("the upgrade waits for %q, want %q", got, want)
		}
		time.Sleep(period)
		if f := n.p.ctl.Topology().Format; f != topology.FormatNewest {
			t.Errorf("the store has format %d after the rollback period, want %d", f, topology.FormatNewest)
		}
	})
}
