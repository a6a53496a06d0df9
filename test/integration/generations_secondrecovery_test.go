//go:build integration

package integration

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/recovery/backup"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
)

func restartWithoutState(t *testing.T, n *netcluster.Node) {
	t.Helper()
	testkit.Must(t, errors.Join(n.Stop(), n.FS().RemoveTree(n.Dir+"/disk0/state"), n.Start(t.Context())))
	time.Sleep(10 * time.Second)
}

// recoverOnGivenUp chooses a node with the file recover.again, as in 0.5.0. All nodes must be stopped.
func recoverOnGivenUp(t *testing.T, n *netcluster.Node) {
	t.Helper()
	startForSecondRecovery(t, n)
	recoverAt(t, n)
}

func markForSecondRecovery(t *testing.T, n *netcluster.Node) {
	t.Helper()
	f, err := n.FS().Create(n.Dir+"/recover.again", vfs.WriteCategoryUnspecified)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
}

func startForSecondRecovery(t *testing.T, n *netcluster.Node) {
	t.Helper()
	markForSecondRecovery(t, n)
	testkit.Must(t, n.Start(t.Context()))
	if time.Sleep(10 * time.Second); putInline(t, n) == nil {
		t.Errorf("%s has acknowledged a write, want it to wait for the recovery", n.Name)
	}
}

func removeMetadata(t *testing.T, n *netcluster.Node) {
	t.Helper()
	testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir+"/disk0/state"), n.FS().RemoveTree(n.Dir+"/disk0/raftlog")))
}

func TestLostNodesKeepTheirCopiesIfTheRecoveredOneIsLost(t *testing.T) {
	tier.Integration(t)
	for name, loseCopy := range map[string]func(*testing.T, *netcluster.Node){
		"all groups": restartWithoutState,
		"a range":    func(_ *testing.T, n *netcluster.Node) { stopFirstRange(n) },
	} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
				lost, survivor := c.Nodes[:2], c.Nodes[2]
				var w written
				w.add(t, survivor)
				time.Sleep(followerLag)
				stopNodes(t, lost)
				recoverAt(t, survivor)
				loseCopy(t, survivor)
				startNodes(t, lost[:1])
				time.Sleep(30 * time.Second)

				stopNodes(t, running(c))
				startNodes(t, lost)
				time.Sleep(30 * time.Second)
				for _, n := range lost {
					if putInline(t, n) == nil {
						t.Errorf("%s has acknowledged a write, want no majority with a node that knows of the recovery", n.Name)
					}
					if plan, err := coreAt(n).Recovery.Plan(t.Context(), ""); err != nil || !strings.Contains(plan.Command(), "--from 00000000") {
						t.Errorf("the plan on %s is %+v (%v), want a command that names its generation", n.Name, plan, err)
					}
				}

				recoverAt(t, lost[0])
				w.add(t, lost[1])
				w.check(t, lost[1])
			})
		})
	}
}

func TestSuspendedPrimaryServesNoOutdatedReads(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		testkit.Must(t, putInline(t, a))
		a.Kill()
		recoverAt(t, b)
		stopFirstRange(b)
		testkit.Must(t, a.Start(t.Context()))
		time.Sleep(30 * time.Second)
		if _, err := a.Process().Gateway().Get(t.Context(), "inline"); err == nil {
			t.Error("the former primary has served a read, want an error")
		}
	})
}

func TestSurvivorOfAnAbandonedRecoveryBansNothingWithoutACopy(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		recoverAt(t, survivor)
		restartWithoutState(t, survivor)
		testkit.Must(t, survivor.Stop())
		recoverOnGivenUp(t, lost[0])
		startNodes(t, []*netcluster.Node{survivor, lost[1]})
		time.Sleep(2 * time.Minute)
		rejoinWaiting(t, lost[0])
		awaitCopies(t, c)
		survivor.Kill()
		var w written
		w.add(t, lost[1])
		if ends := coreAt(lost[1]).Groups.Ends(); len(ends) != 2 {
			t.Errorf("%s runs the replicas %v, want one of each group", lost[1].Name, ends)
		}
		lost[0].Kill()
		recoverAt(t, lost[1])
		testkit.Must(t, lost[0].Start(t.Context()))
		w.check(t, lost[0])
	})
}

