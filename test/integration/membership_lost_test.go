//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// keepTwoCopies lowers the level of the objects of putCopies, so that the loss of two drives destroys some.
func keepTwoCopies(t *testing.T, n *netcluster.Node) {
	t.Helper()
	wait.NoError(t, time.Minute, func() error {
		_, err := coreAt(n).Protect(t.Context(), status.ProtectRequest{Level: "zone", Class: "STANDARD_IA", Lower: true})
		return err
	})
	time.Sleep(settle)
}

// putCopies stores small objects in STANDARD_IA, which keeps copies of them.
func putCopies(t *testing.T, n *netcluster.Node, from, count int) {
	t.Helper()
	b := harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
	for i := from; i < from+count; i++ {
		testkit.Must(t, b.PutInClass(t.Context(), fmt.Sprintf("ia-%d", i), storage.StandardIA, copyBody(i)))
	}
}

func copyBody(i int) []byte { return bytes.Repeat([]byte{byte(i), byte(i >> 8), 7}, 1500) }

// unreadable are the objects of putCopies that a node cannot read.
func unreadable(t *testing.T, n *netcluster.Node, count int) (lost []string) {
	s := linear.Gateway{Objects: n.Process().(cores.Node).Core.Objects, Bucket: cores.Bucket}
	for i := range count {
		key := fmt.Sprintf("ia-%d", i)
		if got, err := s.Get(t.Context(), key); err != nil || !bytes.Equal(got, copyBody(i)) {
			lost = append(lost, fmt.Sprintf("%s: %v", key, err))
		}
	}
	return lost
}

// driveDirOf is the folder of a node's only drive.
func driveDirOf(n *netcluster.Node) string {
	return path.Join(n.Dir, n.Process().(cores.Node).Core.Controller.DriveStatus()[0].Drive.Path)
}

// swap puts what lies at another path in the place of a folder, which is kept as kept.
func swap(t *testing.T, n *netcluster.Node, dir, kept, other string) {
	t.Helper()
	fs := n.FS()
	if err := fs.Rename(dir, path.Join(n.Dir, kept)); err != nil {
		t.Fatal(err)
	}
	if other == "" {
		if err := fs.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	} else if err := fs.Rename(path.Join(n.Dir, other), dir); err != nil {
		t.Fatal(err)
	}
}

// awaitWarning waits until the warnings of status contain all the texts.
func awaitWarning(t *testing.T, c *core.Core, texts ...string) {
	t.Helper()
	wait.NoError(t, 20*time.Minute, func() error {
		said := strings.Join(c.Status(t.Context()).Warnings, "\n")
		for _, text := range texts {
			if !strings.Contains(said, text) {
				return fmt.Errorf("status does not say %q:\n%s", text, said)
			}
		}
		return nil
	})
}

// TestDisksNotMounted: the disks of two nodes of different zones are missing at a start, and empty folders are in their
// places. (New drives were made there, the old ones never let in again, and what had its copies on those two was lost
// though both disks were whole.)
func TestDisksNotMounted(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true})
		defer end(t, c)
		const before, all = 400, 410 // one in twelve has both copies on the two disks
		keepTwoCopies(t, c.Nodes[0])
		putCopies(t, c.Nodes[0], 0, before)
		gone := []*netcluster.Node{c.Nodes[3], c.Nodes[5]}
		dirs := map[*netcluster.Node]string{}
		start := func(apart time.Duration) {
			t.Helper()
			for _, n := range gone {
				if err := n.Start(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(apart)
			}
			time.Sleep(10 * time.Second)
		}
		for _, n := range gone {
			dirs[n] = driveDirOf(n)
			n.Kill()
		}
		for _, n := range gone {
			swap(t, n, dirs[n], "disk", "")
		}
		start(2500 * time.Millisecond) // the first is there before the other one is recorded as down
		ctl := c.Nodes[0].Process().(cores.Node).Core.Controller
		for _, n := range gone {
			awaitWarning(t, coreAt(c.Nodes[0]), "cairn drive replace "+string(n.Name)+":"+dirs[n])
			if _, err := ctl.ReplaceDrive(t.Context(), n.Name, dirs[n], false); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "last copies") {
				t.Errorf("%s: the last copies would have been given up: %v", n.Name, err)
			}
		}
		putCopies(t, c.Nodes[0], before, all-before)
		stop := func() {
			t.Helper()
			for _, n := range gone {
				if err := n.Stop(); err != nil {
					t.Fatal(err)
				}
			}
		}
		stop()
		for _, n := range gone {
			swap(t, n, dirs[n], "bare", "disk")
		}
		start(0)
		awaitReady(t, c.Nodes...)
		for _, n := range []*netcluster.Node{c.Nodes[0], gone[1]} {
			if lost := unreadable(t, n, all); len(lost) > 0 {
				t.Fatalf("the disks are back, and %s cannot read %d objects: %v", n.Name, len(lost), lost[0])
			}
		}

		// Somebody gives both up by mistake: with the disks back all is there again.
		stop()
		for _, n := range gone {
			swap(t, n, dirs[n], "disk", "bare")
		}
		start(0)
		for _, n := range gone {
			if told, err := ctl.ReplaceDrive(t.Context(), n.Name, dirs[n], true); err != nil || !strings.Contains(told, dirs[n]) {
				t.Fatal(told, err)
			}
		}
		time.Sleep(10 * time.Second)
		if len(unreadable(t, c.Nodes[0], all)) == 0 {
			t.Error("nothing had both copies there: this proves nothing")
		}
		stop()
		for _, n := range gone {
			swap(t, n, dirs[n], "new", "disk")
		}
		start(0)
		wait.NoError(t, 10*time.Minute, func() error {
			for _, pg := range ctl.Topology().PGs {
				for i, since := range pg.DirtySince {
					if since != 0 {
						return fmt.Errorf("place %d is not filled: %+v", i, pg)
					}
				}
			}
			return nil
		})
		if lost := unreadable(t, gone[0], all); len(lost) > 0 {
			t.Errorf("%d objects cannot be read: %v", len(lost), lost[0])
		}
	})
}

