package controller

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
	"cairn/test/testkit/memfs"
)

// A store of the previous release takes the newest format by itself once its nodes could for a while: not before, however
// often they were restarted, and not while nobody knows what one of them runs.
func TestFormatBecomesFinal(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: 2 * time.Minute}
		m.up("a1", "b1", "c1")
		all := []*member1{m.n("a1"), m.n("b1"), m.n("c1")}
		format := func() topology.Format { return all[0].p.ctl.Topology().Format }
		waits := func() (s string) {
			for _, p := range m.alive() {
				s += p.ctl.Format().Waits + "\n"
			}
			return s
		}
		drives := func(want topology.Format) {
			t.Helper()
			for _, n := range all {
				if ident, err := drive.ReadIdentity(n.fs, n.cfg.Slots[0].Path); err != nil || ident.Format != int(want) {
					t.Errorf("the drive of %s: %+v, %v; want format %d", n.id, ident, err, want)
				}
			}
		}
		time.Sleep(50 * time.Second)
		for _, n := range all {
			n.stop()
			n.mustStart()
			time.Sleep(10 * time.Second)
		}
		if f, w := format(), waits(); f != topology.FormatOldest || strings.Count(w, "cairn cluster finalize") != 3 {
			t.Fatalf("format %d while going back must be possible; it waits for %q", f, w)
		}
		drives(topology.FormatOldest)
		all[2].stop()
		time.Sleep(2 * time.Minute)
		if f, w := format(), waits(); f != topology.FormatOldest || !strings.Contains(w, "c1") {
			t.Fatalf("format %d while nobody knows what c1 runs; it waits for %q", f, w)
		}
		if _, err := all[0].p.ctl.Finalize(t.Context()); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "c1") {
			t.Fatalf("made final by command while nobody knows what c1 runs: %v", err)
		}
		all[2].mustStart()
		m.within(time.Minute, "the newest format", func() string {
			if f := format(); f != topology.FormatNewest {
				return fmt.Sprint(f, waits())
			}
			return ""
		})
		for _, n := range all {
			if reg, err := readRegistry(n.fs, "/data"); err != nil || reg.Format != int(topology.FormatNewest) {
				t.Errorf("the previous release would start on the files of %s: %+v, %v", n.id, reg, err)
			}
			n.stop()
			n.mustStart()
		}
		drives(topology.FormatNewest)
	})
}

// A format is not final before the files of all nodes name it: until then one of them could start an earlier release
// again, which would misread what the others write.
func TestFormatWaitsForFiles(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: time.Minute}
		m.up("a1", "b1", "c1")
		full := m.n("b1").fs.Inject(memfs.Fault{Ops: memfs.OpRename, Path: "/data/" + registryName, Err: syscall.ENOSPC})
		format := func() topology.Format { return m.n("a1").p.ctl.Topology().Format }
		time.Sleep(5 * time.Minute)
		if f := format(); f != topology.FormatOldest {
			t.Fatalf("format %d, and b1 could not note it", f)
		}
		full()
		m.within(time.Minute, "the newest format", func() string {
			if f := format(); f != topology.FormatNewest {
				return fmt.Sprint(f)
			}
			return ""
		})
	})
}

// While a node of an older release is a member, nothing becomes final; the one that leads says which it is.
func TestOldNodeHoldsFormat(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.base = Config{Format: topology.FormatOldest, FinalizeAfter: -1}
		m.up("a1")
		c := m.n("a1").p.ctl
		m.within(time.Minute, "a session", func() string {
			if !c.connected() {
				return "none"
			}
			return ""
		})
		row := &metapb.SysNode{Id: "b1", Zone: "b", State: uint32(topology.NodeActive)}
		top := &topology.Topology{
			Version: 1, Format: topology.FormatOldest,
			Nodes: map[topology.NodeID]topology.Node{"a1": c.Topology().Nodes["a1"], "b1": sysstate.NodeFromRow(row)},
		}
		say := func(h *nodepb.Hello) string {
			h.Node, h.Version = "b1", "old-1"
			c.table.mu.Lock()
			c.table.grantLocked("b1", nil, time.Now())
			c.table.grantFormat(&nodepb.SessionRequest{Hello: h}, &nodepb.SessionResponse{})
			c.table.mu.Unlock()
			return c.sessions.formatWaits(top, false)
		}
		for format := topology.FormatOldest; format < topology.FormatNewest; format++ {
			if waits := say(&nodepb.Hello{Format: uint32(format)}); !strings.Contains(waits, fmt.Sprintf("up to %d: b1 old-1", format)) {
				t.Errorf("with a node that supports format %d: %q", format, waits)
			}
		}
		if waits := say(&nodepb.Hello{Format: uint32(topology.FormatNewest), TriedMs: 1}); waits != "" {
			t.Errorf("with none any more: %q", waits)
		}
	})
}

