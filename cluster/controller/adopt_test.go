package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// sole makes a store of one process with drives in zones, and the node a1 that is to take it over.
func (m *mesh) sole(perZone ...int) (*node, *member1) {
	m.t.Helper()
	one := newNode(m.t, perZone...).mustStart()
	m.store = one.ctl.StoreID()
	one.stop()
	a1 := m.node("a1", "a", 0)
	a1.fs = one.fs
	a1.cfg.Cluster = &Cluster{Init: true}
	for _, s := range one.cfg.Slots {
		a1.cfg.Slots = append(a1.cfg.Slots, Slot{Path: s.Path, Zone: "a"})
	}
	return one, a1
}

// adopt is the part of a start that makes the store of one process a node's.
func (n *member1) adopt(reseal func([]*metapb.SysTarget) ([]*metapb.SysTarget, error)) error {
	n.m.t.Helper()
	cfg := n.config(&process{n: n})
	if id, err := InspectNode(cfg); id != nil || err != nil {
		n.m.t.Fatalf("%+v, %v", id, err)
	}
	host, err := multiraft.New(multiraft.Config{Node: "node-1", NewStateMachine: NewStateMachine, LogMemTableBytes: 256 << 10, StateMemTableBytes: 256 << 10})
	if err != nil {
		n.m.t.Fatal(err)
	}
	cfg.Groups = host
	if reseal == nil {
		reseal = func([]*metapb.SysTarget) ([]*metapb.SysTarget, error) { return nil, nil }
	}
	return Adopt(n.m.t.Context(), cfg, reseal)
}

// TestAdopt: a store of one process becomes the first of three nodes, and may be cut off on the way.
func TestAdopt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stopAll()
		one, a1 := m.sole(1)

		cut := errors.New("cut off")
		if err := a1.adopt(func([]*metapb.SysTarget) ([]*metapb.SysTarget, error) { return nil, cut }); !errors.Is(err, cut) {
			t.Fatal(err)
		}
		one.mustStart() // it is what it was
		one.stop()

		heal := a1.fs.Inject(memfs.Fault{Ops: memfs.OpRename, Path: "/data/node.json", Err: cut})
		if err := a1.adopt(nil); !errors.Is(err, cut) {
			t.Fatal(err)
		}
		heal()
		if err := one.start(); err == nil || !strings.Contains(err.Error(), "--node a1 --zone a --cluster-init") {
			t.Fatalf("a start as one process answers %v", err)
		}
		if err := a1.adopt(nil); err != nil {
			t.Fatal(err)
		}
		if err := one.start(); err == nil || !strings.Contains(err.Error(), "--node a1 --zone a") {
			t.Fatalf("a start as one process answers %v", err)
		}
		a1.mustStart()
		a1.cfg.Cluster = nil
		for _, id := range []topology.NodeID{"b1", "c1"} {
			n := m.node(id, topology.Zone(id[:1]), 1)
			if err := m.join(n, a1); err != nil {
				t.Fatal(err)
			}
			n.mustStart()
		}
		m.within(time.Minute, "three nodes", func() string { return m.settled(3, 1) })
		a1.stop()
		a1.mustStart()
		m.within(time.Minute, "a1 is back", func() string { return m.settled(3, 1) })
	})
}

