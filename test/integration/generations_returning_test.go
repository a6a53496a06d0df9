//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/plan"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// onMachines runs a test on machines with one drive each.
func onMachines(t *testing.T, machines int, test func(t *testing.T, c *netcluster.Cluster)) {
	onMachinesWith(t, slices.Repeat([]int{1}, machines), func(t *testing.T, c *netcluster.Cluster) {
		awaitCopies(t, c)
		test(t, c)
	})
}

// onMachinesWith takes the drives of each machine, and does not wait for their replicas.
func onMachinesWith(t *testing.T, drives []int, test func(t *testing.T, c *netcluster.Cluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, drives...))
		defer end(t, c)
		test(t, c)
	})
}

// awaitCopies waits until every node has a working replica of each group, and no other replica.
func awaitCopies(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	wait.NoError(t, 3*time.Minute, func() error {
		time.Sleep(2 * time.Second)
		for _, n := range c.Nodes {
			s := coreAt(n).Status(t.Context())
			if !s.Ready || len(s.Groups) != len(coreAt(n).Groups.Status()) || slices.ContainsFunc(s.Groups, func(g status.Group) bool {
				return len(g.Replicas) != len(c.Nodes) || slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.State != "leader" && r.State != "follower" })
			}) {
				return fmt.Errorf("%s has %+v and reports %+v, want a copy of each group on each node", n.Name, coreAt(n).Groups.Status(), s.Groups)
			}
		}
		return nil
	})
}

// wantOneHistory lets all nodes rejoin, and checks that all nodes have the writes, and see those of each other.
func wantOneHistory(t *testing.T, c *netcluster.Cluster, w written) {
	t.Helper()
	rejoinWaiting(t, c.Nodes[0])
	for _, n := range c.Nodes {
		w.add(t, n)
	}
	awaitCopies(t, c)
	for _, n := range c.Nodes {
		w.check(t, n)
	}
}

func splitAt(t *testing.T, n *netcluster.Node, g topology.GroupID, key storage.Key) (child topology.GroupID) {
	t.Helper()
	wait.NoError(t, time.Minute, func() (err error) {
		child, err = coreAt(n).Splits.Split(t.Context(), g, topology.Pos{Bucket: 1, Key: key})
		return err
	})
	return child
}

func TestRangeThatARecoveredSnapshotNeverKnewIsReplaced(t *testing.T) {
	tier.Integration(t)
	for name, again := range map[string]bool{"whole": false, "split again": true} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 2, func(t *testing.T, c *netcluster.Cluster) {
				a, b := c.Nodes[0], c.Nodes[1]
				var w written
				w.add(t, a)
				putBack := snapshotOf(t, b, func(string) bool { return true })
				awaitSecondary(t, b)
				splitAt(t, a, splitAt(t, a, topology.FirstRange, "m"), "zz")
				testkit.Must(t, errors.Join(b.Stop(), b.Start(t.Context())))
				awaitSecondary(t, b)
				a.Kill()
				putBack()
				testkit.Must(t, b.Start(t.Context()))
				recoverAt(t, b)
				if w.add(t, b); again {
					splitAt(t, b, topology.FirstRange, "m")
				}
				testkit.Must(t, a.Start(t.Context()))
				wantOneHistory(t, c, w)
				awaitSecondary(t, a) // until then, it can lack the shards that were written without it
				b.Kill()
				recoverAt(t, a)
				w.check(t, a)
			})
		})
	}
}

// replaceReplicas gives nodes new replicas of all groups, one node after the other.
func replaceReplicas(t *testing.T, c *netcluster.Cluster, nodes ...*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		for id := range coreAt(n).Groups.Ends() {
			coreAt(n).Groups.Distrust(id, errors.New("stopped by the test"))
		}
		time.Sleep(time.Minute)
		awaitCopies(t, c)
	}
}

