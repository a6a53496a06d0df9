//go:build integration

package integration

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// onTwoMachines runs a test on a cluster whose primary is a.
func onTwoMachines(t *testing.T, test func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node)) {
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1))
		defer end(t, c)
		awaitSecondary(t, c.Nodes[1])
		test(t, c, c.Nodes[0], c.Nodes[1])
	})
}

func awaitSecondary(t *testing.T, n *netcluster.Node) {
	t.Helper()
	wait.NoError(t, 2*time.Minute, func() error {
		time.Sleep(time.Second)
		s := coreAt(n).Status(t.Context())
		if !s.Ready || s.Protection == nil || !strings.HasPrefix(s.Protection.Text, "Machine "+string(n.Name)+" can fail") {
			return fmt.Errorf("status says %+v and has %+v, want %s to be the secondary", s.Protection, s.Groups, n.Name)
		}
		return nil
	})
}

// recoverAt carries out the plan that a node shows.
func recoverAt(t *testing.T, n *netcluster.Node) {
	t.Helper()
	time.Sleep(5 * time.Second)
	plan, err := coreAt(n).Recovery.Plan(t.Context(), "")
	if err == nil {
		_, err = coreAt(n).Recovery.Recover(t.Context(), plan.From, plan.Lost)
	}
	if err != nil || (len(plan.Groups) == 0 && plan.From == "") {
		t.Fatalf("the recovery of %+v returns %v, want groups to continue", plan, err)
	}
}

// continueAlone names the other machine as lost on a primary that waits for it.
func continueAlone(t *testing.T, n *netcluster.Node) {
	t.Helper()
	time.Sleep(5 * time.Second)
	plan, err := coreAt(n).Recovery.Plan(t.Context(), "")
	if err != nil || !plan.Waits || coreAt(n).Ready() == nil {
		t.Fatalf("the plan is %+v (error: %v), want the primary to wait", plan, err)
	}
	_, err = coreAt(n).Recovery.Recover(t.Context(), "", plan.Lost)
	testkit.Must(t, err)
}

// putInline writes an object that needs neither shards nor a session.
func putInline(t *testing.T, n *netcluster.Node) error {
	return n.Process().Gateway().Put(t.Context(), "inline", bodyOf("inline"), linear.Condition{})
}

func TestWriteWaitsForTheSecondMachine(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		testkit.Must(t, putInline(t, a))
		c.CutNode(b, true)
		testkit.Must(t, putInline(t, a))
		if coreAt(a).Controller.Topology().Nodes[b.Name].State == topology.NodeActive {
			t.Error("a write was acknowledged without the second machine, want that only after it is recorded as down")
		}
	})
}

func TestFailoverAfterTheSecondMachineHasCaughtUpNeedsNoOperator(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		for range 2 {
			b.Kill()
			w.add(t, a)
			testkit.Must(t, b.Start(t.Context()))
			awaitSecondary(t, b)
			a.Kill()
			recoverAt(t, b)
			testkit.Must(t, a.Start(t.Context()))
			awaitSecondary(t, a)
			w.check(t, a)
			if all := coreAt(b).Status(t.Context()).Conditions; slices.ContainsFunc(all,
				func(c status.Condition) bool { return c.Name == "metadata-set-aside" }) {
				t.Errorf("status has the conditions %+v, want no alarm, because nothing is missing", all)
			}
			a, b = b, a
		}
	})
}

