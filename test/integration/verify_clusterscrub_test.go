//go:build integration

package integration

import (
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// beginWithTables starts three nodes whose logs have tables, and which scrub their metadata at the same time.
func beginWithTables(t *testing.T, scrubAfter time.Duration) *netcluster.Cluster {
	t.Helper()
	c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true, Tune: func(t *core.Tuning) {
		t.ScrubMetadataAfter = scrubAfter
	}})
	putCopies(t, c.Nodes[0], 0, 50)
	for _, n := range c.Nodes {
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			if err := n.Start(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	awaitSpread(t, c.Nodes...)
	return c
}

// damageLog changes one bit in the largest table of a node's log, where no request reads it.
func damageLog(t *testing.T, n *netcluster.Node) {
	t.Helper()
	dir := path.Join(driveDirOf(n), "raftlog")
	names, err := n.FS().List(dir)
	table, size := "", int64(0)
	for _, name := range names {
		if info, err := n.FS().Stat(path.Join(dir, name)); err == nil && strings.HasSuffix(name, ".sst") && info.Size() > size {
			table, size = path.Join(dir, name), info.Size()
		}
	}
	if err := errors.Join(err, n.FS().XorByte(table, size*3/10, 1)); err != nil {
		t.Fatal(err)
	}
}

// Two of three nodes find damage at the same time. Neither may count on the other's replicas.
func TestMetadataScrubKeepsTheMajority(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginWithTables(t, time.Minute)
		defer end(t, c)
		damageLog(t, c.Nodes[1])
		damageLog(t, c.Nodes[2])
		time.Sleep(3 * time.Minute)
		s := coreAt(c.Nodes[0]).Status(t.Context())
		if slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" }) {
			t.Fatalf("the groups are %+v, want a leader in each", s.Groups)
		}
		if len(s.Redundancy.Faults) != 2 || len(s.SetAside) > 0 {
			t.Errorf("status has the faults %v, and %v is set aside, want two damaged stores that continue", s.Redundancy.Faults, s.SetAside)
		}
		putCopies(t, c.Nodes[0], 50, 1)
	})
}

// 'cairn aside delete' finds damage on another node before that node's own scrub does.
func TestFreeAsideScrubsAllNodes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginWithTables(t, time.Hour)
		defer end(t, c)
		at := c.Nodes[0]
		free := func() error {
			old := path.Join(driveDirOf(at), aside.Name(aside.Outdated, time.Now()))
			if err := vfsx.MakeDir(at.FS(), old); err != nil {
				t.Fatal(err)
			}
			return coreAt(at).Aside.FreeDir(t.Context(), "", old)
		}
		wait.NoError(t, time.Minute, free)
		damageLog(t, c.Nodes[1])
		if err := free(); !errs.Is(err, errs.Conflict) {
			t.Errorf("freeing returns %v while a replica is damaged, want Conflict", err)
		}
		if faults := coreAt(at).Status(t.Context()).Redundancy.Faults; len(faults) != 1 {
			t.Errorf("status has the faults %v, want the damaged store", faults)
		}
	})
}

// A node replaces its damaged store when the other nodes have shown that theirs are intact. This runs in real time,
// because a discarded store leaves goroutines behind, and a bubble would wait for them.
func TestMetadataScrubHealsANode(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	c := beginWithTables(t, time.Second)
	defer end(t, c)
	n := c.Nodes[1]
	dir := driveDirOf(n)
	damageLog(t, n)
	if _, _, err := coreAt(n).Groups.ScrubAll(t.Context()); err != nil { // as if another node had asked
		t.Fatal(err)
	}
	wait.NoError(t, 2*time.Minute, func() error {
		entries, err := aside.List(n.FS(), dir)
		if len(entries) == 0 {
			return errors.Join(err, errors.New("the damaged store is not set aside"))
		}
		return coreAt(n).Aside.FreeDir(t.Context(), "", entries[0].Path)
	})
}

// Reading the files takes longer than an ordinary call between nodes may.
func TestVerifyFindsDamagedFileOfSlowNode(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginWithTables(t, time.Hour)
		defer end(t, c)
		damageLog(t, c.Nodes[1])
		c.Nodes[1].FS().SetHook(func(op memfs.Op, name string) error {
			if (op == memfs.OpRead || op == memfs.OpOpen) && (strings.Contains(name, "MANIFEST") || strings.HasSuffix(name, ".log")) {
				time.Sleep(4 * time.Second)
			}
			return nil
		})
		defer time.Sleep(5 * time.Second) // until the slow calls of other workers have ended
		defer c.Nodes[1].FS().SetHook(func(memfs.Op, string) error { return nil })
		seconds := 0
		r, err := coreAt(c.Nodes[0]).Verify(t.Context(), false, func(p status.Progress) {
			if p.Phase == "metadata files" {
				seconds++
			}
		})
		if err != nil || r.Found != 1 || r.Problems[0].Kind != verify.KindFile || r.Problems[0].Unchecked {
			t.Errorf("verify finds %v (%v), want the damaged file", r.Problems, err)
		}
		if seconds <= 30 {
			t.Errorf("got %d reports of progress, want one in each of more than 30 seconds", seconds)
		}
	})
}
