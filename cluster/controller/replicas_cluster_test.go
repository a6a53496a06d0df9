package controller

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// TestLastCopyIsNoStray recovers the system group from a copy that is older than the last change of a range's replicas,
// as 'cairn recover' does. The range is recovered some seconds later. Until then its last copy is not recorded
// anywhere, and must not be destroyed.
func TestLastCopyIsNoStray(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1")
		m.within(2*time.Minute, "three nodes", func() string { return m.settled(3, 1) })
		replicas := func(g topology.GroupID, here bool) (out []topology.Replica) {
			tp := m.n("c1").p.ctl.Topology()
			return slices.DeleteFunc(slices.Clone(tp.Groups[g].Replicas),
				func(r topology.Replica) bool { return (tp.Drives[r.Drive].Node == "c1") != here })
		}
		ids := func(rs []topology.Replica) (out []topology.ReplicaID) {
			for _, r := range rs {
				out = append(out, r.ID)
			}
			return out
		}
		sys, left, others := replicas(topology.SystemGroup, true), replicas(topology.FirstRange, true), replicas(topology.FirstRange, false)
		out := ids(replicas(topology.SystemGroup, false))
		ctl, host := m.n("c1").p.ctl, m.n("c1").p.host
		m.n("a1").kill()
		m.n("b1").kill()
		time.Sleep(10 * time.Second)

		// As in server/recovery/recover.go, the system group comes first.
		op := &metapb.SetReplicasOp{
			Group: uint64(topology.SystemGroup), Recovered: true,
			Replicas: []*metapb.SysReplica{{Id: string(sys[0].ID), Drive: sys[0].Drive[:], Voter: true}},
		}
		for _, id := range out {
			op.Out = append(op.Out, string(id))
		}
		cmd, err := (&metapb.SysCommand{Version: uint32(ctl.Topology().Format), Id: bytes.Repeat([]byte{7}, 16), Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if err := host.Recover(t.Context(), topology.SystemGroup, sys[0].ID, out, cmd); err != nil {
			t.Fatal(err)
		}
		// The copy is too old to know that the range has a replica on c1.
		var members uint64
		for i := range 50 {
			stale := &metapb.SetReplicasOp{Group: uint64(topology.FirstRange), IfMembers: members}
			for _, r := range others {
				stale.Replicas = append(stale.Replicas, &metapb.SysReplica{Id: string(r.ID), Drive: r.Drive[:], Voter: true})
			}
			if _, err = ctl.propose(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: stale}}); err == nil {
				break
			}
			members = uint64(i)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, wait := range []time.Duration{time.Second, 5 * time.Second, 20 * time.Second} { // each node that is down costs 3 s at each step of the recovery
			time.Sleep(wait)
			if _, there := host.Ends()[left[0].ID]; !there {
				t.Fatalf("the last copy of the range was destroyed:\n%s", m.n("c1").log)
			}
		}
		if err := host.Recover(t.Context(), topology.FirstRange, left[0].ID, ids(others), nil); err != nil {
			t.Fatal(err)
		}
	})
}