func TestObjectsCanBeCopiedOutOfASupersededGeneration(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		o, reads := machines(t, false, 1, 1), false
		drives := o.Config
		o.Config = func(cfg *config.Config) { drives(cfg); cfg.ReadGeneration = reads }
		c := startMachines(t, o)
		defer end(t, c)
		a, b := c.Nodes[0], c.Nodes[1]
		awaitSecondary(t, b)
		var onlyOnA written
		b.Kill()
		onlyOnA.add(t, a)
		a.Kill()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		testkit.Must(t, a.Start(t.Context()))
		wantChoice(t, a, b)
		reads = true
		testkit.Must(t, errors.Join(a.Stop(), a.Start(t.Context())))
		onlyOnA.check(t, a)
		if err := putInline(t, a); err == nil || !strings.Contains(err.Error(), "--read-generation") {
			t.Errorf("a write returns %v, want a refusal that names the flag", err)
		}
		testkit.Must(t, putInline(t, b))
		reads = false
		testkit.Must(t, errors.Join(a.Stop(), a.Start(t.Context())))
		wantSecondHistory(t, a, b, onlyOnA)
	})
}

func TestPowerCutDuringThePromiseIsRepairedByTheSameCommand(t *testing.T) {
	tier.Integration(t)
	for _, entered := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c := startMachines(t, machines(t, false, 1, 1, 1, 1, 1))
			defer end(t, c)
			time.Sleep(2 * time.Minute)
			testkit.Must(t, putInline(t, c.Nodes[0]))
			time.Sleep(followerLag)
			lost := nodesExcept(c.Nodes, nodesExcept(c.Nodes, votersOf(c, topology.FirstRange)[0])[0], votersOf(c, topology.FirstRange)[0])
			for _, n := range lost {
				n.Kill()
			}
			left := running(c)
			next := coreAt(left[0]).Controller.Generation().Heard.Next(time.Now().UnixMilli(), 1)
			for _, n := range left {
				_, err := coreAt(left[0]).Controller.CallGeneration(t.Context(), n.Name,
					controller.GenerationCall{Promise: &controller.GenerationPromise{Next: next}})
				testkit.Must(t, err)
			}
			if entered {
				g := generation.Generation{}.Recovered(next, 0, generation.Ancestor{})
				_, err := coreAt(left[0]).Controller.CallGeneration(t.Context(), left[0].Name, controller.GenerationCall{Enter: &g})
				testkit.Must(t, err)
			}
			left[0].Kill()
			left[1].Kill()
			startNodes(t, left)
			time.Sleep(10 * time.Second)
			_, err := coreAt(left[0]).Recovery.Recover(t.Context(), "", names(lost))
			testkit.Must(t, err)
			for _, n := range left {
				written{"inline"}.check(t, n)
			}
		})
	}
}

func TestFormerPrimaryWithoutOneOfItsDrivesKeepsWritesThatOnlyItHas(t *testing.T) {
	tier.Integration(t)
	for _, lost := range []string{"disk0", "disk1"} {
		bubble.Test(t, func(t *testing.T) {
			c := startMachines(t, machines(t, false, 2, 1))
			defer end(t, c)
			a, b := c.Nodes[0], c.Nodes[1]
			time.Sleep(time.Minute)
			testkit.Must(t, putInline(t, a))
			c.CutNode(b, false)
			time.Sleep(10 * time.Second)
			testkit.Must(t, putInline(t, a))
			time.Sleep(followerLag)
			a.Kill()
			c.Heal()
			recoverAt(t, b)
			testkit.Must(t, errors.Join(a.FS().Rename(path.Join(a.Dir, lost), "/away"), a.Start(t.Context())))
			wantChoice(t, a, b)
		})
	}
}

func TestNodesWithWritesThatTheRecoveryLacksWaitForTheOperator(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1, 1))
		defer end(t, c)
		lost, lagging := c.Nodes[:2], c.Nodes[2]
		awaitCopies(t, c)
		var w written
		w.add(t, lagging)
		testkit.Must(t, lagging.Stop())
		time.Sleep(10 * time.Second)
		w.add(t, lost[0])
		lost[0].Kill()
		lost[1].Kill()
		testkit.Must(t, lagging.Start(t.Context()))
		recoverAt(t, lagging)
		testkit.Must(t, putInline(t, lagging))
		startNodes(t, lost)
		wantChoice(t, lost[1], lagging)
		for _, name := range []topology.NodeID{"misspelled", lagging.Name} {
			if err := coreAt(lagging).Recovery.Rejoin(t.Context(), name, ""); !errs.Is(err, errs.NotFound) {
				t.Errorf("the rejoin of %s returns %v, want NotFound", name, err)
			}
		}
		wantSecondHistory(t, lost[0], lagging, w)
		wantOneHistory(t, c, w)
	})
}