// The lost nodes have a majority of their own, and later terms than the recovery.
func TestReplicasThatARecoveryCouldNotNameYield(t *testing.T) {
	tier.Integration(t)
	for name, cutOff := range map[string]bool{"restarted": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
				lost, survivor := c.Nodes[:2], c.Nodes[2]
				var w written
				w.add(t, survivor)
				putBack := snapshotOf(t, survivor, func(string) bool { return true })
				awaitCopies(t, c)
				replaceReplicas(t, c, lost...)
				for range 3 {
					testkit.Must(t, errors.Join(lost[0].Stop(), lost[1].Stop(), lost[0].Start(t.Context()), lost[1].Start(t.Context())))
					awaitCopies(t, c)
				}
				if cutOff {
					c.CutNode(survivor, false)
				} else {
					lost[0].Kill()
					lost[1].Kill()
				}
				putBack()
				testkit.Must(t, survivor.Start(t.Context()))
				recoverAt(t, survivor)
				if w.add(t, survivor); cutOff {
					c.Heal()
					time.Sleep(10 * time.Second)
				} else {
					testkit.Must(t, errors.Join(lost[0].Start(t.Context()), lost[1].Start(t.Context())))
				}
				wantOneHistory(t, c, w)
			})
		})
	}
}

// votersOf returns the nodes that vote in a group, as the first node has recorded them.
func votersOf(c *netcluster.Cluster, g topology.GroupID) []*netcluster.Node {
	top := coreAt(c.Nodes[0]).Controller.Topology()
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *netcluster.Node) bool {
		return !slices.ContainsFunc(top.Groups[g].Replicas,
			func(r topology.Replica) bool { return r.Voter && top.Drives[r.Drive].Node == n.Name })
	})
}

func nodesExcept(all []*netcluster.Node, except ...*netcluster.Node) []*netcluster.Node {
	return slices.DeleteFunc(slices.Clone(all), func(n *netcluster.Node) bool { return slices.Contains(except, n) })
}

func stopSystemReplica(n *netcluster.Node) {
	for _, r := range coreAt(n).Controller.Topology().Groups[topology.SystemGroup].Replicas {
		coreAt(n).Groups.Distrust(r.ID, errors.New("stopped by the test"))
	}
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
		coreAt(n).Controller.MoveVoter(topology.FirstRange, s)
	}
	time.Sleep(30 * time.Second)
}

// separateVoters returns two of four nodes that are a majority of the first range, but not of the system group.
func separateVoters(t *testing.T, c *netcluster.Cluster) []*netcluster.Node {
	t.Helper()
	if voters := votersOf(c, topology.FirstRange); slices.Equal(voters, votersOf(c, topology.SystemGroup)) {
		moveVoter(c, voters[2], nodesExcept(c.Nodes, voters...)[0])
	}
	system, voters := votersOf(c, topology.SystemGroup), votersOf(c, topology.FirstRange)
	pair := nodesExcept(voters, system...)
	if len(pair) != 1 || len(system) != 3 {
		t.Fatalf("the system group has %d voters, and the range %d others, want 3 and 1", len(system), len(pair))
	}
	return append(pair, nodesExcept(voters, pair...)[0])
}

func startNodes(t *testing.T, nodes []*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.Must(t, n.Start(t.Context()))
	}
}

func stopNodes(t *testing.T, nodes []*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.Must(t, n.Stop())
	}
}

// withShortLogs runs a test on machines whose leaders send snapshots after few writes.
func withShortLogs(t *testing.T, count int, test func(t *testing.T, c *netcluster.Cluster)) {
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, slices.Repeat([]int{1}, count)...)
		o.Tune = func(tune *core.Tuning) {
			tune.Raft.SnapshotEntries, tune.Raft.TrailingLogs, tune.Raft.ProposalsMax = 32, 32, 32
		}
		c := startMachines(t, o)
		defer end(t, c)
		time.Sleep(time.Minute)
		test(t, c)
	})
}

