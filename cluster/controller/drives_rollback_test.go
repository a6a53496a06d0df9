package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// three starts three nodes, and waits until nothing changes any more.
func (m *mesh) three() {
	m.t.Helper()
	m.up("a1", "b1", "c1")
	m.within(2*time.Minute, "three nodes", func() string { return m.settled(3, 1) })
	time.Sleep(10 * time.Second)
}

// change commits a command, and waits until its checkpoints are witnessed.
func (m *mesh) change() {
	m.t.Helper()
	if err := m.alive()[0].ctl.PauseMoves(m.t.Context(), false); err != nil {
		m.t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
}

// clone returns a copy of a running node.
func (n *member1) clone(address string) *member1 {
	return &member1{m: n.m, id: n.id, zone: n.zone, addr: address, fs: n.fs.KillClone(), cfg: n.cfg, log: &testkit.LogBuffer{}}
}

// replicasOn returns the recorded replicas of a node.
func replicasOn(t *topology.Topology, node topology.NodeID) (ids []topology.ReplicaID) {
	for _, g := range t.Groups {
		for _, r := range g.Replicas {
			if t.Drives[r.Drive].Node == node {
				ids = append(ids, r.ID)
			}
		}
	}
	return ids
}

// wantDirty checks that all positions of a drive are compared from the beginning.
func wantDirty(t *testing.T, top *topology.Topology, id storage.DriveID) {
	t.Helper()
	for _, pg := range top.PGs {
		if i := slices.Index(pg.Drives, id); i >= 0 && pg.DirtySince[i] != 1 {
			t.Fatalf("position %d of group %d is dirty since %d, want 1", i, pg.ID, pg.DirtySince[i])
		}
	}
}

func TestRolledBackNodeCatchesUpWithNewReplicas(t *testing.T) {
	for _, name := range []topology.NodeID{"a1", "b1", "c1"} {
		t.Run(string(name), func(t *testing.T) {
			inMesh(t, func(t *testing.T, m *mesh) {
				m.three()
				n := m.n(name)
				image, before := n.fs.KillClone(), replicasOn(n.p.ctl.Topology(), name)
				m.change()
				n.kill()
				n.fs = image
				n.mustStart()
				m.within(time.Minute, "the rollback is reported", func() string {
					if s := n.p.ctl.DriveStatus()[0]; !s.CatchingUp {
						return fmt.Sprintf("%+v", s)
					}
					return ""
				})
				wantDirty(t, n.p.ctl.Topology(), n.p.ctl.DriveStatus()[0].Drive.ID)
				m.within(time.Minute, "it has caught up", func() string {
					m.clear()
					if s := n.p.ctl.DriveStatus()[0]; s.CatchingUp || s.RolledBack.IsZero() {
						return fmt.Sprintf("%+v", s)
					}
					return ""
				})
				after := replicasOn(n.p.ctl.Topology(), name)
				if len(after) != len(before) || slices.ContainsFunc(after, func(id topology.ReplicaID) bool { return slices.Contains(before, id) }) {
					t.Errorf("replicas %v, want new ones for %v", after, before)
				}
				m.within(time.Minute, "three voters", func() string { return m.settled(3, 1) })
			})
		})
	}
}

func TestRolledBackMajorityKeepsItsMetadataAndWaits(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.three()
		images := map[*member1]*memfs.Mem{m.n("b1"): m.n("b1").fs.KillClone(), m.n("c1"): m.n("c1").fs.KillClone()}
		m.change()
		for n, image := range images {
			n.kill()
			n.fs = image
		}
		for n := range images {
			n.mustStart()
		}
		time.Sleep(time.Minute)
		for n := range images {
			if s := n.p.ctl.DriveStatus()[0]; s.Open || !strings.Contains(s.Trouble, "cairn recover") {
				t.Errorf("%s: %+v, want a drive that waits for a recovery", n.id, s)
			}
			if _, err := n.fs.Stat("/data/d1/raftlog"); err != nil {
				t.Errorf("%s has lost its metadata: %v", n.id, err)
			}
		}
	})
}