func TestWriteWaitsForTheSecondMachineOfSeveralNodes(t *testing.T) {
	tier.Integration(t)
	for _, nodes := range []int{3, 5} {
		bubble.Test(t, func(t *testing.T) {
			o := machines(t, false, slices.Repeat([]int{1}, nodes)...)
			drives, majority := o.Config, nodes/2+1
			o.Config = func(cfg *config.Config) {
				if cfg.Machine = "primary"; int(cfg.Node[1]-'0') > majority {
					cfg.Machine = "secondary"
				}
				drives(cfg)
			}
			c := startMachines(t, o)
			defer end(t, c)
			a, second := c.Nodes[0], c.Nodes[majority:]
			wait.NoError(t, 10*time.Minute, func() error {
				time.Sleep(2 * time.Second)
				s := coreAt(a).Status(t.Context())
				if !strings.Contains(s.Protection.Text, "run 'cairn recover' on secondary") ||
					slices.ContainsFunc(s.Groups, func(g status.Group) bool { return len(g.Replicas) != nodes }) {
					return fmt.Errorf("status says %q and has %+v, want a replica on each node, and a recovery without loss", s.Protection.Text, s.Groups)
				}
				return nil
			})
			testkit.Must(t, putInline(t, a))
			for _, n := range second {
				n.Kill()
			}
			began := time.Now()
			wait.NoError(t, 20*time.Second, func() error { return putInline(t, a) })
			t.Logf("with %d nodes, the write took %v", nodes, time.Since(began))
			for _, n := range second {
				if !slices.ContainsFunc(c.Nodes[:majority], func(leader *netcluster.Node) bool {
					return coreAt(leader).Controller.Topology().Nodes[n.Name].State != topology.NodeActive
				}) {
					t.Errorf("a write was acknowledged without the second machine, want that only after %s is recorded as down", n.Name)
				}
			}
		})
	}
}

func TestFailoversBackAndForthKeepOneHistory(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		for range 3 {
			w.add(t, a)
			a.Kill()
			recoverAt(t, b)
			w.add(t, b)
			testkit.Must(t, a.Start(t.Context()))
			w.add(t, a)
			w.check(t, a)
			w.check(t, b)
			awaitSecondary(t, a)
			a, b = b, a
		}
	})
}

// The primary has even split a range that the recovery does not know.
func TestPrimaryThatWasCutOffYieldsToTheRecovery(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		w.add(t, a)
		c.CutNode(a, false)
		time.Sleep(5 * time.Second)
		_, err := coreAt(a).Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
		testkit.Must(t, err)
		recoverAt(t, b)
		w.add(t, b)
		c.Heal()
		w.check(t, a)
		awaitSecondary(t, a)
		b.Kill()
		recoverAt(t, a)
		w.check(t, a)
	})
}

func TestSecondHistoryStopsAndCanStillBeChosen(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		putBack := snapshotOf(t, b, func(string) bool { return true })
		awaitSecondary(t, b)
		a.Kill()
		recoverAt(t, b)
		testkit.Must(t, a.Start(t.Context()))
		awaitSecondary(t, a)
		putBack()
		recoverAt(t, a)
		var onlyOnA written
		onlyOnA.add(t, a)
		a.Kill()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		awaitReady(t, b)

		testkit.Must(t, a.Start(t.Context()))
		if err := putInline(t, a); err == nil {
			t.Fatal("the earlier of two recoveries accepts a write, want an error")
		}
		testkit.Must(t, putInline(t, b))
		wantSecondHistory(t, a, b, onlyOnA)
	})
}