// recoverOnSnapshots recovers the store on snapshots of some nodes. These are a majority of g, which therefore gets no
// bans against the lost nodes with their later terms. It returns writes from before the snapshots and after the
// recovery.
func recoverOnSnapshots(t *testing.T, c *netcluster.Cluster, kept []*netcluster.Node, g topology.GroupID) (w written) {
	t.Helper()
	voters := votersOf(c, g)
	w.add(t, c.Nodes[0])
	time.Sleep(followerLag)
	stopNodes(t, kept) // all snapshots are of the same moment
	var images []vfs.FS
	for _, n := range kept {
		images = append(images, n.FS().KillClone())
	}
	startNodes(t, kept)
	time.Sleep(10 * time.Second)
	for range 4 {
		stopNodes(t, voters)
		startNodes(t, voters)
		time.Sleep(10 * time.Second)
	}
	for range 200 {
		wait.NoError(t, time.Minute, func() error { return putInline(t, c.Nodes[0]) })
	}
	time.Sleep(5 * time.Second)
	for _, n := range nodesExcept(c.Nodes, kept...) {
		n.Kill()
	}
	stopNodes(t, kept)
	for i, n := range kept {
		testkit.Must(t, n.FS().RemoveTree(n.Dir))
		_, err := vfs.Clone(images[i], n.FS(), n.Dir, n.Dir, vfs.CloneSync)
		testkit.Must(t, err)
	}
	startNodes(t, kept)
	recoverAt(t, kept[1])
	w.add(t, kept[1])
	return w
}

func TestGroupWithAMajorityOfSnapshotsOutlastsTheLostNodes(t *testing.T) {
	tier.Integration(t)
	for name, g := range map[string]topology.GroupID{"range": topology.FirstRange, "system group": topology.SystemGroup} {
		t.Run(name, func(t *testing.T) {
			withShortLogs(t, 4, func(t *testing.T, c *netcluster.Cluster) {
				kept := separateVoters(t, c)
				if g == topology.SystemGroup {
					kept = nodesExcept(c.Nodes, kept...)
				}
				w := recoverOnSnapshots(t, c, kept, g)
				w.check(t, kept[1])
				startNodes(t, nodesExcept(c.Nodes, kept...))
				rejoinWaiting(t, kept[1])
				time.Sleep(time.Minute)
				for _, n := range c.Nodes {
					w.check(t, n)
				}
			})
		})
	}
}

func TestLostNodesWaitForASurvivorThatRestarts(t *testing.T) {
	tier.Integration(t)
	withShortLogs(t, 6, func(t *testing.T, c *netcluster.Cluster) {
		spare := nodesExcept(c.Nodes, votersOf(c, topology.SystemGroup)...)[0]
		if voters := votersOf(c, topology.FirstRange); !slices.Contains(voters, spare) {
			moveVoter(c, voters[4], spare)
		}
		kept := append(nodesExcept(votersOf(c, topology.FirstRange), spare)[:2], spare)
		w := recoverOnSnapshots(t, c, kept, topology.FirstRange)
		time.Sleep(10 * time.Second)
		stopNodes(t, kept[2:])
		time.Sleep(5 * time.Second)
		startNodes(t, nodesExcept(c.Nodes, kept...))
		time.Sleep(40 * time.Second)
		plan, err := coreAt(kept[0]).Recovery.Plan(t.Context(), "")
		if err != nil || len(plan.GivenUp) != 3 || !slices.Equal(plan.Lost, []string{string(spare.Name)}) {
			t.Fatalf("the plan is %+v (%v), want three nodes of another generation, and %s as lost", plan, err, spare.Name)
		}
		if err := coreAt(kept[0]).Recovery.Rejoin(t.Context(), topology.NodeID(plan.GivenUp[0]), ""); err == nil {
			t.Error("a lost node has rejoined, want it to keep its metadata while a range is unavailable")
		}
		startNodes(t, kept[2:])
		rejoinWaiting(t, kept[0])
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			w.check(t, n)
		}
	})
}

// The snapshot is older than an earlier recovery, so the second one begins the same era again.
func TestLostNodesOfAnEarlierRecoveryAreASecondHistory(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		putBack := snapshotOf(t, survivor, func(string) bool { return true })
		awaitCopies(t, c)
		stopNodes(t, lost)
		recoverAt(t, survivor)
		startNodes(t, lost)
		awaitCopies(t, c)
		time.Sleep(time.Minute)
		stopNodes(t, lost)
		putBack()
		testkit.Must(t, survivor.Start(t.Context()))
		recoverAt(t, survivor)
		var w written
		w.add(t, survivor)
		startNodes(t, lost)
		for _, n := range lost {
			wantChoice(t, n, survivor)
		}
		rejoinWaiting(t, survivor)
		wantOneHistory(t, c, w)
		w.check(t, survivor)
	})
}

