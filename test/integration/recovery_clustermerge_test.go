//go:build integration

package integration

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// recordAhead freezes a range for the first one, and has the system group record the outcome of a step that no range
// has taken. That is what a node has whose replica of the range has missed the step.
func recordAhead(ctx context.Context, n *core.Core, right topology.GroupID, outcome *metapb.SysGroup) error {
	m := topology.Merge{Generation: 1, Right: right, RightGeneration: 1}
	if _, err := n.Groups.ConfirmMerge(ctx, topology.FirstRange, m); err != nil {
		return err
	}
	freeze := &metapb.FreezeOp{Generation: 1, Into: uint64(topology.FirstRange), IntoGeneration: 1}
	for _, cmd := range []*metapb.RangeCommand{{Op: &metapb.RangeCommand_Freeze{Freeze: freeze}}, {Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}} {
		if _, err := n.Meta.DoGroup(ctx, right, cmd); err != nil {
			return err
		}
	}
	m.RightGeneration++
	if _, err := n.Groups.ConfirmMerge(ctx, topology.FirstRange, m); err != nil {
		return err
	}
	_, err := n.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutRanges{PutRanges: &metapb.PutRangesOp{Ranges: []*metapb.SysGroup{outcome}}}})
	return err
}

// TestClusterRecoversAfterAMerge cuts the power of an idle cluster five minutes after a change of its ranges. Only one
// of the three nodes comes back. Its logs have every command, or those of a range lack the last steps of a merge.
func TestClusterRecoversAfterAMerge(t *testing.T) {
	tier.Integration(t)
	for _, change := range []string{"only split", "merged", "merge undone", "merge missing", "thaw missing"} {
		t.Run(change, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Plaintext: true, Workers: true})
				defer end(t, c)
				atLeader := func(fn func(*core.Core) error) {
					t.Helper()
					for try := 0; !slices.ContainsFunc(c.Nodes, func(n *netcluster.Node) bool { return fn(n.Process().(cores.Node).Core) == nil }); try++ {
						if time.Sleep(time.Second); try == 30 {
							t.Fatal("no node does it")
						}
					}
				}
				for _, key := range []string{"a", "z"} {
					if err := c.Stores()[0].Put(ctx, key, []byte(key), linear.Condition{}); err != nil {
						t.Fatal(err)
					}
				}
				var right topology.GroupID
				atLeader(func(n *core.Core) (err error) {
					right, err = n.Splits.Split(ctx, topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
					return err
				})
				time.Sleep(time.Minute)
				atLeader(func(n *core.Core) (err error) {
					switch change {
					case "merged":
						return n.Splits.Merge(ctx, topology.FirstRange)
					case "merge undone": // the first two steps of a merge; the splitter settles it
						m := topology.Merge{Generation: 1, Right: right, RightGeneration: 1}
						if _, err = n.Groups.ConfirmMerge(ctx, topology.FirstRange, m); err == nil {
							freeze := &metapb.FreezeOp{Generation: 1, Into: uint64(topology.FirstRange), IntoGeneration: 1}
							_, err = n.Meta.DoGroup(ctx, right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Freeze{Freeze: freeze}})
						}
					case "merge missing":
						return recordAhead(ctx, n, right, &metapb.SysGroup{Id: uint64(topology.FirstRange), Generation: 2, Absorbed: uint64(right)})
					case "thaw missing":
						return recordAhead(ctx, n, right, &metapb.SysGroup{Id: uint64(right), Generation: 5, Start: &metapb.PosPB{Bucket: 1, Key: []byte("m")}})
					}
					return err
				})
				if time.Sleep(time.Second); !strings.HasSuffix(change, "missing") {
					time.Sleep(5 * time.Minute)
				}
				for _, n := range c.Nodes {
					n.Kill()
				}
				left := c.Nodes[2]
				if err := left.Start(ctx); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				n, lost := left.Process().(cores.Node).Core, []string{string(c.Nodes[0].Name), string(c.Nodes[1].Name)}
				plan, err := n.Recovery.Plan(ctx, "")
				if err != nil || !slices.Equal(plan.Lost, lost) {
					t.Errorf("the plan lists %q as lost: %v", plan.Lost, err)
				}
				for _, g := range plan.Groups {
					if g.Refused != "" {
						t.Errorf("the plan refuses: %s", g.Refused)
					}
				}
				for try, names := range [][]string{lost, plan.Lost, lost} {
					if _, err = n.Recovery.Recover(ctx, "", names); err == nil {
						break
					}
					t.Errorf("attempt %d, --lost %q: %v", try+1, names, err)
					time.Sleep(time.Minute)
				}
				time.Sleep(time.Minute)
				for _, key := range []string{"a", "z"} {
					if got, err := c.Stores(left)[0].Get(ctx, key); err != nil || string(got) != key {
						t.Errorf("%s: got %q (%v), want its key as its content", key, got, err)
					}
				}
			})
		})
	}
}
