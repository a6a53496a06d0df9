package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// gone says why a drive has not left. What was moved counts as filled.
func (n *node) gone(id storage.DriveID) string {
	for _, s := range n.ctl.Dirty() {
		if err := n.ctl.ClearDirty(n.t.Context(), s.PG, s.Index, s.Epoch); err != nil && !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.Unavailable) {
			n.t.Fatal(err)
		}
	}
	if d := n.ctl.Topology().Drives[id]; d.State != topology.DriveRemoved || n.ctl.Store(id) != nil {
		return fmt.Sprintf("%+v", d)
	}
	return ""
}

// without is a process on the same disks with one slot less.
func (n *node) without(slot int, fs *memfs.Mem) *node {
	o := newNode(n.t, 3, 2, 2)
	o.fs = fs
	o.cfg.Slots = slices.Delete(o.cfg.Slots, slot-1, slot)
	return o
}

// A drive of a store that is one process is taken away: it is emptied, its folder is let go, and the next start does
// without it. The power may fail at any moment of that. A drive that was not asked to leave belongs to the store, even
// if no slot is configured for it.
func TestDriveRetires(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	n := newNode(t, 3, 2, 2).mustStart()
	if err := n.append(1); err != nil {
		t.Fatal(err)
	}
	id := n.drive(1).ID
	kept := n.without(1, n.fs.CrashClone(1)).mustStart()
	kept.eventually("a drive that did not leave counts as down", func() string {
		if d := kept.ctl.Topology().Drives[id]; d.State != topology.DriveDown {
			return fmt.Sprintf("%+v", d)
		}
		return ""
	})
	kept.stop()
	if err := n.ctl.RetireDrive(t.Context(), id, true); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var cuts []*memfs.Mem
	changes := 0
	n.fs.SetHook(func(op memfs.Op, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		if changes++; op&memfs.OpMutate != 0 && len(cuts) < 5 && changes >= 10<<(2*len(cuts)) {
			cuts = append(cuts, n.fs.CrashClone(uint64(changes)))
		}
		return nil
	})
	n.eventually("it leaves", func() string { return n.gone(id) })
	n.fs.SetHook(nil)
	for _, pg := range n.ctl.Topology().PGs {
		if slices.Contains(pg.Drives, id) || slices.Contains(pg.Previous, id) {
			t.Errorf("it has a part in %+v", pg)
		}
	}
	if err := n.fs.RemoveTree(n.path(1)); err != nil {
		t.Fatal(err)
	}
	if err := n.fs.MkdirAll(n.path(1), 0o755); err != nil {
		t.Fatal(err)
	}
	retired := func() string {
		if s := n.ctl.DriveStatus()[0]; s.Open || !strings.Contains(s.Trouble, "was retired") {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	}
	n.eventually("it is said", retired)
	time.Sleep(200 * time.Millisecond)
	if why := retired(); why != "" {
		t.Error("it does not stay so: ", why)
	}
	n.writable()
	n.stop()
	o := n.without(1, n.fs).mustStart()
	o.eventually("the others settle", o.settled)
	o.stop()
	for i, fs := range cuts {
		t.Run(fmt.Sprint("power cut ", i), func(t *testing.T) {
			t.Parallel()
			o := newNode(t, 3, 2, 2)
			o.fs = fs
			o.mustStart()
			o.eventually("it leaves", func() string { return o.gone(id) })
			o.restart() // still configured, and there
			o.eventually("it is said", func() string {
				if s := o.ctl.DriveStatus()[0]; s.Open || !strings.Contains(s.Trouble, "was retired") {
					return fmt.Sprintf("%+v", s)
				}
				return ""
			})
			time.Sleep(200 * time.Millisecond)
			if why := o.gone(id); why != "" {
				t.Error("it is back: ", why)
			}
			o.stop()
			o = o.without(1, fs).mustStart()
			o.eventually("the others settle", o.settled)
			o.writable()
			o.stop()
		})
	}
}

func TestRetiredDirectoryIsUsedAgainOnlyOnRequest(t *testing.T) {
	t.Parallel()
	n := newNode(t, 2, 1, 1).mustStart()
	id := n.drive(1).ID
	if err := n.ctl.RetireDrive(t.Context(), id, true); err != nil {
		t.Fatal(err)
	}
	n.eventually("it leaves", func() string { return n.gone(id) })
	n.stop()
	n.empty(1)
	n.mustStart()
	n.eventually("the empty directory stays retired", func() string {
		if s := n.ctl.DriveStatus()[0]; !s.Retired {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	if _, err := n.ctl.ReplaceDrive(t.Context(), "", n.ctl.DriveStatus()[0].Path, false); err != nil {
		t.Fatal(err)
	}
	n.eventually("another one is there", n.settled)
	if n.drive(1).ID == id {
		t.Error("it returned under its id")
	}
}

// A drive that leaves and is lost meanwhile is given up by command (cairn drive retire --lost), and only then: one that
// works, or was not asked to leave, keeps what it has.
func TestLostDriveIsGivenUp(t *testing.T) {
	t.Parallel()
	n := newNode(t, 3, 2, 2).mustStart()
	defer n.stop()
	id := n.drive(1).ID
	named := n.drive(1)
	named.Path = n.path(1) // as status shows it; the topology has it relative to the data directory
	who := plan.DriveRemoval(named)
	refused := func(when string) {
		t.Helper()
		if err := n.ctl.GiveUp(t.Context(), who); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "is not down") {
			t.Errorf("%s: %v", when, err)
		}
		if at := n.ctl.Topology().Drives[id]; at.State == topology.DriveRemoved {
			t.Fatalf("%s: it is removed", when)
		}
	}
	refused("nobody asked it to leave")
	if err := n.ctl.RetireDrive(t.Context(), id, true); err != nil {
		t.Fatal(err)
	}
	refused("it works")
	if err := n.fs.RemoveTree(n.path(1)); err != nil {
		t.Fatal(err)
	}
	n.eventually("it is down", func() string {
		if d := n.ctl.Topology().Drives[id]; d.State == topology.DriveActive {
			return fmt.Sprintf("%+v", d)
		}
		return ""
	})
	if err := n.ctl.GiveUp(t.Context(), who); err != nil {
		t.Fatal(err)
	}
	n.eventually("no place waits for it", func() string {
		top := n.ctl.Topology()
		for _, pg := range top.PGs {
			for i := range pg.Drives {
				if pg.Previous[i] == id || pg.Drives[i] == id && !plan.ReplacementDrive(top, &pg, i).ID.IsZero() {
					return fmt.Sprintf("place %d of %+v", i, pg)
				}
			}
		}
		return ""
	})
	n.eventually("it leaves", func() string { return n.gone(id) })
	if err := n.ctl.GiveUp(t.Context(), who); err != nil { // like a round that the end of the removal has overtaken
		t.Errorf("want GiveUp to succeed once the drive has left, got %v", err)
	}
	n.eventually("status advises keeping its data", func() string {
		if s := n.ctl.DriveStatus()[0]; !strings.Contains(s.Trouble, "Keep its data until 'cairn verify' passes") {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	n.writable()
}

// Who gives a drive up has seen it down, and it comes back before the places are given to others: it keeps them.
func TestLostDriveIsBack(t *testing.T) {
	t.Parallel()
	n := newNode(t, 3, 2, 2).mustStart()
	defer n.stop()
	if err := n.ctl.PauseMoves(t.Context(), true); err != nil { // so that nothing else changes its places
		t.Fatal(err)
	}
	id := n.drive(1).ID
	if err := n.ctl.RetireDrive(t.Context(), id, true); err != nil {
		t.Fatal(err)
	}
	seen, err := n.ctl.readTopology(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l := plan.DriveRemoval(seen.Drives[id])
	p := plan.PlanRemovals(seen, plan.RemovalFacts{Lost: l.Drives})
	if _, err := n.ctl.carryOut(t.Context(), seen, p.Steps, plan.GiveUp, l.Lost()); err != nil {
		t.Fatal(err)
	}
	if err := n.ctl.giveUpRest(t.Context(), seen, &l, p); err != nil && !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.Unavailable) {
		t.Fatal(err)
	}
	now, err := n.ctl.readTopology(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, was := range seen.PGs {
		for i := range was.Drives {
			if pg := now.PGs[was.ID]; was.Drives[i] == id && pg.Drives[i] != id && pg.Previous[i] != id {
				t.Errorf("place %d of %+v was given up", i, pg)
			}
		}
	}
}

func TestGivingUpTheOnlyTargetOfAMoveWaitsUntilItsSourceStays(t *testing.T) {
	t.Parallel()
	n := newNode(t, 3, 2, 2).mustStart()
	defer n.stop()
	source, target := n.drive(1), n.drive(2)
	testkit.Must(t, n.ctl.RetireDrive(t.Context(), source.ID, true))
	var group storage.PGID
	n.eventually("a position moves to its only possible target", func() string {
		top := n.ctl.Topology()
		for _, pg := range top.PGs {
			if i := slices.Index(pg.Previous, source.ID); i >= 0 && pg.Drives[i] == target.ID && plan.ReplacementDrive(top, &pg, i).ID.IsZero() {
				group = pg.ID
				return ""
			}
		}
		return "none does"
	})
	testkit.Must(t, n.fs.RemoveTree(n.path(2)))
	n.eventually("the target is down", func() string {
		if plan.IsUp(n.ctl.Topology(), target.ID) {
			return "it is up"
		}
		return ""
	})
	testkit.Must(t, n.ctl.RetireDrive(t.Context(), target.ID, true))
	if err := n.ctl.GiveUp(t.Context(), plan.DriveRemoval(target)); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "cancel the removal") {
		t.Fatalf("want the advice to cancel the removal of the source, got %v", err)
	}
	testkit.Must(t, n.ctl.RetireDrive(t.Context(), source.ID, false))
	n.eventually("the target is given up", func() string {
		if err := n.ctl.GiveUp(t.Context(), plan.DriveRemoval(target)); err != nil {
			return err.Error()
		}
		return ""
	})
	top, err := n.ctl.readTopology(t.Context())
	testkit.Must(t, err)
	pg := top.PGs[group]
	if all := slices.Concat(pg.Drives, pg.Previous); !slices.Contains(all, source.ID) || slices.Contains(all, target.ID) {
		t.Errorf("want the group to keep %v and drop %v, got %+v", source.ID, target.ID, pg)
	}
}

func TestLeavingNodeRefusesToReplaceADrive(t *testing.T) {
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stopAll()
		m.up("a1", "a2", "b1", "b2", "c1", "c2")
		m.within(2*time.Minute, "six nodes", func() string { return m.settled(5, 2) })
		ctl, path := m.n("a1").p.ctl, m.n("b1").p.ctl.DriveStatus()[0].Path
		testkit.Must(t, m.n("b1").fs.RemoveTree(path))
		time.Sleep(30 * time.Second) // until the drive is down
		testkit.Must(t, ctl.Leave(t.Context(), "b1", true))
		if _, err := ctl.ReplaceDrive(t.Context(), "b1", path, true); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "leave b1 --cancel") {
			t.Errorf("want the advice to cancel the removal, got %v", err)
		}
		testkit.Must(t, m.n("b1").fs.MkdirAll(path, 0o755))
		time.Sleep(4 * time.Second)
		if files, err := m.n("b1").fs.List(path); err != nil || len(files) > 0 {
			t.Errorf("want a new disk to stay empty, got %v and %v", files, err)
		}
	})
}

func TestGivingUpTheOnlyTargetOfAMoveReturnsItToALeavingNode(t *testing.T) {
	tier.CI(t)
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		m := newMesh(t)
		defer m.stopAll()
		m.up("a1", "a2", "b1", "c1", "c2")
		time.Sleep(30 * time.Second) // until there are placement groups with b1, and without b2
		testkit.Must(t, m.join(m.node("b2", "b", 1), m.n("a1")))
		m.n("b2").mustStart()
		m.within(2*time.Minute, "six nodes", func() string { return m.settled(5, 2) })
		ctl := m.n("a1").p.ctl
		var target topology.Drive
		var group storage.PGID
		var source storage.DriveID
		m.within(time.Minute, "a position moves to its only possible target", func() string {
			top := ctl.Topology()
			for _, pg := range top.PGs {
				for i, from := range pg.Drives {
					to, action, _ := plan.Relocate(top, &pg, i, plan.ReplacementDrive(top, &pg, i).ID)
					if top.Drives[from].Node == "b1" && action == plan.Transfer && ctl.movePosition(t.Context(), &pg, i, to) == nil {
						group, source, target = pg.ID, from, top.Drives[to.Drive]
						return ""
					}
				}
			}
			return "none does"
		})
		testkit.Must(t, ctl.Leave(t.Context(), "b1", true))
		time.Sleep(30 * time.Second) // until its metadata has moved
		for _, d := range m.n("b2").p.ctl.DriveStatus() {
			testkit.Must(t, m.n("b2").fs.RemoveTree(d.Path))
		}
		time.Sleep(time.Minute) // until they are down
		testkit.Must(t, ctl.RetireDrive(t.Context(), target.ID, true))
		time.Sleep(time.Minute) // until its metadata has moved
		testkit.Must(t, ctl.GiveUp(t.Context(), plan.DriveRemoval(target)))
		top, err := ctl.readTopology(t.Context())
		testkit.Must(t, err)
		pg := top.PGs[group]
		if all := slices.Concat(pg.Drives, pg.Previous); !slices.Contains(all, source) || slices.Contains(all, target.ID) {
			t.Errorf("want the group to keep %v and drop %v, got %+v", source, target.ID, pg)
		}
	})
}

// countingStore is a drive that reports no sizes until it has counted its data.
type countingStore struct {
	storage.ShardStore
	counted *atomic.Bool
}

func (s countingStore) Sizes(context.Context) (map[storage.PGID]int64, error) {
	if !s.counted.Load() {
		return nil, errs.New(errs.Busy, "sizes", "", "")
	}
	return map[storage.PGID]int64{}, nil
}

func (countingStore) List(context.Context, storage.PGID, storage.ChunkID, func(storage.ShardInfo) bool) error {
	return errs.New(errs.Unavailable, "list", "", "")
}

func TestRemovalChoosesNoDrivesWhileTheyCountTheirData(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		var counted atomic.Bool
		m.base.Cluster = &Cluster{Store: func(storage.DriveID) storage.ShardStore { return countingStore{counted: &counted} }}
		m.up("a1", "b1", "c1")
		first := m.n("a1")
		first.stop()
		first.cfg.Cluster = m.base.Cluster
		ctl := first.mustStart().p.ctl
		time.Sleep(30 * time.Second) // until there are placement groups without the successor
		// A leader that leaves can count as down for a moment. Its positions would then wait for a repair, which is not run here.
		leaving := topology.NodeID("b1")
		if m.n(leaving).p.ctl.LeadsSystem() {
			leaving = "c1"
		}
		successor := m.node("successor", topology.Zone(leaving[:1]), 1)
		testkit.Must(t, m.join(successor, first))
		successor.mustStart()
		testkit.Must(t, ctl.Leave(t.Context(), leaving, true))
		source := plan.NodeRemoval(ctl.Topology(), leaving).Drives[0]
		moves := func() bool {
			for _, pg := range ctl.Topology().PGs {
				if slices.Contains(pg.Previous, source) {
					return true
				}
			}
			return false
		}
		if time.Sleep(20 * time.Second); moves() {
			t.Fatal("positions move, want them to wait until their sizes are known")
		}
		counted.Store(true)
		if time.Sleep(10 * time.Second); !moves() {
			t.Error("want positions to move once their sizes are known")
		}
	})
}