func TestFormerPrimaryThatBootsFirstWaitsForTheOtherMachine(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		a.Kill()
		recoverAt(t, b)
		w.add(t, b)
		b.Kill()
		testkit.Must(t, a.Start(t.Context()))
		time.Sleep(10 * time.Minute)
		if why := coreAt(a).Controller.NotReady(); !strings.Contains(why, "recover --lost "+string(b.Name)) || putInline(t, a) == nil {
			t.Fatalf("the former primary says %q, want it to wait for %s, and to accept no write", why, b.Name)
		}
		testkit.Must(t, b.Start(t.Context()))
		awaitSecondary(t, a)
		w.check(t, a)
	})
}

func TestPrimaryWaitsForTheOtherMachineUntilItIsNamedAsLost(t *testing.T) {
	tier.Integration(t)
	for _, drives := range []int{1, 2} { // with two, the other machine has a voter
		bubble.Test(t, func(t *testing.T) {
			c := startMachines(t, machines(t, false, drives, drives))
			defer end(t, c)
			a, b := c.Nodes[0], c.Nodes[1]
			awaitProtection(t, a, "Machine "+string(b.Name))
			var w written
			w.add(t, a)
			b.Kill()
			time.Sleep(time.Minute)
			a.Kill()
			testkit.Must(t, a.Start(t.Context()))
			continueAlone(t, a)
			for _, pause := range []time.Duration{0, 11 * time.Minute} { // its voters count as lost after ten
				time.Sleep(pause)
				a.Kill()
				testkit.Must(t, a.Start(t.Context()))
				wait.NoError(t, 15*time.Second, coreAt(a).Ready)
				w.check(t, a)
			}
			testkit.Must(t, b.Start(t.Context()))
			awaitProtection(t, a, "Machine "+string(b.Name))
		})
	}
}

func TestPlanSaysWhichDataStaysUnreadable(t *testing.T) {
	tier.Integration(t)
	for drives, scheme := range map[int]string{1: "1+2", 2: "3+3"} {
		bubble.Test(t, func(t *testing.T) {
			c := startMachines(t, machines(t, true, drives, drives, drives))
			defer end(t, c)
			awaitProtection(t, c.Nodes[2], "Any one zone")
			new(written).add(t, c.Nodes[2])
			time.Sleep(2 * time.Second)
			c.Nodes[0].Kill()
			c.Nodes[1].Kill()
			time.Sleep(10 * time.Second)
			plan, err := coreAt(c.Nodes[2]).Recovery.Plan(t.Context(), "")
			warns := slices.ContainsFunc(plan.Unreadable, func(u status.UnreadableData) bool { return u.Class == "STANDARD" && u.Scheme == scheme })
			if err != nil || warns != (drives == 2) || len(plan.Unreadable) != drives-1 {
				t.Errorf("with %s, the plan has %+v (error: %v), want a warning only for STANDARD with 3+3", scheme, plan.Unreadable, err)
			}
		})
	}
}

func TestPlanDoesNotWarnOfObjectsThatAStoppedNodeHas(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, true, 1, 1, 1))
		defer end(t, c)
		lagging := c.Nodes[2]
		awaitProtection(t, lagging, "Any one zone")
		new(written).add(t, lagging)
		time.Sleep(10 * time.Second)
		testkit.Must(t, lagging.Stop())
		new(written).add(t, c.Nodes[0])
		c.Nodes[0].Kill()
		c.Nodes[1].Kill()
		testkit.Must(t, lagging.Start(t.Context()))
		time.Sleep(10 * time.Second)
		if plan, err := coreAt(lagging).Recovery.Plan(t.Context(), ""); err != nil || len(plan.Unreadable) > 0 {
			t.Errorf("the plan has %+v (error: %v), want no warning", plan.Unreadable, err)
		}
	})
}

