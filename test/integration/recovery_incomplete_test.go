//go:build integration

package integration

import (
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// loseAfterSnapshot kills nodes, and puts the survivor back to before a start that they remember. between runs while
// all nodes are up.
func loseAfterSnapshot(t *testing.T, survivor *netcluster.Node, lost []*netcluster.Node, between func()) {
	t.Helper()
	putBack := snapshotOf(t, survivor, func(string) bool { return true })
	time.Sleep(30 * time.Second)
	between()
	testkit.Must(t, errors.Join(survivor.Stop(), survivor.Start(t.Context())))
	time.Sleep(30 * time.Second)
	for _, n := range lost {
		n.Kill()
	}
	putBack()
	testkit.Must(t, survivor.Start(t.Context()))
	time.Sleep(5 * time.Second)
}

func splitFirstRange(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	atLeader(t, c, func(n *core.Core) error {
		_, err := n.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
		return err
	})
}

// stopFirstRange stops the only replica of a recovered range.
func stopFirstRange(survivor *netcluster.Node) {
	leader, _ := coreAt(survivor).Groups.LeaderOf(topology.FirstRange)
	coreAt(survivor).Groups.Distrust(leader, errors.New("stopped by the test"))
	time.Sleep(10 * time.Second) // the last proof expires
}

// crashDuring restarts the survivor as it was at the moment when a recovery continued a group.
func crashDuring(t *testing.T, survivor *netcluster.Node, last topology.GroupID, recovery func()) {
	t.Helper()
	fs, groups := survivor.FS(), coreAt(survivor).Groups
	cure := fs.Inject(memfs.Fault{Ops: memfs.OpSync, Delay: 5 * time.Millisecond}) // lets the poll see each step
	var image vfs.FS
	var crash sync.WaitGroup
	crash.Go(func() {
		wait.Poll(time.Minute, time.Millisecond, func() bool { members, _ := groups.Members(last); return len(members) == 1 })
		image = fs.KillClone()
	})
	recovery()
	crash.Wait()
	cure()
	testkit.Must(t, errors.Join(survivor.Stop(), survivor.FS().RemoveTree(survivor.Dir)))
	_, err := vfs.Clone(image, survivor.FS(), survivor.Dir, survivor.Dir, vfs.CloneSync)
	testkit.Must(t, errors.Join(err, survivor.Start(t.Context())))
}

func TestInterruptedRecoveryKeepsLostNodesOut(t *testing.T) {
	tier.Integration(t)
	for name, last := range map[string]topology.GroupID{"system group": topology.SystemGroup, "range": topology.FirstRange} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
				lost, survivor := c.Nodes[:2], c.Nodes[2]
				var w written
				w.add(t, survivor)
				loseAfterSnapshot(t, survivor, lost, func() { replaceReplicas(t, c, lost...) })
				crashDuring(t, survivor, last, func() { recoverAt(t, survivor) })
				for _, n := range lost {
					if coreAt(survivor).Controller.CheckGeneration(n.Name) == nil {
						t.Errorf("%s is admitted, want it out from the first change on", n.Name)
					}
				}
				if last == topology.FirstRange {
					w.add(t, survivor)
					stopFirstRange(survivor) // it must not pass for a range that was never recovered
				}
				startNodes(t, lost)
				if time.Sleep(time.Minute); putInline(t, lost[0]) == nil {
					t.Error("a lost node has acknowledged a write, want it to stay out while the range is unavailable")
				}
				if plan, err := coreAt(lost[0]).Recovery.Plan(t.Context(), ""); err != nil || !plan.Second {
					t.Errorf("the plan of a lost node is %+v (%v), want it to say that the node is superseded", plan, err)
				}
				plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
				if err != nil || len(plan.GivenUp) != len(lost) {
					t.Errorf("the plan is %+v (%v), want it to name the superseded nodes", plan, err)
				}
				if last == topology.SystemGroup {
					recoverAt(t, survivor)
				} else {
					if _, err := coreAt(survivor).Recovery.Recover(t.Context(), plan.From, plan.Lost); err == nil ||
						!strings.Contains(err.Error(), "Restart its server") {
						t.Errorf("a repetition returns %v, want the advice to restart the stopped copy", err)
					}
					time.Sleep(time.Minute) // the lost nodes would take over the range now
					testkit.Must(t, errors.Join(survivor.Stop(), survivor.Start(t.Context())))
				}
				wantOneHistory(t, c, w)
			})
		})
	}
}