func TestOnlyTheLatestLostNodesBringBackARangeThatWasRecoveredBefore(t *testing.T) {
	tier.Integration(t)
	for name, lose := range map[string]func(*testing.T, *netcluster.Node) (bringBack func()){"nodes": loseNode, "drives": loseOnlyDrive} {
		t.Run(name, func(t *testing.T) {
			onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
				time.Sleep(time.Minute)
				voters := votersOf(c, topology.FirstRange)
				lostFirst, lostLast, survivor := voters[:2], voters[2], nodesExcept(c.Nodes, voters...)[0]
				stopNodes(t, lostFirst)
				returns := []func(){lose(t, lostFirst[0]), lose(t, lostFirst[1])}
				recoverAt(t, lostLast)
				time.Sleep(3 * time.Minute)
				testkit.Must(t, putInline(t, survivor))

				lostLast.Kill()
				for _, r := range coreAt(survivor).Controller.Topology().Groups[topology.FirstRange].Replicas {
					if _, here := coreAt(survivor).Groups.Ends()[r.ID]; here {
						coreAt(survivor).Groups.PutOut(topology.FirstRange, []topology.ReplicaID{r.ID})
					}
				}
				time.Sleep(10 * time.Second)
				wantRefusedRecovery(t, survivor)
				for _, bringBack := range returns {
					bringBack()
				}
				time.Sleep(time.Minute)
				for _, n := range lostFirst {
					if coreAt(survivor).Controller.CheckGeneration(n.Name) == nil && len(coreAt(n).Controller.Drives()) > 0 {
						t.Errorf("%s uses its metadata, want it to wait, because the first recovery has replaced its state of the range", n.Name)
					}
				}
				testkit.Must(t, lostLast.Start(t.Context()))
				time.Sleep(time.Minute)
				recoverAt(t, survivor) // only one of the range's two voters is left
				rejoinWaiting(t, survivor)
				time.Sleep(time.Minute)
				for _, n := range c.Nodes {
					written{"inline"}.check(t, n)
					if len(coreAt(n).Controller.Drives()) == 0 {
						t.Errorf("%s has no drive, want it back once the range serves", n.Name)
					}
				}
			})
		})
	}
}

// loseNode leaves a stopped node off.
func loseNode(t *testing.T, n *netcluster.Node) (bringBack func()) {
	return func() { testkit.Must(t, n.Start(t.Context())) }
}

// loseOnlyDrive starts a stopped node without its drive.
func loseOnlyDrive(t *testing.T, n *netcluster.Node) (bringBack func()) {
	testkit.Must(t, errors.Join(n.FS().Rename(n.Dir+"/disk0", "/away"), n.Start(t.Context())))
	return func() {
		testkit.Must(t, errors.Join(n.Stop(), n.FS().RemoveTree(n.Dir+"/disk0"), n.FS().Rename("/away", n.Dir+"/disk0"), n.Start(t.Context())))
	}
}

func TestSurvivorWithoutItsDriveKeepsLostNodesOut(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		recoverAt(t, survivor)
		var w written
		w.add(t, survivor)
		survivor.Kill()
		bringBack := loseOnlyDrive(t, survivor)
		startNodes(t, lost)
		if time.Sleep(30 * time.Second); putInline(t, lost[0]) == nil {
			t.Error("a lost node has acknowledged a write beside a running survivor, want an error")
		}
		if plan, err := coreAt(survivor).Recovery.Plan(t.Context(), ""); err != nil || !plan.Second {
			t.Errorf("the plan is %+v (%v), want it to say that a later generation exists", plan, err)
		}
		bringBack()
		wantOneHistory(t, c, w)
	})
}

