//go:build integration

package integration

import (
	"slices"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
)

// These tests look for the latest copies of a recovered cluster that fails too.

func writeAndKillAll(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	testkit.Must(t, putInline(t, running(c)[0]))
	time.Sleep(followerLag)
	for _, n := range running(c) {
		n.Kill()
	}
}

// wantRecoveryRecordedOn requires that 'cairn recover' shows on exactly these stopped nodes a recovery at or after since.
func wantRecoveryRecordedOn(t *testing.T, c *netcluster.Cluster, since time.Time, want ...*netcluster.Node) {
	t.Helper()
	for _, n := range c.Nodes {
		plan, err := core.RecoverStopped(t.Context(), machineConfig(t, c, n), core.Env{FS: n.FS()}, "", nil, true)
		testkit.Must(t, err)
		g := plan.Generations[0]
		if shows := g.Began != nil && !g.Began.Before(since) && g.Drives[0].Groups > 0; shows != slices.Contains(want, n) {
			t.Fatalf("%s has the generation %+v, want one since %v only on %v", n.Name, g, since, names(want))
		}
	}
}

func TestStoppedNodesTellTheSurvivorFromAFormerPrimary(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, primary, survivor *netcluster.Node) {
		primary.Kill()
		began := time.Now()
		recoverAt(t, survivor)
		writeAndKillAll(t, c)
		wantRecoveryRecordedOn(t, c, began, survivor)
		startOneByOne(t, survivor, primary)
		written{"inline"}.check(t, primary)
	})
}

func TestStoppedNodesShowTheRecoveryAfterAllNodesHaveRejoined(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		began := time.Now()
		recoverAt(t, survivor)
		startOneByOne(t, lost...)
		time.Sleep(3 * time.Minute)
		writeAndKillAll(t, c)
		wantRecoveryRecordedOn(t, c, began, c.Nodes...)
		recoverWithAll(t, lost[1])
		written{"inline"}.check(t, lost[1])
	})
}

func TestStoppedNodesTellTheLastRecoveryFromAnEarlierOne(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(2 * time.Minute)
		lost := votersOf(c, topology.SystemGroup)[:3]
		stopNodes(t, lost)
		outdated := running(c)
		recoverAt(t, outdated[0])
		startNodes(t, lost[:1])
		time.Sleep(5 * time.Minute)
		stopNodes(t, outdated)
		began := time.Now()
		recoverAt(t, lost[0])
		startNodes(t, lost[1:2])
		time.Sleep(5 * time.Minute)
		writeAndKillAll(t, c)
		wantRecoveryRecordedOn(t, c, began, lost[:2]...)
		recoverWithAll(t, lost[1], outdated[0], outdated[1], lost[2])
		written{"inline"}.check(t, lost[1])
	})
}

func TestStoppedNodesTellASecondRecoveryFromTheAbandonedOne(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(2 * time.Minute)
		lost := votersOf(c, topology.FirstRange)[:3]
		stopNodes(t, lost)
		abandoned := running(c)
		recoverAt(t, abandoned[0])
		time.Sleep(3 * time.Minute)
		stopNodes(t, abandoned)
		began := time.Now()
		recoverOnGivenUp(t, lost[0])
		startNodes(t, lost[1:])
		time.Sleep(3 * time.Minute)
		writeAndKillAll(t, c)
		for _, n := range abandoned {
			removeMetadata(t, n)
		}
		wantRecoveryRecordedOn(t, c, began, lost...)
		recoverWithAll(t, lost[1], abandoned[0], abandoned[1])
		written{"inline"}.check(t, lost[1])
	})
}
