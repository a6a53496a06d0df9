package controller

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// After a node was killed and restarted, its start cannot be recorded for some time, as if the system group had no
// leader. The node must know the topology before it serves requests anyway, and must learn of later changes: other
// nodes store objects in placement groups that are new to it.
func TestTopologyIsFollowedWhileRecordingFails(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1")
		settled := func() string { return m.settled(3, 1) }
		m.within(time.Minute, "the cluster is up", settled)
		back := m.n("c1")
		back.kill()
		m.within(time.Minute, "c1 is recorded as down", func() string {
			return m.states(map[topology.NodeID]topology.NodeState{"a1": topology.NodeActive, "b1": topology.NodeActive, "c1": topology.NodeDown})
		})
		m.hold.Store(new(func(cmd *metapb.SysCommand) {
			if _, start := cmd.Op.(*metapb.SysCommand_DriveStarted); start {
				time.Sleep(proposeTimeout)
			}
		}))
		back.mustStart()
		<-back.p.ctl.Ready()
		upToDate := func() string {
			now, here := m.n("a1").p.ctl.Topology().Version, back.p.ctl.Topology().Version
			if here < now {
				return fmt.Sprintf("c1 knows version %d, the newest is %d", here, now)
			}
			return ""
		}
		for range 20 {
			if _, err := m.n("a1").p.ctl.propose(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_PutPgs{PutPgs: &metapb.PutPGsOp{}}}); err != nil {
				t.Fatal(err)
			}
			m.within(500*time.Millisecond, "c1 learns of a change", upToDate)
		}
	})
}

// Two clients want to read from a placement group that is new to this node, and the one whose request queries the
// topology disconnects. The other one must get its response.
func TestSharedReadSurvivesCanceledCaller(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1")
		ctl := m.n("a1").p.ctl
		<-ctl.Ready()
		ctl.reading <- struct{}{} // a read is in progress, and the next one waits for it
		first, hangUp := context.WithCancel(t.Context())
		answers := [2]chan error{make(chan error, 1), make(chan error, 1)}
		for i, ctx := range []context.Context{first, t.Context()} {
			go func() { answers[i] <- ctl.Renew(ctx) }()
			synctest.Wait()
		}
		hangUp()
		synctest.Wait()
		<-ctl.reading
		if err := <-answers[0]; err == nil {
			t.Error("who hung up got an answer")
		}
		if err := <-answers[1]; err != nil {
			t.Errorf("the other one: %v", err)
		}
	})
}