func TestOldImageIsNotCalledUnusedWithoutALeader(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.three()
		const dir = "/data/d1"
		n := m.n("c1")
		n.stop()
		image := n.fs.KillClone()
		n.mustStart()
		m.within(time.Minute, "three voters", func() string { return m.settled(3, 1) })
		m.stopAll()
		testkit.Must(t, n.fs.RemoveTree(dir))
		_, err := vfs.Clone(image, n.fs, dir, dir, vfs.CloneSync)
		testkit.Must(t, err)
		n.mustStart()
		time.Sleep(time.Minute)
		if got := n.p.ctl.DriveStatus()[0].Trouble; !strings.Contains(got, "last copy") || strings.Contains(got, "drive replace") {
			t.Errorf("the drive reports %q, want advice to keep it", got)
		}
	})
}

func TestRejectedCloneStaysOut(t *testing.T) {
	for name, address := range map[topology.NodeID]string{"a1": "clone:9002", "b1": "clone:9002", "c1": "c1:9002"} {
		t.Run(string(name), func(t *testing.T) {
			inMesh(t, func(t *testing.T, m *mesh) {
				m.three()
				original := m.n(name)
				clone := original.clone(address).mustStart()
				time.Sleep(5 * time.Second)
				if !slices.ContainsFunc(m.alive(), func(p *process) bool { return len(p.ctl.Clones()[name]) == 1 }) {
					t.Error("no node reports the clone")
				}
				original.stop()
				time.Sleep(20 * time.Second)
				if why := clone.p.ctl.NotReady(); !strings.Contains(why, "counts as a clone") {
					t.Errorf("the clone says %q, want its rejection", why)
				}
				clone.stop()
				if err := clone.start(); err == nil || !strings.Contains(err.Error(), rejectedName) {
					t.Fatalf("the clone's restart returned %v, want its rejection", err)
				}
				original.mustStart()
				m.within(time.Minute, "the original is back", func() string { return m.settled(3, 1) })
				if s := original.p.ctl.DriveStatus()[0]; !s.RolledBack.IsZero() {
					t.Errorf("the original's drive was taken for an old image: %+v", s)
				}

				original.kill() // as the message says, the clone can still replace it
				if err := clone.fs.Remove("/data/" + rejectedName); err != nil {
					t.Fatal(err)
				}
				m.nodes[name] = clone.mustStart()
				m.within(2*time.Minute, "the clone is the node", func() string { return m.settled(3, 1) })
			})
		})
	}
}

func TestRestartAtAnotherAddressIsNoClone(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.three()
		for _, n := range m.nodes {
			n.kill()
			n.addr = "moved-" + n.addr
			n.mustStart()
			m.within(time.Minute, "it is back", func() string { return m.settled(3, 1) })
		}
	})
}

func TestRemovedMachineStaysOutWhenItsNameIsReused(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1", "c2")
		time.Sleep(time.Minute)
		former, ctl := m.n("c2"), m.n("a1").p.ctl
		image := former.fs.KillClone() // knows nothing of its removal
		if err := ctl.Leave(t.Context(), "c2", true); err != nil {
			t.Fatal(err)
		}
		m.within(30*time.Minute, "c2 is removed", func() string {
			m.clear()
			time.Sleep(time.Second)
			if top := ctl.Topology(); top.Nodes["c2"].State != topology.NodeRemoved {
				return fmt.Sprintf("%d drives stay", len(placement.RemainingDrives(top)))
			}
			return ""
		})
		former.kill()
		former.fs = image
		successor := m.node("c2", "c", 1)
		successor.addr = "successor:9002"
		if err := m.join(successor, m.n("a1")); err != nil {
			t.Fatal(err)
		}
		successor.mustStart()
		time.Sleep(time.Minute)
		successor.stop()
		defer former.mustStart().kill()
		time.Sleep(20 * time.Second)
		if why := former.p.ctl.NotReady(); !strings.Contains(why, "another one has joined as node") {
			t.Errorf("the removed machine says %q, want its rejection", why)
		}
		successor.mustStart()
		m.within(time.Minute, "the successor is back", successor.p.ctl.NotReady)
	})
}
