package cores

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// votersOf returns the nodes that vote in a group, as the first node has recorded them.
func votersOf(c *netcluster.Cluster, g cluster.GroupID) []*netcluster.Node {
	top := coreAt(c.Nodes[0]).Controller.Topology()
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *netcluster.Node) bool {
		return !slices.ContainsFunc(top.Groups[g].Replicas, func(r cluster.Replica) bool { return r.Voter && top.Drives[r.Drive].Node == n.Name })
	})
}

func nodesExcept(all []*netcluster.Node, except ...*netcluster.Node) []*netcluster.Node {
	return slices.DeleteFunc(slices.Clone(all), func(n *netcluster.Node) bool { return slices.Contains(except, n) })
}

// moveVoter moves a voter of the first range between nodes with one drive each.
func moveVoter(c *netcluster.Cluster, from, to *netcluster.Node) {
	var s plan.Swap
	for id, d := range coreAt(c.Nodes[0]).Controller.Topology().Drives {
		switch d.Node {
		case from.Name:
			s.From = id
		case to.Name:
			s.To = id
		}
	}
	for _, n := range c.Nodes {
		coreAt(n).Controller.MoveVoter(cluster.FirstRange, s)
	}
	time.Sleep(30 * time.Second)
}

// separateVoters returns two of four nodes that are a majority of the first range, but not of the system group.
func separateVoters(t *testing.T, c *netcluster.Cluster) []*netcluster.Node {
	t.Helper()
	if voters := votersOf(c, cluster.FirstRange); slices.Equal(voters, votersOf(c, cluster.SystemGroup)) {
		moveVoter(c, voters[2], nodesExcept(c.Nodes, voters...)[0])
	}
	system, voters := votersOf(c, cluster.SystemGroup), votersOf(c, cluster.FirstRange)
	pair := nodesExcept(voters, system...)
	if len(pair) != 1 || len(system) != 3 {
		t.Fatalf("the system group has %d voters, and the range %d others, want 3 and 1", len(system), len(pair))
	}
	return append(pair, nodesExcept(voters, pair...)[0])
}

// Only the system group is recovered, so the range has no bans against the lost node with its later term.
func TestRangeWithAMajorityOfSnapshotsIsNeverOverwrittenSilently(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, 1, 1, 1, 1)
		o.Tune = func(tune *core.Tuning) {
			tune.Raft.SnapshotEntries, tune.Raft.TrailingLogs, tune.Raft.ProposalsMax = 32, 32, 32
		}
		c := startMachines(t, o)
		defer end(t, c)
		start := func(nodes []*netcluster.Node) {
			for _, n := range nodes {
				testkit.Must(t, n.Start(t.Context()))
			}
		}
		stop := func(nodes []*netcluster.Node) {
			for _, n := range nodes {
				testkit.Must(t, n.Stop())
			}
		}
		time.Sleep(time.Minute)
		kept := separateVoters(t, c)
		lost, voters := nodesExcept(c.Nodes, kept...), votersOf(c, cluster.FirstRange)
		var w written
		w.add(t, c.Nodes[0])
		stop(kept) // both snapshots are of the same moment
		images := []vfs.FS{kept[0].FS().KillClone(), kept[1].FS().KillClone()}
		start(kept)
		time.Sleep(10 * time.Second)
		for range 4 {
			stop(voters)
			start(voters)
			time.Sleep(10 * time.Second)
		}
		for range 200 {
			wait.NoError(t, time.Minute, func() error { return putInline(t, c.Nodes[0]) })
		}
		time.Sleep(5 * time.Second)
		lost[0].Kill()
		lost[1].Kill()
		stop(kept)
		for i, n := range kept {
			testkit.Must(t, n.FS().RemoveTree(n.Dir))
			_, err := vfs.Clone(images[i], n.FS(), n.Dir, n.Dir, vfs.CloneSync)
			testkit.Must(t, err)
		}
		start(kept)
		recoverAt(t, kept[1])
		w.add(t, kept[1])
		w.check(t, kept[1])
		start(lost)
		time.Sleep(time.Minute)
		rejected := slices.ContainsFunc(kept, func(n *netcluster.Node) bool {
			return slices.ContainsFunc(coreAt(n).Status(t.Context()).Drives, func(d status.Drive) bool { return d.OldImage })
		})
		for _, key := range w {
			got, err := kept[1].Process().Gateway().Get(t.Context(), key)
			if refuses := rejected && errs.Is(err, errs.Unavailable); !refuses && (err != nil || !bytes.Equal(got, bodyOf(key))) {
				t.Errorf("%s has %d bytes and %v (drives rejected: %t), want the object, or an outage with rejected drives", key, len(got), err, rejected)
			}
		}
	})
}