func TestSurvivorOfAnAbandonedRecoveryRejoinsWithoutItsMetadata(t *testing.T) {
	tier.Integration(t)
	for _, machines := range []int{2, 3} {
		onMachines(t, machines, func(t *testing.T, c *netcluster.Cluster) {
			lost, survivor := c.Nodes[:machines-1], c.Nodes[machines-1]
			var w written
			w.add(t, survivor)
			time.Sleep(followerLag)
			for _, n := range lost {
				n.Kill()
			}
			recoverAt(t, survivor)
			restartWithoutState(t, survivor)
			startNodes(t, lost)
			time.Sleep(30 * time.Second)
			stopNodes(t, c.Nodes)
			recoverOnGivenUp(t, lost[0])
			if top := coreAt(lost[0]).Controller.Topology(); top.KeepMS == 0 || topology.EraOf(top.Version) < 2 {
				t.Errorf("the store keeps data until %d in era %d, want a hold and an era of its own", top.KeepMS, topology.EraOf(top.Version))
			}
			testkit.Must(t, errors.Join(lost[0].Stop(), lost[0].Start(t.Context())))
			w.add(t, lost[0])
			removeMetadata(t, survivor)
			startNodes(t, c.Nodes[1:])
			wantOneHistory(t, c, w)
		})
	}
}

func TestRestoreReplacesSuspendedCopies(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		recoverAt(t, survivor)
		var w written
		w.add(t, survivor)
		from := backedUp(t, survivor)
		restartWithoutState(t, survivor)
		startNodes(t, lost)
		time.Sleep(30 * time.Second)
		testkit.Must(t, survivor.Stop())
		if err := restoreMachine(t, c, survivor, from, backup.RestoreOptions{}); err == nil || !strings.Contains(err.Error(), "may have writes that the backup lacks") {
			t.Fatalf("the restore returns %v, want it to name the older copies", err)
		}
		testkit.Must(t, errors.Join(restoreMachine(t, c, survivor, from, backup.RestoreOptions{Replace: true}), survivor.Start(t.Context())))
		wantOneHistory(t, c, w)
	})
}

func TestRestoredNodeWithoutItsDriveKeepsLostNodesOut(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, n := c.Nodes[:2], c.Nodes[2]
		from := backedUp(t, n)
		stopNodes(t, c.Nodes)
		opts := backup.RestoreOptions{Replace: true, Lost: []string{string(lost[0].Name), string(lost[1].Name)}}
		testkit.Must(t, errors.Join(restoreMachine(t, c, n, from, opts), n.Start(t.Context())))
		var w written
		w.add(t, n)
		time.Sleep(5 * time.Second)
		n.Kill()
		bringBack := loseOnlyDrive(t, n)
		startNodes(t, lost)
		if time.Sleep(30 * time.Second); putInline(t, lost[0]) == nil {
			t.Error("a lost node has acknowledged a write beside the restored one, want an error")
		}
		bringBack()
		wantOneHistory(t, c, w)
	})
}

func TestDrivesFromAbandonedErasTakeWrites(t *testing.T) {
	tier.Integration(t)
	unaware := func(t *testing.T, n *netcluster.Node) { testkit.Must(t, n.Start(t.Context())); recoverAt(t, n) }
	for name, recoverAgain := range map[string]func(*testing.T, *netcluster.Node){"as documented": recoverOnGivenUp, "unaware": unaware} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
				a, b, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
				for _, lost := range [][]*netcluster.Node{{a, b}, {survivor}} {
					stopNodes(t, lost)
					recoverAt(t, running(c)[0])
					startNodes(t, nodesExcept(lost, a))
					time.Sleep(3 * time.Minute)
				}
				stopNodes(t, running(c))
				recoverAgain(t, a)
				removeMetadata(t, b)
				removeMetadata(t, survivor)
				startNodes(t, c.Nodes[1:])
				time.Sleep(10 * time.Minute)
				var w written
				for range 5 {
					w.add(t, a)
				}
				wantOneHistory(t, c, w)
			})
		})
	}
}

func TestLostNodesBringBackARangeThatASecondRecoveryLacks(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(time.Minute)
		voters := votersOf(c, topology.FirstRange)
		chosen, survivor := nodesExcept(c.Nodes, voters...)[0], voters[2]
		testkit.Must(t, putInline(t, chosen))
		stopNodes(t, nodesExcept(c.Nodes, survivor))
		recoverAt(t, survivor)
		survivor.Kill()
		startNodes(t, voters[:1])
		startForSecondRecovery(t, chosen)
		stopNodes(t, voters[:1])
		if _, err := coreAt(chosen).Recovery.Recover(t.Context(), "", []string{string(survivor.Name)}); err == nil ||
			!strings.Contains(err.Error(), string(voters[0].Name)+" is unreachable") {
			t.Errorf("the recovery returns %v, want the advice to name the other nodes", err)
		}
		wantRefusedRecovery(t, chosen)
		startNodes(t, voters[:2])
		time.Sleep(time.Minute)
		written{"inline"}.check(t, chosen)
	})
}