// The state on the remaining drive is from before the store became a cluster, and only its log knows the node.
func TestPlanNamesDrivesThatOnlyTheLogKnows(t *testing.T) {
	tier.Integration(t)
	for lost := range 2 {
		bubble.Test(t, func(t *testing.T) {
			c := cores.New(cores.Options{Zones: 1, NodesPerZone: 1, Logf: t.Logf, Config: func(cfg *config.Config) {
				cfg.ClusterInit, cfg.DrivesPerZone = true, 2
			}})
			defer end(t, c)
			n := c.Nodes[0]
			testkit.Must(t, harness.MustOpen(t, harness.Options{FS: n.FS(), Dir: n.Dir, Zones: 1, DrivesPerZone: 2}).Close())
			testkit.Must(t, c.Start(t.Context()))
			awaitReady(t, n)
			time.Sleep(10 * time.Second)
			d := coreAt(n).Controller.Topology().SortedDrives()[lost]
			dir := coreAt(n).Controller.DriveDir(d)
			n.Kill()
			testkit.Must(t, errors.Join(n.FS().RemoveTree(dir), n.Start(t.Context())))
			time.Sleep(5 * time.Second)
			if plan, err := coreAt(n).Recovery.Plan(t.Context(), ""); err != nil ||
				!slices.Equal(plan.Lost, []string{string(n.Name) + ":" + d.Path}) {
				t.Fatalf("the plan names %q (error: %v), want the drive at %s", plan.Lost, err, d.Path)
			}
			recoverAt(t, n)
			wait.NoError(t, time.Minute, coreAt(n).Ready)
		})
	}
}

// wantSecondHistory checks that a node waits for an operator, that the other one reports it, and that one command
// continues with its writes.
func wantSecondHistory(t *testing.T, loser, winner *netcluster.Node, kept written) {
	t.Helper()
	wantChoice(t, loser, winner)
	testkit.Must(t, errors.Join(loser.Stop(), loser.Start(t.Context())))
	time.Sleep(10 * time.Second)
	if _, err := coreAt(loser).Recovery.Recover(t.Context(), "", nil); err == nil || !strings.Contains(err.Error(), "add --from") {
		t.Errorf("a recovery without a generation returns %v, want it to ask for --from", err)
	}
	recoverAt(t, loser)
	kept.check(t, loser)
	if time.Sleep(10 * time.Second); coreAt(winner).Controller.OtherGenerations()[loser.Name] {
		t.Errorf("%s still waits, want it to serve", loser.Name)
	}
	rejoinWaiting(t, loser)
	kept.check(t, winner)
}

// wantChoice checks that a node serves nothing, and that its status and that of the store name the command.
func wantChoice(t *testing.T, waiting, serving *netcluster.Node) {
	t.Helper()
	command := "'cairn rejoin " + string(waiting.Name) + "'"
	wait.NoError(t, time.Minute, func() error {
		time.Sleep(time.Second)
		all, own := coreAt(serving).Status(t.Context()).Conditions, coreAt(waiting).Controller.NotReady()
		if !strings.Contains(own, command) || !slices.ContainsFunc(all, func(c status.Condition) bool {
			return strings.Contains(c.Text, command) && !strings.Contains(c.Title, "unreachable")
		}) {
			return fmt.Errorf("%s says %q, and the store has the conditions %+v, want %s in both", waiting.Name, own, all, command)
		}
		return nil
	})
	if putInline(t, waiting) == nil {
		t.Errorf("%s has acknowledged a write, want it to serve nothing", waiting.Name)
	}
}

// rejoinWaiting runs 'cairn rejoin' for each node and drive that the plan lists.
func rejoinWaiting(t *testing.T, at *netcluster.Node) {
	t.Helper()
	time.Sleep(10 * time.Second)
	plan, err := coreAt(at).Recovery.Plan(t.Context(), "")
	testkit.Must(t, err)
	for _, g := range plan.Generations {
		for _, name := range g.Rejoin {
			node, dir, _ := strings.Cut(name, ":")
			wait.NoError(t, time.Minute, func() error { return coreAt(at).Recovery.Rejoin(t.Context(), topology.NodeID(node), dir) })
			time.Sleep(10 * time.Second)
		}
	}
}