func TestLostNodesBringBackAnUnrecoveredRangeWithoutRejectingTheSurvivor(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(time.Minute)
		lost := votersOf(c, topology.FirstRange)
		survivor := nodesExcept(c.Nodes, lost...)[0]
		var w written
		w.add(t, survivor)
		loseAfterSnapshot(t, survivor, lost, func() { splitFirstRange(t, c) })
		plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
		testkit.Must(t, err)
		if _, err := coreAt(survivor).Recovery.Recover(t.Context(), plan.From, plan.Lost); err == nil ||
			!strings.Contains(err.Error(), "has a copy of group 2") {
			t.Fatalf("the recovery returns %v, want it to miss the range", err)
		}
		testkit.Must(t, errors.Join(survivor.Stop(), survivor.Start(t.Context())))
		startNodes(t, lost)
		time.Sleep(2 * time.Minute)
		w.add(t, survivor)
		for _, n := range c.Nodes {
			w.check(t, n)
		}
	})
}

func TestDrivesThatReturnAfterARestartOfTheirLostNodesYield(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		var w written
		w.add(t, survivor)
		loseAfterSnapshot(t, survivor, lost, func() { replaceReplicas(t, c, lost...) })
		recoverAt(t, survivor)
		w.add(t, survivor)
		for _, n := range lost {
			testkit.Must(t, errors.Join(n.FS().Rename(n.Dir+"/disk0", "/away"), n.Start(t.Context())))
		}
		time.Sleep(30 * time.Second)
		for _, n := range lost {
			testkit.Must(t, errors.Join(n.Stop(), n.Start(t.Context())))
			time.Sleep(30 * time.Second)
			testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir+"/disk0"), n.FS().Rename("/away", n.Dir+"/disk0")))
		}
		wantOneHistory(t, c, w)
	})
}

func TestLostDrivesOfRunningNodesYield(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		bare, survivor := c.Nodes[:2], c.Nodes[2]
		var w written
		w.add(t, survivor)
		loseAfterSnapshot(t, survivor, bare, func() { splitFirstRange(t, c) })
		for _, n := range bare {
			testkit.Must(t, errors.Join(n.FS().Rename(n.Dir+"/disk0", "/away"), n.Start(t.Context())))
		}
		recoverAt(t, survivor)
		w.add(t, survivor)
		for _, n := range bare {
			testkit.Must(t, errors.Join(n.Stop(), n.FS().RemoveTree(n.Dir+"/disk0"), n.FS().Rename("/away", n.Dir+"/disk0"), n.Start(t.Context())))
		}
		wantOneHistory(t, c, w)
	})
}

// These are the steps in docs/failures/recovery.md.
func TestClusterGoesBackToGivenUpDrivesIfTheSurvivorIsLost(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		bare, survivor := c.Nodes[:2], c.Nodes[2]
		var w written
		w.add(t, survivor)
		stopNodes(t, bare)
		for _, n := range bare {
			testkit.Must(t, errors.Join(n.FS().Rename(n.Dir+"/disk0", "/away"), n.Start(t.Context())))
		}
		recoverAt(t, survivor)
		survivor.Kill()
		stopNodes(t, bare)
		for _, n := range bare {
			testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir+"/disk0"), n.FS().Rename("/away", n.Dir+"/disk0")))
		}
		recoverOnGivenUp(t, bare[0])
		startNodes(t, bare[1:])
		w.add(t, bare[1])
		testkit.Must(t, survivor.Start(t.Context()))
		time.Sleep(time.Minute)
		w.check(t, bare[0])
	})
}

func TestSupersededNodesAcknowledgeNoWrite(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		testkit.Must(t, putInline(t, survivor))
		loseAfterSnapshot(t, survivor, lost, func() { replaceReplicas(t, c, lost...) })
		recoverAt(t, survivor)
		stopFirstRange(survivor)
		startNodes(t, lost)
		if time.Sleep(30 * time.Second); putInline(t, lost[0]) == nil {
			t.Error("a superseded node has acknowledged a write, want an error")
		}
	})
}

