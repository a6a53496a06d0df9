//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// The logs of the image reach the cuts, and the rejoin raises its start counter to the recorded one.
func TestImageFromBeforeARejoinGetsItsShardsBack(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		shards := func(n *netcluster.Node) int64 { return coreAt(n).Controller.DriveStatus()[0].Stats.Shards }
		a.Kill()
		recoverAt(t, b)
		putBack := snapshotOf(t, a, func(string) bool { return true })
		awaitSecondary(t, a)
		if all := coreAt(b).Status(t.Context()).Conditions; slices.ContainsFunc(all,
			func(c status.Condition) bool { return c.Name == "drive-rolled-back" }) {
			t.Errorf("status has the conditions %+v, want no rollback after an ordinary rejoin", all)
		}
		new(written).add(t, b)
		time.Sleep(time.Minute)
		want := shards(a)
		if want == 0 {
			t.Fatal("the drive has no shards, want some that its image lacks")
		}
		putBack()
		testkit.Must(t, a.Start(t.Context()))
		wait.NoError(t, 3*time.Minute, func() error {
			if time.Sleep(time.Second); shards(a) < want {
				return fmt.Errorf("the drive has %d shards, want %d", shards(a), want)
			}
			return nil
		})
	})
}

func TestRejoinIsNoRollbackAfterARestart(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		a.Kill()
		recoverAt(t, b)
		for range 2 {
			testkit.Must(t, a.Start(t.Context()))
			awaitSecondary(t, a)
			if all := coreAt(b).Status(t.Context()).Conditions; slices.ContainsFunc(all,
				func(c status.Condition) bool { return c.Name == "drive-rolled-back" }) {
				t.Errorf("status has the conditions %+v, want no rollback", all)
			}
			a.Kill()
		}
	})
}

// An old image has neither the later writes nor their mark, so it looks like a primary that has lost nothing.
func TestRejoinOfASnapshotOfTheFormerPrimaryKeepsTheWarningOfMissingWrites(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		putBack := snapshotOf(t, a, func(string) bool { return true })
		awaitSecondary(t, b)
		time.Sleep(time.Minute)
		b.Kill()
		new(written).add(t, a)
		putBack()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		testkit.Must(t, a.Start(t.Context()))
		time.Sleep(5 * time.Minute)
		all := coreAt(b).Status(t.Context()).Warnings
		if !slices.ContainsFunc(all, func(w string) bool { return strings.Contains(w, "writes may be missing") }) {
			t.Errorf("status has the warnings %q, want one of missing writes", all)
		}
	})
}

func TestFormerPrimaryKeepsAPartThatOnlyItHasAfterALongPartition(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, b *netcluster.Node) {
		store := coreAt(a).Objects
		upload, err := store.CreateUpload(t.Context(), harness.Account,
			&objects.CreateUploadInput{Bucket: cores.Bucket, Key: "k", Attributes: &metapb.Attributes{}})
		testkit.Must(t, err)
		time.Sleep(time.Minute)
		c.CutNode(b, false)
		time.Sleep(30 * time.Second)
		_, err = store.UploadPart(t.Context(), harness.Account, &objects.UploadPartInput{
			Bucket: cores.Bucket, Key: "k", UploadID: upload.ID, Number: 1, Body: harness.NewBody(make([]byte, 100_000)),
		})
		testkit.Must(t, err)
		time.Sleep(time.Minute)
		for range 1100 { // more entries than a returning node examines; an idle range gets one each minute
			tick := &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}
			_, err := coreAt(a).Meta.DoGroup(t.Context(), topology.FirstRange, tick)
			testkit.Must(t, err)
		}
		a.Kill()
		c.Heal()
		recoverAt(t, b)
		testkit.Must(t, a.Start(t.Context()))
		wantChoice(t, a, b)
	})
}

func TestNodeWithChangesThatTheStoreLacksLeavesOnlyAfterARejoin(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		b.Kill()
		new(written).add(t, a)
		a.Kill()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		testkit.Must(t, a.Start(t.Context()))
		wantChoice(t, a, b)
		leave := func() error {
			_, err := coreAt(b).Leave(t.Context(), status.RemovalTarget{Node: string(a.Name)}, true, true)
			return err
		}
		if err := leave(); err == nil || !strings.Contains(err.Error(), "'cairn rejoin "+string(a.Name)+"'") {
			t.Fatalf("the removal returns %v, want a refusal that names the rejoin", err)
		}
		rejoinWaiting(t, b)
		wait.NoError(t, time.Minute, leave)
	})
}

func TestStatusOfASupersededNodeShowsTheOthers(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		b.Kill()
		new(written).add(t, a)
		a.Kill()
		testkit.Must(t, b.Start(t.Context()))
		recoverAt(t, b)
		for range 2 {
			testkit.Must(t, a.Start(t.Context()))
			wantChoice(t, a, b)
			if s := coreAt(a).Status(t.Context()); len(s.Nodes) != 2 || !strings.Contains(fmt.Sprint(s.Warnings), "another generation") {
				t.Errorf("the superseded node lists %+v and warns %q, want both nodes as running", s.Nodes, s.Warnings)
			}
			a.Kill()
		}
	})
}

func TestRepeatedRecoveryFromAGenerationMovesTheCountersOfRanges(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, c *netcluster.Cluster, a, _ *netcluster.Node) {
		const era topology.Era = 129 // as after --from
		ctl := coreAt(a).Controller
		from := ctl.Generation()
		next := from.Recovered(from.Heard.Next(time.Now().UnixMilli(), 1), era, generation.Ancestor{})
		for _, call := range []controller.GenerationCall{{Promise: &controller.GenerationPromise{Next: next.ID}}, {Enter: &next}} {
			for _, n := range c.Nodes {
				_, err := ctl.CallGeneration(t.Context(), n.Name, call)
				testkit.Must(t, err)
			}
		}
		time.Sleep(30 * time.Second)
		_, err := coreAt(a).Recovery.Recover(t.Context(), from.ID.String(), nil)
		testkit.Must(t, err)
		testkit.Must(t, coreAt(a).Groups.Read(t.Context(), topology.FirstRange, func(state pebble.Reader) error {
			v, err := rangestate.NewView(state, topology.FirstRange)
			if err == nil && uint64(v.Seq()) < era.Seq(0) {
				return fmt.Errorf("the range counts %d, want at least %d", v.Seq(), era.Seq(0))
			}
			return err
		}))
	})
}