func TestAncestorKeepsWritesThatTheRecoveryLacks(t *testing.T) {
	tier.Integration(t)
	for _, when := range []string{"before the recovery", "after the recovery", "never"} {
		onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
			var w, onlyOnA written
			if when == "before the recovery" {
				b.Kill()
				onlyOnA.add(t, a)
				a.Kill()
				testkit.Must(t, b.Start(t.Context()))
			} else {
				a.Kill()
			}
			recoverAt(t, b)
			w.add(t, b)
			b.Kill()
			testkit.Must(t, a.Start(t.Context()))
			continueAlone(t, a)
			awaitReady(t, a)
			if when == "after the recovery" {
				onlyOnA.add(t, a)
			}
			time.Sleep(time.Minute)
			testkit.Must(t, b.Start(t.Context()))
			w.check(t, b)
			if when == "never" {
				awaitSecondary(t, a)
			} else {
				wantSecondHistory(t, a, b, onlyOnA)
			}
		})
	}
}

func TestAbandonedRestoreLosesNoWrite(t *testing.T) {
	tier.Integration(t)
	for _, onPrimary := range []bool{true, false} {
		onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, restored, other *netcluster.Node) {
			from := backedUp(t, restored)
			var w written
			w.add(t, restored)
			restored.Kill()
			other.Kill()
			if !onPrimary {
				restored, other = other, restored
			}
			testkit.Must(t, restoreMachine(t, c, restored, from, backup.RestoreOptions{Replace: true, Lost: []string{string(other.Name)}}))
			testkit.Must(t, other.Start(t.Context()))
			if onPrimary {
				recoverAt(t, other)
			} else {
				continueAlone(t, other)
			}
			awaitReady(t, other)
			testkit.Must(t, restored.Start(t.Context()))
			time.Sleep(10 * time.Second)
			if onPrimary { // the last decision of the operator counts
				w.check(t, other)
				wantSecondHistory(t, restored, other, nil)
			} else {
				wantSecondHistory(t, other, restored, w)
			}
		})
	}
}

// A node that responds follows the restore. One that was named as lost waits for the operator.
func TestRestoreReplacesTheRecoveryThatItFinds(t *testing.T) {
	tier.Integration(t)
	for _, responds := range []bool{true, false} {
		onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
			var w written
			w.add(t, a)
			from := backedUp(t, a)
			a.Kill()
			recoverAt(t, b)
			testkit.Must(t, a.Start(t.Context()))
			awaitSecondary(t, a)
			b.Kill()
			opts := backup.RestoreOptions{Replace: true}
			if time.Sleep(5 * time.Second); responds {
				loseMetadata(t, b, path.Join(b.Dir, "disk0"))
			} else {
				a.Kill()
				opts.Lost = []string{string(a.Name)}
			}
			testkit.Must(t, errors.Join(restoreMachine(t, c, b, from, opts), b.Start(t.Context())))
			if !responds {
				testkit.Must(t, a.Start(t.Context()))
				wantChoice(t, a, b)
				rejoinWaiting(t, b)
			}
			awaitSecondary(t, a)
			w.check(t, a)
		})
	}
}

func restoreMachine(t *testing.T, c *netcluster.Cluster, n *netcluster.Node, from *backup.Backup, opts backup.RestoreOptions) error {
	host := c.Net.Host(n.Place())
	defer host.Kill()
	_, err := core.RestoreMetadata(t.Context(), machineConfig(t, c, n), core.Env{FS: n.FS(), Dial: host.Dial}, from, opts, nil)
	return err
}

// machineConfig returns the configuration of a node with one drive.
func machineConfig(t *testing.T, c *netcluster.Cluster, n *netcluster.Node) config.Config {
	cfg := config.Default()
	cfg.DataDir, cfg.Reserve = n.Dir, 1
	cfg.Node, cfg.Zone, cfg.ClusterListen, cfg.ClusterAdvertise = string(n.Name), string(n.Zone), n.Address, n.Address
	machines(t, false, slices.Repeat([]int{1}, len(c.Nodes))...).Config(&cfg)
	return cfg
}