// Neither history bans the replicas of the other.
func TestFollowersOfARestoredStoreOutlastAnAbandonedRecovery(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1, 1, 1))
		defer end(t, c)
		a := c.Nodes[0]
		time.Sleep(time.Minute)
		var w written
		w.add(t, a)
		from := backedUp(t, a)
		voters := votersOf(c, topology.FirstRange)
		x := voters[len(voters)-1]
		for id := range coreAt(x).Groups.Ends() {
			coreAt(x).Groups.Distrust(id, errors.New("stopped by the test"))
		}
		time.Sleep(2 * time.Minute)
		if added := nodesExcept(votersOf(c, topology.FirstRange), voters...); len(added) > 0 {
			x = added[0]
		}
		stopSystemReplica(x)
		time.Sleep(2 * time.Minute)
		if !slices.Contains(votersOf(c, topology.FirstRange), x) {
			t.Fatalf("%s has %+v, want a new voter of the range", x.Name, coreAt(x).Groups.Status())
		}
		rest := nodesExcept(c.Nodes, x)
		for _, n := range rest {
			n.Kill()
		}
		recoverAt(t, x)
		x.Kill()
		for _, n := range rest[1:] {
			loseMetadata(t, n, n.Dir+"/disk0")
		}
		testkit.Must(t, errors.Join(rest[1].Start(t.Context()), rest[2].Start(t.Context())))
		time.Sleep(10 * time.Second)
		testkit.Must(t, restoreMachine(t, c, a, from, backup.RestoreOptions{Replace: true, Lost: []string{string(x.Name)}}))
		testkit.Must(t, a.Start(t.Context()))
		time.Sleep(2 * time.Minute)
		w.add(t, a)
		testkit.Must(t, x.Start(t.Context()))
		time.Sleep(2 * time.Minute)
		if err := putInline(t, a); err != nil {
			t.Fatalf("the restored store returns %v, want it to keep serving", err)
		}
		w.check(t, a)
	})
}

// The survivor's copy of the system group has missed both a new node and a split, but its ranges have not.
func TestRangeThatWasBornOnADriveThatTheRecoveryNeverKnewServes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, 1, 1, 1, 1)
		o.Tune = func(tune *core.Tuning) { tune.Controller.HangAfter = time.Hour } // keeps the stopped replica
		c := newMachines(t, o)
		defer end(t, c)
		all := c.Nodes
		a, survivor, late := all[0], all[2], all[3]
		c.Nodes = all[:3]
		testkit.Must(t, cores.Start(t.Context(), c))
		awaitCopies(t, c)
		var w written
		w.add(t, a)
		time.Sleep(time.Minute)
		stopSystemReplica(survivor)
		c.Nodes = all
		testkit.Must(t, late.Start(t.Context()))
		wait.NoError(t, 5*time.Minute, func() error {
			moveVoter(c, all[1], late)
			if voters := votersOf(c, topology.FirstRange); !slices.Equal(voters, nodesExcept(all, all[1])) {
				return fmt.Errorf("%s has %+v, want the vote of %s", late.Name, coreAt(late).Groups.Status(), all[1].Name)
			}
			return nil
		})
		var child topology.GroupID
		atLeader(t, c, func(n *core.Core) (err error) {
			child, err = n.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
			return err
		})
		time.Sleep(time.Second)
		for _, n := range all {
			n.Kill()
		}
		testkit.Must(t, survivor.Start(t.Context()))
		recoverAt(t, survivor)
		time.Sleep(time.Minute)
		top := coreAt(survivor).Controller.Topology()
		if _, known := top.Nodes[late.Name]; known {
			t.Fatalf("the recovered store knows %s, want a copy from before it has joined", late.Name)
		}
		if _, recorded := top.Groups[child]; !recorded {
			t.Errorf("the recovered store has the groups %+v, want range %d among them", top.Groups, child)
		}
		written{w[0], w[2]}.check(t, survivor) // one of each range; the others need shards on the lost nodes
	})
}