// TestDisksNotMountedAfterAPowerCut: all nodes lose their power, and there is no leader until long after the first of
// the two has started. (The other one still counted as there then.)
func TestDisksNotMountedAfterAPowerCut(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true})
		defer end(t, c)
		keepTwoCopies(t, c.Nodes[0])
		putCopies(t, c.Nodes[0], 0, 100)
		first, last := c.Nodes[3], c.Nodes[5]
		dirs := map[*netcluster.Node]string{first: driveDirOf(first), last: driveDirOf(last)}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for n, dir := range dirs {
			swap(t, n, dir, "disk", "")
		}
		start := func(n *netcluster.Node) {
			t.Helper()
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		start(first)
		time.Sleep(20 * time.Second)
		for _, n := range []int{0, 1, 2, 4} {
			start(c.Nodes[n])
		}
		time.Sleep(20 * time.Second) // the node must not create a new drive
		awaitWarning(t, coreAt(c.Nodes[0]), "cairn drive replace "+string(first.Name)+":"+dirs[first])
		start(last)
	})
}

// TestALostNodeIsReplaced: a node is lost for good, another one joins in its zone, and the lost one is asked to leave.
// (What it was being filled with never moved, so it kept all its places, and every group stayed degraded.)
func TestALostNodeIsReplaced(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 3, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose})
		defer end(t, c)
		var joins, lost *netcluster.Node
		for i, n := range c.Nodes {
			switch {
			case n.Name == "c3":
				joins = n
			case i%3 < 2:
				if err := n.Start(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if n.Name == "c2" {
				lost = n
			}
		}
		first := c.Nodes[0].Process().(cores.Node).Core
		harness.MustMakeBucket(t, first, cores.Bucket)
		time.Sleep(settle)
		awaitSpread(t, running(c)...)
		putCopies(t, c.Nodes[0], 0, 40)
		lost.Kill()
		time.Sleep(settle)
		if err := joins.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settle)
		awaitReady(t, running(c)...)
		if _, err := first.Leave(t.Context(), status.RemovalTarget{Node: string(lost.Name)}, true, false); err != nil {
			t.Fatal(err)
		}
		wait.NoError(t, 10*time.Minute, func() error {
			tp := first.Controller.Topology()
			for _, pg := range tp.PGs {
				for i, id := range pg.Drives {
					if pg.DirtySince[i] != 0 && hasHome(tp, &pg, lost) {
						return fmt.Errorf("place %d, on node %s: %+v", i, tp.Drives[id].Node, pg)
					}
				}
			}
			if n := tp.Nodes[lost.Name]; n.State != topology.NodeRemoved {
				return fmt.Errorf("%+v: %v", n, first.Status(t.Context()).Warnings)
			}
			return nil
		})
		if bad := unreadable(t, joins, 40); len(bad) > 0 {
			t.Error(bad)
		}
	})
}

// TestLastCopiesAreGivenUpOnWord: two nodes of different zones are lost for good, and with them what had its copies on
// those two. The nodes that take their places get all the rest; the lost ones stay listed until an operator says that
// they never return.
func TestLastCopiesAreGivenUpOnWord(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 3, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose})
		defer end(t, c)
		start := func(nodes ...int) {
			t.Helper()
			for _, i := range nodes {
				if err := c.Nodes[i].Start(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(settle)
		}
		start(0, 1, 3, 4, 6, 7)
		awaitSpread(t, running(c)...)
		harness.MustMakeBucket(t, coreAt(c.Nodes[0]), cores.Bucket)
		keepTwoCopies(t, c.Nodes[0])
		putCopies(t, c.Nodes[0], 0, 300) // empty groups would need no word
		lost, first := []*netcluster.Node{c.Nodes[4], c.Nodes[7]}, c.Nodes[0].Process().(cores.Node).Core
		for _, n := range lost {
			n.Kill()
		}
		start(5, 8)
		awaitReady(t, running(c)...)
		for _, n := range lost {
			if err := first.GiveUp(t.Context(), status.RemovalTarget{Node: string(n.Name)}); !errs.Is(err, errs.Conflict) {
				t.Errorf("a node that was not asked to leave was given up: %v", err)
			}
			if _, err := first.Leave(t.Context(), status.RemovalTarget{Node: string(n.Name)}, true, false); err != nil {
				t.Fatal(err)
			}
		}
		awaitWarning(t, first, "cairn cluster leave "+string(lost[0].Name)+" --lost", "cairn cluster leave "+string(lost[1].Name)+" --lost")
		for _, n := range lost {
			wait.NoError(t, 20*time.Minute, func() error {
				err := first.GiveUp(t.Context(), status.RemovalTarget{Node: string(n.Name)})
				if errs.Is(err, errs.Unavailable) && strings.Contains(err.Error(), "repeat the command") {
					return err
				} else if err != nil {
					t.Fatal(err)
				}
				return nil
			})
		}
		wait.NoError(t, 20*time.Minute, func() error { // they are gone, and the rest is whole
			s := first.Status(t.Context())
			for _, n := range lost {
				if n := first.Controller.Topology().Nodes[n.Name]; n.State != topology.NodeRemoved || s.Redundancy.DirtySlots > 0 {
					return fmt.Errorf("%+v, %d positions are not filled: %v", n, s.Redundancy.DirtySlots, s.Warnings)
				}
			}
			return nil
		})
	})
}