func TestLostNodesBringBackARangeWithoutACopyAfterAnIncompleteRecovery(t *testing.T) {
	tier.Integration(t)
	kill := func(nodes []*netcluster.Node) {
		for _, n := range nodes {
			n.Kill()
		}
		time.Sleep(10 * time.Second)
	}
	for name, loseAndReturn := range map[string]func(*testing.T, *netcluster.Cluster, *netcluster.Node, []*netcluster.Node){
		"crash": func(t *testing.T, _ *netcluster.Cluster, survivor *netcluster.Node, voters []*netcluster.Node) {
			kill(voters)
			crashDuring(t, survivor, topology.SystemGroup, func() { wantRefusedRecovery(t, survivor) })
			startNodes(t, voters)
		},
		"crash before a split is known": func(t *testing.T, c *netcluster.Cluster, survivor *netcluster.Node, voters []*netcluster.Node) {
			testkit.Must(t, errors.Join(survivor.Stop(), survivor.Start(t.Context())))
			time.Sleep(10 * time.Second)
			splitFirstRange(t, c)
			time.Sleep(500 * time.Millisecond)
			kill(c.Nodes)
			testkit.Must(t, survivor.Start(t.Context()))
			time.Sleep(10 * time.Second)
			crashDuring(t, survivor, topology.SystemGroup, func() { wantRefusedRecovery(t, survivor) })
			time.Sleep(10 * time.Second)
			wantRefusedRecovery(t, survivor)
			startNodes(t, voters)
		},
		"stopped copy": func(t *testing.T, _ *netcluster.Cluster, survivor *netcluster.Node, voters []*netcluster.Node) {
			kill(voters[:2])
			for id := range coreAt(voters[2]).Groups.Ends() {
				coreAt(voters[2]).Groups.Distrust(id, errors.New("stopped by the test"))
			}
			time.Sleep(5 * time.Second)
			wantRefusedRecovery(t, survivor)
			startNodes(t, voters[:2])
		},
	} {
		t.Run(name, func(t *testing.T) {
			onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
				time.Sleep(time.Minute)
				voters := votersOf(c, topology.FirstRange)
				survivor := nodesExcept(c.Nodes, voters...)[0]
				var w written
				w.add(t, survivor)
				loseAndReturn(t, c, survivor, voters)
				time.Sleep(time.Minute)
				w.add(t, survivor)
				w.check(t, survivor)
			})
		})
	}
}

func wantRefusedRecovery(t *testing.T, survivor *netcluster.Node) error {
	t.Helper()
	plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
	testkit.Must(t, err)
	if _, err = coreAt(survivor).Recovery.Recover(t.Context(), plan.From, plan.Lost); err == nil {
		t.Fatal("the recovery succeeds, want it to miss a group")
	}
	return err
}

func TestRecoveryThatContinuesNoGroupRecordsNothing(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(time.Minute)
		lost := votersOf(c, topology.FirstRange)
		survivor := nodesExcept(c.Nodes, lost...)[0]
		for _, n := range lost {
			n.Kill()
		}
		time.Sleep(10 * time.Second)
		wantRefusedRecovery(t, survivor) // it continues the system group
		time.Sleep(10 * time.Second)
		defer survivor.FS().Inject(memfs.Fault{Path: survivor.Dir + "/drives.json", Ops: memfs.OpWrite, Err: syscall.EIO})()
		if err := wantRefusedRecovery(t, survivor); !strings.Contains(err.Error(), "has a copy of group 2") {
			t.Errorf("the repetition returns %v, want only the refusal, without a write", err)
		}
	})
}

func TestPlanWarnsOfGivenUpNodesIfTheRecoveredCopyIsLost(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		recoverAt(t, survivor)
		restartWithoutState(t, survivor)
		for _, g := range coreAt(survivor).Status(t.Context()).Groups {
			if strings.Contains(g.Trouble, "Bring back .") {
				t.Errorf("the status says %q, want no empty list", g.Trouble)
			}
		}
		plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
		testkit.Must(t, err)
		var text strings.Builder
		if show.RecoverPlan(&text, &plan); !strings.Contains(text.String(), "superseded generation") {
			t.Errorf("want a reference to the metadata of the lost nodes, got\n%s", &text)
		}
		testkit.Must(t, errors.Join(survivor.Stop(), lost[0].FS().Remove(lost[0].Dir+"/drives.json")))
		startNodes(t, lost[:1])
		recoverAt(t, lost[0])
		testkit.Must(t, putInline(t, lost[0]))
	})
}
