//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// killedOldCluster returns three machines whose power has failed while their store had an old format.
func killedOldCluster(t *testing.T, format topology.Format) *netcluster.Cluster {
	old, o := &harness.OldStore{Format: format}, machines(t, false, 1, 1, 1)
	o.Tune = old.Tune
	c := startMachines(t, o)
	// An old release would have put the drives to use. This one waits for the conversion.
	first := coreAt(c.Nodes[0])
	wait.Until(t, time.Minute, "all drives are recorded", func() bool { return len(first.Controller.Topology().Drives) == 3 })
	pg := &metapb.SysPG{K: 1, M: 2, StorageClass: string(storage.Standard)}
	for _, d := range first.Controller.Topology().SortedDrives() {
		pg.Drives = append(pg.Drives, d.ID[:])
	}
	put := &metapb.SysCommand_PutPgs{PutPgs: &metapb.PutPGsOp{Pgs: []*metapb.SysPG{pg}}}
	_, err := first.Meta.Sys(t.Context(), &metapb.SysCommand{Op: put})
	testkit.Must(t, err)
	wait.Until(t, 3*time.Minute, "each node has a voter of each group", func() bool {
		return len(votersOf(c, topology.SystemGroup)) == 3 && len(votersOf(c, topology.FirstRange)) == 3
	})
	time.Sleep(10 * time.Second) // until all have stored that
	for _, n := range c.Nodes {
		n.Kill()
	}
	old.Upgrade()
	return c
}

func garbageSteps(n *netcluster.Node) int64 {
	return coreAt(n).Runner.Handle(coreAt(n).Garbage.Name()).Status().Steps
}

func wantConverted(t *testing.T, n *netcluster.Node) {
	t.Helper()
	awaitReady(t, n)
	time.Sleep(time.Minute)
	testkit.Must(t, coreAt(n).AdmitClient(t.Context()))
	if got, steps := coreAt(n).Controller.Topology().Format, garbageSteps(n); got != topology.FormatOldest || steps == 0 {
		t.Fatalf("%s has format %d and %d steps of a worker, want format %d and some", n.Name, got, steps, topology.FormatOldest)
	}
}

func TestOldClusterServesNothingUntilAMajorityHasConvertedIt(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		c := killedOldCluster(t, topology.Format3)
		defer end(t, c)
		first, second, late := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		testkit.Must(t, first.Start(t.Context()))
		time.Sleep(time.Minute)
		for _, err := range []error{coreAt(first).Ready(), coreAt(first).AdmitClient(t.Context())} {
			if err == nil || !strings.Contains(err.Error(), "upgrade all nodes together") {
				t.Errorf("the first node returns %v, want the advice to upgrade the others", err)
			}
		}
		if steps := garbageSteps(first); steps != 0 {
			t.Errorf("a worker has taken %d steps, want none before the conversion", steps)
		}
		testkit.Must(t, second.Start(t.Context()))
		wantConverted(t, first)
		var w written
		w.add(t, second)
		testkit.Must(t, late.Start(t.Context()))
		wantConverted(t, late)
		w.check(t, late)
	})
}

func TestOldClusterWithoutAMajorityIsRecoveredAndConverted(t *testing.T) {
	tier.Integration(t)
	for format := topology.Format1; format < topology.FormatOldest; format++ {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := killedOldCluster(t, format)
				defer end(t, c)
				lost, survivor := c.Nodes[:2], c.Nodes[2]
				testkit.Must(t, survivor.Start(t.Context()))
				recoverAt(t, survivor)
				wantConverted(t, survivor)
				var w written
				w.add(t, survivor)
				startNodes(t, lost)
				wantOneHistory(t, c, w)
			})
		})
	}
}