// TestAdoptZones: zones that one process had become that of the node, also on a drive that comes back only later.
func TestAdoptZones(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stopAll()
		_, a1 := m.sole(0, 1, 1, 2) // none in zone a
		away := a1.cfg.Slots[0].Path
		if err := a1.fs.Rename(away, "/away"); err != nil {
			t.Fatal(err)
		}
		if err := a1.adopt(nil); err != nil {
			t.Fatal(err)
		}
		a1.mustStart()
		m.within(time.Minute, "a drive is away", func() string {
			down := 0
			for _, d := range a1.p.ctl.Topology().SortedDrives() {
				if d.State == topology.DriveDown {
					down++
				}
			}
			if why := a1.p.ctl.NotReady(); why != "" || down != 1 {
				return why + " the drive is not down"
			}
			return ""
		})
		if err := a1.fs.Rename("/away", away); err != nil {
			t.Fatal(err)
		}
		m.within(time.Minute, "it is back", func() string {
			if why := a1.p.ctl.NotReady(); why != "" {
				return why
			}
			for _, d := range a1.p.ctl.Topology().SortedDrives() {
				if d.State != topology.DriveActive || d.Node != "a1" || d.Zone != "a" {
					return d.Path + " is " + d.State.String() + " in zone " + string(d.Zone)
				}
			}
			return ""
		})
		if r := placement.Audit(a1.p.ctl.Topology()); !r.OK {
			t.Errorf("%+v", r)
		}
		a1.stop()
		for _, s := range a1.cfg.Slots {
			if id, err := drive.ReadIdentity(a1.fs, s.Path); err != nil || id.Node != "a1" || id.Zone != "a" {
				t.Errorf("%s: %+v, %v", s.Path, id, err)
			}
		}
		a1.mustStart()
	})
}

// TestAdoptRefusals: what is in the way is said, and nothing is changed.
func TestAdoptRefusals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t)
		one, a1 := m.sole(1, 1)
		refused := func(what, want string) {
			t.Helper()
			_, err := InspectNode(a1.config(&process{n: a1}))
			if !errs.Is(err, errs.InvalidArgument) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", what, err)
			}
		}
		slots := slices.Clone(a1.cfg.Slots)
		a1.cfg.Slots = slots[:1]
		refused("a drive is not configured", "--drive path="+slots[0].Path+" --drive path="+slots[1].Path)
		a1.cfg.Slots = slots
		a1.cfg.Cluster = nil
		refused("it is to join", "--cluster-init")
		a1.cfg.Cluster = &Cluster{Init: true}
		one.mustStart()
		one.stop()
		if err := errors.Join(a1.fs.MkdirAll("/mnt/late", 0o755), a1.fs.MkdirAll("/etc", 0o755), vfsx.ReplaceFile(a1.fs, "/etc/fstab", []byte("/dev/sdb /mnt/late xfs defaults 0 0\n"))); err != nil {
			t.Fatal(err)
		}
		a1.cfg.Slots = append(slots[:2:2], Slot{Path: "/mnt/late", Zone: "a", Named: true})
		if _, err := InspectNode(a1.config(&process{n: a1})); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "nothing is mounted at /mnt/late") {
			t.Errorf("a disk is not mounted yet: %v", err)
		}
		a1.cfg.Slots = slots

		// A node of a cluster that lost node.json is no store of one process.
		if err := a1.adopt(nil); err != nil {
			t.Fatal(err)
		}
		a1.mustStart()
		a1.stop()
		if err := a1.fs.Remove("/data/node.json"); err != nil {
			t.Fatal(err)
		}
		refused("node.json is lost", "restore")
	})
}

func TestStoreOfTheFirstFormatIsConvertedAndBecomesACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stopAll()
		one := newNode(t, 1)
		one.cfg.Format = topology.Format1
		one.mustStart()
		m.store = one.ctl.StoreID()
		one.stop()
		ident, err := drive.ReadIdentity(one.fs, one.path(1))
		if err != nil || ident.Format != int(topology.FormatOldest) {
			t.Errorf("the drive has %+v (%v), want a format that older releases refuse", ident, err)
		}
		a1 := m.node("a1", "a", 0)
		a1.fs, a1.cfg.Slots, a1.cfg.Cluster = one.fs, one.cfg.Slots, &Cluster{Init: true}
		if err := a1.adopt(nil); err != nil {
			t.Fatal(err)
		}
		if got := a1.mustStart().p.ctl.Topology().Format; got != topology.FormatOldest {
			t.Errorf("the store has format %d, want %d", got, topology.FormatOldest)
		}
	})
}