func TestLostNodesKeepTheLastCopiesOfARange(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(time.Minute)
		lost := votersOf(c, topology.FirstRange)
		survivor := nodesExcept(c.Nodes, lost...)[0]
		var w written
		w.add(t, survivor)
		lost[0].Kill()
		w.add(t, survivor) // the first node that returns lacks these
		for _, n := range lost[1:] {
			n.Kill()
		}
		time.Sleep(5 * time.Second)
		plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
		testkit.Must(t, err)
		if _, err := coreAt(survivor).Recovery.Recover(t.Context(), plan.From, plan.Lost); err == nil ||
			len(coreAt(survivor).Groups.Out(topology.SystemGroup)) == 0 {
			t.Fatalf("the recovery returns %v, want it to continue the system group, but not the range", err)
		}
		for _, n := range lost {
			testkit.Must(t, n.Start(t.Context()))
			time.Sleep(30 * time.Second)
		}
		for _, n := range c.Nodes {
			w.check(t, n)
		}
	})
}

func TestDriveThatIsMountedAfterItsNodeHasRejoinedYields(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 2, func(t *testing.T, c *netcluster.Cluster) {
		a, b := c.Nodes[0], c.Nodes[1]
		var w written
		w.add(t, a)
		putBack := snapshotOf(t, b, func(string) bool { return true })
		awaitSecondary(t, b)
		splitAt(t, a, topology.FirstRange, "m")
		testkit.Must(t, errors.Join(b.Stop(), b.Start(t.Context())))
		awaitSecondary(t, b)
		a.Kill()
		putBack()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		w.add(t, b)
		testkit.Must(t, errors.Join(a.FS().Rename(a.Dir+"/disk0", "/away"), a.Start(t.Context())))
		time.Sleep(30 * time.Second)
		testkit.Must(t, errors.Join(a.FS().RemoveTree(a.Dir+"/disk0"), a.FS().Rename("/away", a.Dir+"/disk0")))
		wantOneHistory(t, c, w)
	})
}

func TestNodeThatHasRejoinedKeepsItsNewReplicas(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		lost[0].Kill()
		lost[1].Kill()
		recoverAt(t, survivor)
		testkit.Must(t, errors.Join(lost[0].Start(t.Context()), lost[1].Start(t.Context())))
		awaitCopies(t, c)
		before := slices.Sorted(maps.Keys(coreAt(lost[0]).Groups.Ends()))
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			testkit.Must(t, n.Start(t.Context()))
		}
		time.Sleep(time.Minute)
		if after := slices.Sorted(maps.Keys(coreAt(lost[0]).Groups.Ends())); !slices.Equal(before, after) {
			t.Errorf("after a restart, the node has the replicas %v, want %v", after, before)
		}
	})
}

func TestNodeThatJoinedAfterTheSnapshotStopsWithItsMetadata(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := newMachines(t, machines(t, false, 1, 1, 1, 1))
		defer end(t, c)
		all := c.Nodes
		survivor, late := all[0], all[3]
		c.Nodes = all[:3]
		testkit.Must(t, cores.Start(t.Context(), c))
		awaitCopies(t, c)
		putBack := snapshotOf(t, survivor, func(string) bool { return true })
		awaitCopies(t, c)
		c.Nodes = all
		testkit.Must(t, late.Start(t.Context()))
		time.Sleep(time.Minute)
		stopNodes(t, all[1:])
		putBack()
		testkit.Must(t, survivor.Start(t.Context()))
		recoverAt(t, survivor)
		awaitReady(t, survivor)
		testkit.Must(t, late.Start(t.Context()))
		time.Sleep(30 * time.Second)
		if all := coreAt(survivor).Status(t.Context()).Conditions; !slices.ContainsFunc(all, func(c status.Condition) bool { return c.Subject == string(late.Name) }) {
			t.Errorf("status has the conditions %+v, want one about %s", all, late.Name)
		}
		if err := coreAt(late).Recovery.Rejoin(t.Context(), late.Name, ""); err == nil || !strings.Contains(err.Error(), "does not know node") {
			t.Errorf("its rejoin returns %v, want a refusal", err)
		}
		if len(coreAt(late).Groups.Ends()) == 0 {
			t.Errorf("the unknown node has %+v, want its replicas to run", coreAt(late).Groups.Status())
		}
	})
}