func TestInterruptedSecondRecoveryCanBeRepeated(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		testkit.Must(t, putInline(t, a))
		a.Kill()
		recoverAt(t, b)
		startForSecondRecovery(t, a) // it must not yield to the survivor either
		b.Kill()
		crashDuring(t, a, topology.SystemGroup, func() { recoverAt(t, a) })
		time.Sleep(10 * time.Second)
		if plan, err := coreAt(a).Recovery.Plan(t.Context(), ""); err != nil || plan.From != "" || len(plan.Groups) > 0 {
			recoverAt(t, a)
		} else if plan.Waits {
			continueAlone(t, a)
		}
		awaitReady(t, a)
		written{"inline"}.check(t, a)
	})
}

// giveUpSecondDrive recovers without the first node and without disk1 of the second, which it returns. Afterwards, all
// nodes are stopped, and that drive is mounted again.
func giveUpSecondDrive(t *testing.T, c *netcluster.Cluster) *netcluster.Node {
	t.Helper()
	testkit.Must(t, putInline(t, c.Nodes[0]))
	time.Sleep(2 * time.Minute)
	n := c.Nodes[1]
	stopNodes(t, c.Nodes)
	testkit.Must(t, errors.Join(n.FS().Rename(n.Dir+"/disk1", "/away"), n.Start(t.Context()), c.Nodes[2].Start(t.Context())))
	recoverAt(t, c.Nodes[2])
	stopNodes(t, running(c))
	testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir+"/disk1"), n.FS().Rename("/away", n.Dir+"/disk1")))
	return n
}

func TestGivenUpDriveKeepsItsCopiesUntilTheSecondRecovery(t *testing.T) {
	tier.Integration(t)
	for _, bansFrom := range []string{"node", "drive"} {
		t.Run(bansFrom, func(t *testing.T) {
			onMachinesWith(t, []int{2, 2, 2}, func(t *testing.T, c *netcluster.Cluster) {
				n := giveUpSecondDrive(t, c)
				testkit.Must(t, n.FS().Rename(n.Dir+"/disk0", "/away"))
				startForSecondRecovery(t, n)
				before := coreAt(n).Groups.Ends()
				if bansFrom == "node" {
					startNodes(t, c.Nodes[2:])
				} else {
					testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir+"/disk0"), n.FS().Rename("/away", n.Dir+"/disk0")))
				}
				time.Sleep(time.Minute)
				stopNodes(t, nodesExcept(running(c), n))
				time.Sleep(10 * time.Second)
				if after := coreAt(n).Groups.Ends(); !maps.Equal(before, after) {
					t.Fatalf("the node runs the replicas %v, want %v", after, before)
				}
				recoverAt(t, n)
				time.Sleep(time.Minute)
				written{"inline"}.check(t, n)
			})
		})
	}
}

func TestNodeUsesOnlyItsDrivesOfTheLatestGeneration(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{2, 2, 2}, func(t *testing.T, c *netcluster.Cluster) {
		n := giveUpSecondDrive(t, c)
		markForSecondRecovery(t, n)
		testkit.Must(t, n.Start(t.Context()))
		plan, err := coreAt(n).Recovery.Plan(t.Context(), "")
		if err != nil || len(plan.Generations) != 2 || len(coreAt(n).Controller.Drives()) != 1 {
			t.Fatalf("the plan is %+v (%v), want two generations, of which one is in use", plan, err)
		}
		testkit.Must(t, errors.Join(n.Stop(), n.FS().Rename(n.Dir+"/disk0", "/away"), n.Start(t.Context())))
		if len(coreAt(n).Groups.Ends()) == 0 {
			t.Error("no replica runs, want those of the given-up drive")
		}
		testkit.Must(t, errors.Join(n.Stop(), c.Nodes[0].Start(t.Context())))
	})
}