// Replicas that met a command of a newer release stop, and are there for that release: nobody replaces them.
func TestNewerCommandLosesNoReplica(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1")
		m.within(time.Minute, "three nodes", func() string { return m.settled(3, 1) })
		newer, err := (&metapb.RangeCommand{Version: uint32(topology.FormatNewest) + 1, Id: make([]byte, 16)}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		before := m.n("a1").p.ctl.Topology().Groups[topology.FirstRange].Replicas
		if _, err := m.n("a1").p.Propose(t.Context(), topology.FirstRange, newer); err == nil {
			t.Fatal("it was answered")
		}
		time.Sleep(time.Minute)
		stopped := 0 // at least the leader; the last one may never hear that the command is committed
		for _, p := range m.alive() {
			if after := p.ctl.Topology().Groups[topology.FirstRange].Replicas; !sameReplicas(before, after) {
				t.Errorf("%s: the replicas were %v and are %v", p.n.id, before, after)
			}
			for _, st := range p.host.Status() {
				for _, r := range st.Replicas {
					if r.State == multiraft.ReplicaFailed && strings.Contains(r.Err.Error(), "run the newer release") {
						stopped++
						if !strings.Contains(p.n.log.String(), "run the newer release") {
							t.Errorf("%s does not say what to do", p.n.id)
						}
					}
				}
			}
		}
		if stopped == 0 {
			t.Error("no replica stopped")
		}
	})
}

// An operator need not wait; and a node that joins a store of an old format is no reason to change that.
func TestFinalizeByCommand(t *testing.T) {
	t.Parallel()
	n := newNode(t, 1, 1, 1)
	n.cfg.Format = topology.FormatOldest
	n.mustStart()
	if f := n.ctl.Topology().Format; f != topology.FormatOldest {
		t.Fatalf("a store made with the oldest format has format %d", f)
	}
	if f, err := n.ctl.Finalize(t.Context()); f != topology.FormatNewest || err != nil || n.ctl.Topology().Format != f {
		t.Fatal(f, err)
	}
	n.restart()
	if f := n.ctl.Topology().Format; f != topology.FormatNewest {
		t.Fatalf("format %d after a restart", f)
	}
	n.writable()
}

// A release on the files of a later one says so, and changes nothing.
func TestNewerStoreIsRefused(t *testing.T) {
	t.Parallel()
	n := newNode(t, 1, 1, 1)
	n.mustStart()
	n.stop()
	reg, err := readRegistry(n.fs, "/data")
	if err != nil {
		t.Fatal(err)
	}
	reg.Format = int(topology.FormatNewest) + 1
	if err := writeJSON(n.fs, "/data/"+registryName, reg); err != nil {
		t.Fatal(err)
	}
	was, err := drive.ReadIdentity(n.fs, n.path(1))
	if err != nil {
		t.Fatal(err)
	}
	err = n.start()
	if !errs.Is(err, errs.NotImplemented) || !strings.Contains(err.Error(), "run the newer version") {
		t.Fatalf("an older release on a newer store: %v", err)
	}
	if now, err := drive.ReadIdentity(n.fs, n.path(1)); err != nil || now != was {
		t.Fatalf("it was refused, and changed the drive from %+v to %+v, %v", was, now, err)
	}
}

// A node that was away while the format was raised, and returns with a release that does not know it, gets no session:
// it would misread what the others write.
func TestOldReleaseGetsNoSession(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1")
		m.within(time.Minute, "three nodes", func() string { return m.settled(3, 1) })
		leader := m.n(m.n("a1").p.ctl.systemLeader()).p.ctl
		for format := topology.FormatOldest; format <= topology.FormatNewest; format++ {
			h := m.n("b1").p.ctl.hello()
			h.Format = uint32(format)
			resp, err := leader.grantSession(t.Context(), &nodepb.SessionRequest{Hello: h})
			if old := format < topology.FormatNewest; old != errs.Is(err, errs.Conflict) || old == resp.GetGranted() {
				t.Errorf("a release that knows format %d: %+v, %v", format, resp, err)
			}
		}
	})
}