func TestRemovedPrimaryWithAnOldCertificateAcknowledgesNothing(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		a.Kill()
		recoverAt(t, b)
		wait.NoError(t, time.Minute, func() error {
			_, err := coreAt(b).Leave(t.Context(), status.RemovalTarget{Node: string(a.Name)}, true, true)
			return err
		})
		wait.Until(t, 30*time.Minute, "the node is removed", func() bool {
			return coreAt(b).Controller.Topology().Nodes[a.Name].State == topology.NodeRemoved
		})
		old := identityOf(t, b).Pin()
		rotate(t, c)
		awaitNewAuthority(t, &netcluster.Cluster{Nodes: c.Nodes[1:]}, old)
		testkit.Must(t, a.Start(t.Context()))
		if err := putInline(t, a); err == nil || !strings.Contains(coreAt(a).Controller.NotReady(), "later cluster CA") {
			t.Errorf("a write to the former primary returns %v, want an error, and the reason in its status", err)
		}
	})
}

func TestClusterOfOneNodeSurvivesEitherOfTwoDrives(t *testing.T) {
	tier.Integration(t)
	for _, lost := range []string{"disk0", "disk1"} {
		for _, running := range []bool{true, false} {
			bubble.TestWithFailedDrive(t, func(t *testing.T) {
				c := startMachines(t, machines(t, false, 2))
				defer end(t, c)
				n := c.Nodes[0]
				var w written
				time.Sleep(10 * time.Second)
				w.add(t, n)
				if running {
					testkit.Must(t, n.FS().Rename(path.Join(n.Dir, lost), "/away"))
					time.Sleep(3 * time.Second)
				} else {
					n.Kill()
					testkit.Must(t, errors.Join(n.FS().RemoveTree(path.Join(n.Dir, lost)), n.Start(t.Context())))
					recoverAt(t, n)
				}
				w.add(t, n)
				w.check(t, n)
			})
		}
	}
}

func TestSnapshotFromBeforeTheClusterFoundsNoSecondOne(t *testing.T) {
	tier.Integration(t)
	for _, plaintext := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c := cores.New(cores.Options{Zones: 2, NodesPerZone: 1, Plaintext: plaintext, Logf: t.Logf,
				Config: func(cfg *config.Config) { cfg.ClusterInit = cfg.Node == "a1" }})
			defer end(t, c)
			n := c.Nodes[0]
			single := harness.MustOpen(t, harness.Options{FS: n.FS(), Dir: n.Dir, Zones: 1, DrivesPerZone: 1})
			testkit.Must(t, single.Close())
			image := n.FS().KillClone()
			testkit.Must(t, c.Start(t.Context()))
			awaitReady(t, c.Nodes...)
			testkit.Must(t, errors.Join(n.Stop(), n.FS().RemoveTree(n.Dir)))
			_, err := vfs.Clone(image, n.FS(), n.Dir, n.Dir, vfs.CloneSync)
			testkit.Must(t, err)
			if err := n.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "is already a cluster") {
				t.Errorf("the snapshot starts with %v, want a refusal", err)
			}
		})
	}
}

func TestEmptiedFirstNodeFoundsNoSecondCluster(t *testing.T) {
	tier.Integration(t)
	for nodes, plaintext := range map[int]bool{2: false, 3: true} { // only the larger cluster still has a leader
		bubble.Test(t, func(t *testing.T) {
			c := cores.New(cores.Options{Zones: nodes, NodesPerZone: 1, Plaintext: plaintext, Logf: t.Logf,
				Config: func(cfg *config.Config) { cfg.ClusterInit = cfg.Node == "a1" }})
			defer end(t, c)
			testkit.Must(t, c.Start(t.Context()))
			awaitReady(t, c.Nodes...)
			n := c.Nodes[0]
			time.Sleep(10 * time.Second)
			testkit.Must(t, errors.Join(n.Stop(), n.FS().RemoveTree(n.Dir)))
			for range 3 {
				time.Sleep(time.Minute)
				if err := n.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "creates no second cluster") {
					t.Fatalf("the empty node of %d starts with %v, want a refusal", nodes, err)
				}
			}
		})
	}
}