func TestRestoreKeepsItsWritesIfALostNodeRemembersALaterEra(t *testing.T) {
	tier.Integration(t)
	for _, machines := range []int{2, 3} {
		onMachines(t, machines, func(t *testing.T, c *netcluster.Cluster) {
			lost, restored := c.Nodes[0], c.Nodes[1]
			var w written
			w.add(t, restored)
			from := backedUp(t, restored)
			stopNodes(t, c.Nodes)
			recoverOnGivenUp(t, lost)
			testkit.Must(t, lost.Stop())
			for _, n := range c.Nodes {
				removeMetadata(t, n)
			}
			startNodes(t, c.Nodes[2:])
			markForSecondRecovery(t, restored) // the restore takes its place
			opts := backup.RestoreOptions{Lost: []string{string(lost.Name)}}
			testkit.Must(t, errors.Join(restoreMachine(t, c, restored, from, opts), restored.Start(t.Context())))
			time.Sleep(time.Minute)
			w.add(t, restored)
			time.Sleep(followerLag)

			testkit.Must(t, lost.Start(t.Context()))
			wantOneHistory(t, c, w)
		})
	}
}

func TestSnapshotOfARestoredDriveFollowsALaterRecovery(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		from := backedUp(t, a)
		stopNodes(t, c.Nodes)
		opts := backup.RestoreOptions{Replace: true, Lost: []string{string(b.Name)}}
		testkit.Must(t, errors.Join(restoreMachine(t, c, a, from, opts), a.Start(t.Context())))
		time.Sleep(10 * time.Second)
		image, dir := a.FS().KillClone(), a.Dir+"/disk0"
		testkit.Must(t, b.Start(t.Context()))
		rejoinWaiting(t, a)
		awaitSecondary(t, b)
		a.Kill()
		recoverAt(t, b)
		time.Sleep(5 * time.Second)
		b.Kill()
		testkit.Must(t, a.FS().RemoveTree(dir))
		_, err := vfs.Clone(image, a.FS(), dir, dir, vfs.CloneSync)
		testkit.Must(t, errors.Join(err, a.Start(t.Context())))
		if awaitReady(t, a); putInline(t, a) != nil {
			t.Fatal("the snapshot accepts no write alone, want a node that serves until it hears of the recovery")
		}
		loseOnlyDrive(t, b)
		if time.Sleep(time.Minute); putInline(t, a) == nil {
			t.Error("the restored node has acknowledged a write beside the survivor of a recovery, want an error")
		}
	})
}

func TestRestoredNodeFollowsALaterRecoveryOnANodeThatHasRejoined(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		from := backedUp(t, a)
		stopNodes(t, c.Nodes)
		testkit.Must(t, restoreMachine(t, c, a, from, backup.RestoreOptions{Replace: true, Lost: []string{string(b.Name)}}))
		testkit.Must(t, a.Start(t.Context()))
		var w written
		w.add(t, a)
		testkit.Must(t, b.Start(t.Context()))
		rejoinWaiting(t, a)
		awaitSecondary(t, b)
		a.Kill()
		recoverAt(t, b)
		w.add(t, b)
		b.Kill()
		bringBack := loseOnlyDrive(t, b)
		testkit.Must(t, a.Start(t.Context()))
		if time.Sleep(30 * time.Second); putInline(t, a) == nil {
			t.Error("the restored node has acknowledged a write after a recovery without it, want an error")
		}
		bringBack()
		wantOneHistory(t, c, w)
	})
}

func TestSecondRecoveryFindsARunningNodeBesideASilentOne(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		stopNodes(t, lost)
		recoverAt(t, survivor)
		c.CutNode(lost[1], true) // each round of announcements waits for it
		markForSecondRecovery(t, lost[0])
		testkit.Must(t, lost[0].Start(t.Context()))
		for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(time.Second) {
			if plan, err := coreAt(lost[0]).Recovery.Plan(t.Context(), ""); err != nil ||
				!slices.Equal(plan.GivenUp, []string{string(survivor.Name)}) {
				t.Fatalf("after %v, the plan is %+v (%v), want it to show %s", time.Since(start), plan, err, survivor.Name)
			}
		}
	})
}

