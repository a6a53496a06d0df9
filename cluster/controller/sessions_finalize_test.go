package controller

import (
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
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