// driveOf returns the drive of a node that has a replica of a group.
func driveOf(n *netcluster.Node, g topology.GroupID) topology.Drive {
	top := coreAt(n).Controller.Topology()
	for _, r := range top.Groups[g].Replicas {
		if d := top.Drives[r.Drive]; d.Node == n.Name {
			return d
		}
	}
	return topology.Drive{}
}

func TestNodeThatHasRejoinedCountsWithoutItsSystemReplica(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 2, 1, 1))
		defer end(t, c)
		time.Sleep(time.Minute)
		a, b, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		stopNodes(t, c.Nodes[:2])
		recoverAt(t, survivor)
		startNodes(t, c.Nodes[:2])
		time.Sleep(3 * time.Minute)
		new(written).add(t, a) // creates the key of the bucket while the survivor runs
		system := driveOf(a, topology.SystemGroup)
		wait.Until(t, 5*time.Minute, "the range is on the other drive", func() bool {
			for id, d := range coreAt(a).Controller.Topology().Drives {
				for _, n := range c.Nodes {
					if d.Node == a.Name && id != system.ID {
						coreAt(n).Controller.MoveVoter(topology.FirstRange, plan.Swap{From: system.ID, To: id})
					}
				}
			}
			time.Sleep(30 * time.Second)
			return driveOf(a, topology.FirstRange).ID != system.ID
		})
		survivor.Kill()
		time.Sleep(10 * time.Second)
		var w written
		w.add(t, a)
		a.Kill()
		b.Kill()
		loseMetadata(t, a, a.Dir+"/"+system.Path)
		startNodes(t, []*netcluster.Node{a, survivor})
		recoverAt(t, survivor)
		time.Sleep(time.Minute)
		w[:1].check(t, survivor) // larger objects need shards on the lost node
	})
}

func TestRecoveryFinishesWithoutItsCaller(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		a.Kill()
		time.Sleep(5 * time.Second)
		survivor, lost := coreAt(b), []string{string(a.Name)}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := survivor.Recovery.Recover(ctx, "", lost); err == nil || len(survivor.Groups.Out(topology.SystemGroup)) > 0 {
			t.Fatalf("a canceled call returns %v and bans %v, want an error and no change", err, survivor.Groups.Out(topology.SystemGroup))
		}
		ctx, cancel = context.WithCancel(t.Context())
		var operator sync.WaitGroup
		defer operator.Wait()
		operator.Go(func() {
			wait.Poll(time.Minute, time.Millisecond, func() bool { return len(survivor.Groups.Out(topology.SystemGroup)) > 0 })
			cancel()
			if plan, err := survivor.Recovery.Recover(t.Context(), "", lost); err != nil || len(plan.Groups) > 0 {
				t.Errorf("an immediate repetition returns %+v and %v, want it to wait until nothing is left to do", plan, err)
			}
		})
		if _, err := survivor.Recovery.Recover(ctx, "", lost); err != nil || ctx.Err() == nil ||
			survivor.Controller.CheckGeneration(a.Name) == nil {
			t.Errorf("the recovery returns %v, want it to outlast its caller (%v), and to keep %s out", err, ctx.Err(), a.Name)
		}
	})
}

func TestRecoveryRightAfterTheLossDoesNotBlockTheNextOne(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		survivor := c.Nodes[slices.IndexFunc(c.Nodes, func(n *netcluster.Node) bool { return coreAt(n).Controller.LeadsSystem() })]
		var lost []string
		for _, n := range nodesExcept(c.Nodes, survivor) {
			n.Kill()
			lost = append(lost, string(n.Name))
		}
		time.Sleep(300 * time.Millisecond) // the survivor still leads, so the plan is empty
		began := time.Now()
		if _, err := coreAt(survivor).Recovery.Recover(t.Context(), "", lost); time.Since(began) > 30*time.Second {
			t.Errorf("the first call returns %v after %v, want a result within 30s", err, time.Since(began))
		}
		_, err := coreAt(survivor).Recovery.Recover(t.Context(), "", lost)
		testkit.Must(t, err)
		awaitReady(t, survivor)
	})
}