func TestDriveReopensWhileItsNodeWaitsForASecondRecovery(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		testkit.Must(t, putInline(t, a))
		a.Kill()
		recoverAt(t, b)
		b.Kill()
		startForSecondRecovery(t, a)
		repair := a.FS().Inject(memfs.Fault{Path: a.Dir + "/disk0", Err: syscall.EIO})
		time.Sleep(30 * time.Second)
		repair()
		time.Sleep(5 * time.Minute)
		recoverAt(t, a)
		written{"inline"}.check(t, a)
	})
}

func TestPlanOfASecondRecoveryLeadsToTheNewerCopy(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		waiting, newer, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		stopNodes(t, c.Nodes[:2])
		recoverAt(t, survivor)
		var w written
		w.add(t, survivor)
		testkit.Must(t, newer.Start(t.Context()))
		time.Sleep(3 * time.Minute)
		survivor.Kill()
		startForSecondRecovery(t, waiting)
		abandonSecondRecovery(t, waiting, newer)
		recoverWithAll(t, newer, waiting)
		testkit.Must(t, survivor.Start(t.Context()))
		wantOneHistory(t, c, w)
	})
}

func TestPlanOfASecondRecoveryLeadsAwayFromAnOlderCopy(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		older, waiting, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		var w written
		w.add(t, waiting)
		time.Sleep(followerLag)
		older.Kill()
		time.Sleep(time.Minute)
		w.add(t, waiting)
		time.Sleep(followerLag)
		waiting.Kill()
		recoverAt(t, survivor)
		survivor.Kill()
		removeMetadata(t, survivor)
		startForSecondRecovery(t, waiting)
		testkit.Must(t, older.Start(t.Context()))
		time.Sleep(20 * time.Second)
		abandonSecondRecovery(t, waiting, older)
		if lastWriteOn(t, waiting).Before(lastWriteOn(t, older)) { // they are of one generation, so the older one may have caught up
			t.Fatal("the plans lead to the node that failed first, want the one that failed last")
		}
		recoverOnGivenUp(t, waiting)
		startNodes(t, nodesExcept(c.Nodes, waiting))
		wantOneHistory(t, c, w)
	})
}

func TestPlanOfASecondRecoveryPrefersASurvivorToLaterTimes(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(5 * time.Minute)
		voters := votersOf(c, topology.SystemGroup)
		lost := voters[:len(voters)/2+1]
		survivors := nodesExcept(c.Nodes, lost...)
		stopNodes(t, lost)
		recoverAt(t, survivors[0])
		time.Sleep(3 * time.Minute)
		testkit.Must(t, putInline(t, survivors[0]))
		time.Sleep(followerLag)
		for _, n := range survivors {
			n.Kill()
		}
		startNodes(t, lost) // as the former majority, they record later times without any client
		time.Sleep(2 * time.Minute)
		stopNodes(t, lost)
		startForSecondRecovery(t, lost[0])
		testkit.Must(t, survivors[1].Start(t.Context()))
		time.Sleep(20 * time.Second)
		abandonSecondRecovery(t, lost[0], survivors[1])
		recoverWithAll(t, append(survivors[1:], lost...)...)
		written{"inline"}.check(t, survivors[1])
	})
}

func TestStartingAllNodesFindsOneThatRejoinedUnnoticed(t *testing.T) {
	tier.Integration(t)
	onMachinesWith(t, []int{1, 1, 1, 1, 1}, func(t *testing.T, c *netcluster.Cluster) {
		time.Sleep(time.Minute)
		lost := votersOf(c, topology.SystemGroup)[:3]
		survivors := nodesExcept(c.Nodes, lost...)
		stopNodes(t, lost)
		recoverAt(t, survivors[0])
		testkit.Must(t, lost[0].Start(t.Context()))
		time.Sleep(2 * time.Minute)
		survivors[1].Kill()
		testkit.Must(t, lost[1].Start(t.Context()))
		time.Sleep(5 * time.Minute)
		testkit.Must(t, putInline(t, survivors[0]))
		time.Sleep(followerLag)
		for _, n := range []*netcluster.Node{survivors[0], lost[0], lost[1]} {
			n.Kill()
		}
		recoverWithAll(t, survivors[1], lost[2], lost[1])
		written{"inline"}.check(t, survivors[1])
	})
}