func TestFormerPrimaryThatContinuesAloneKeepsItsWrites(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1))
		defer end(t, c)
		a, b := c.Nodes[0], c.Nodes[1]
		awaitSecondary(t, b)
		a.Kill()
		recoverAt(t, b)
		b.Kill()
		testkit.Must(t, a.Start(t.Context()))
		continueAlone(t, a)
		awaitReady(t, a)
		var onlyOnA written
		onlyOnA.add(t, a)
		testkit.Must(t, b.Start(t.Context()))
		wantSecondHistory(t, a, b, onlyOnA)
	})
}

func TestMetadataOfLostNodesIsNeverSetAsideSilently(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1, 1))
		defer end(t, c)
		lost, survivor := c.Nodes[:2], c.Nodes[2]
		wantAlarms := func(want int) {
			t.Helper()
			time.Sleep(30 * time.Second)
			all := slices.DeleteFunc(coreAt(survivor).Status(t.Context()).Conditions,
				func(c status.Condition) bool { return c.Name != "metadata-set-aside" })
			if len(all) != want {
				t.Fatalf("the alarms are %+v, want %d", all, want)
			}
		}
		awaitProtection(t, survivor, "Any one machine")
		wantAlarms(0)
		survivor.Kill()
		new(written).add(t, lost[0])
		lost[0].Kill()
		lost[1].Kill()
		testkit.Must(t, survivor.Start(t.Context()))
		recoverAt(t, survivor)
		testkit.Must(t, errors.Join(lost[0].Start(t.Context()), lost[1].Start(t.Context())))
		wantAlarms(0)
		wantChoice(t, lost[0], survivor)
		wantChoice(t, lost[1], survivor)
		rejoinWaiting(t, survivor)
		wantAlarms(2)
		for _, n := range c.Nodes {
			testkit.Must(t, errors.Join(n.Stop(), n.Start(t.Context())))
		}
		wantAlarms(2)
	})
}

func TestRecoveryRepeatsTheSplitsThatItsCopyHasMissed(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		w.add(t, a)
		for _, r := range coreAt(b).Controller.Topology().Groups[topology.FirstRange].Replicas {
			coreAt(b).Groups.Distrust(r.ID, errors.New("stopped by the test"))
		}
		right, err := coreAt(a).Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
		testkit.Must(t, err)
		_, err = coreAt(a).Splits.Split(t.Context(), right, topology.Pos{Bucket: 1, Key: "zz"})
		testkit.Must(t, err)
		a.Kill()
		b.Kill()
		testkit.Must(t, b.Start(t.Context()))
		if groups := coreAt(b).Groups.Status(); len(groups) != 2 {
			t.Fatalf("the survivor has %+v, want it to have missed the splits", groups)
		}
		recoverAt(t, b)
		w.add(t, b)
		w.check(t, b)
		testkit.Must(t, a.Start(t.Context()))
		rejoinWaiting(t, b)
		awaitSecondary(t, a)
		b.Kill()
		recoverAt(t, a)
		w.check(t, a)
	})
}

func TestFormerPrimaryDoesNotRejectARecoveredSnapshot(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		var w written
		w.add(t, a)
		putBack := snapshotOf(t, b, func(string) bool { return true })
		awaitSecondary(t, b)
		a.Kill()
		putBack()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		w.add(t, b)
		testkit.Must(t, a.Start(t.Context()))
		awaitSecondary(t, a)
		testkit.Must(t, errors.Join(a.Stop(), b.Stop(), b.Start(t.Context()), a.Start(t.Context())))
		awaitSecondary(t, a)
		w.check(t, a)
	})
}