func TestNodeThatWasAddedAfterARecoveryKeepsItsWrites(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := newMachines(t, machines(t, false, 1, 1, 1, 1))
		defer end(t, c)
		all := c.Nodes
		survivor, lost, added := all[0], all[1:3], all[3]
		c.Nodes = all[:3]
		testkit.Must(t, cores.Start(t.Context(), c))
		awaitCopies(t, c)
		time.Sleep(time.Minute)
		stopNodes(t, lost)
		recoverAt(t, survivor)
		awaitReady(t, survivor)
		c.Nodes = all
		testkit.Must(t, added.Start(t.Context()))
		time.Sleep(5 * time.Minute)
		testkit.Must(t, putInline(t, survivor))
		time.Sleep(followerLag)
		survivor.Kill()
		added.Kill()
		recoverWithAll(t, added, lost[0], lost[1])
		written{"inline"}.check(t, added)
	})
}

func TestSurvivorWithoutMetadataRefersToARejoinedNode(t *testing.T) {
	tier.Integration(t)
	onMachines(t, 3, func(t *testing.T, c *netcluster.Cluster) {
		givenUp, rejoined, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		stopNodes(t, c.Nodes[:2])
		recoverAt(t, survivor)
		testkit.Must(t, rejoined.Start(t.Context()))
		time.Sleep(3 * time.Minute)
		testkit.Must(t, putInline(t, survivor))
		time.Sleep(followerLag)
		survivor.Kill()
		rejoined.Kill()
		removeMetadata(t, survivor)
		for _, n := range []*netcluster.Node{survivor, givenUp, rejoined} {
			testkit.Must(t, n.Start(t.Context()))
			time.Sleep(time.Minute)
		}
		plan, err := coreAt(survivor).Recovery.Plan(t.Context(), "")
		testkit.Must(t, err)
		var text strings.Builder
		if show.RecoverPlan(&text, &plan); !strings.Contains(text.String(), "node "+string(rejoined.Name)+" has a copy") {
			t.Fatalf("the plan is %q, want it to refer to %s", &text, rejoined.Name)
		}
		recoverAt(t, rejoined)
		written{"inline"}.check(t, rejoined)
	})
}

// recoverWithAll follows docs/failures/recovery.md after the failure of a recovered store. The first node knows the recovery.
func recoverWithAll(t *testing.T, nodes ...*netcluster.Node) {
	t.Helper()
	startOneByOne(t, nodes...)
	recoverAt(t, nodes[0])
}

func startOneByOne(t *testing.T, nodes ...*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.Must(t, n.Start(t.Context()))
		time.Sleep(time.Minute)
	}
}

// abandonSecondRecovery requires that the plan of a second recovery shows the drives of another node. It stops both, and
// deletes the marker.
func abandonSecondRecovery(t *testing.T, waiting, other *netcluster.Node) {
	t.Helper()
	var text strings.Builder
	plan, err := coreAt(waiting).Recovery.Plan(t.Context(), "")
	if show.RecoverPlan(&text, &plan); err != nil || !strings.Contains(text.String(), string(other.Name)+":/") ||
		!strings.Contains(text.String(), "CAUTION") {
		t.Fatalf("want a caution and the drives of %s, got %v and\n%s", other.Name, err, &text)
	}
	testkit.Must(t, errors.Join(waiting.Stop(), other.Stop(), waiting.FS().Remove(waiting.Dir+"/recover.again")))
}

// lastWriteOn returns the time that the plan of a second recovery shows for the objects of a stopped node.
func lastWriteOn(t *testing.T, n *netcluster.Node) time.Time {
	t.Helper()
	startForSecondRecovery(t, n)
	plan, err := coreAt(n).Recovery.Plan(t.Context(), "")
	testkit.Must(t, errors.Join(err, n.Stop(), n.FS().Remove(n.Dir+"/recover.again")))
	return *plan.Generations[0].Drives[0].Changed
}
