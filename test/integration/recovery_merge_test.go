//go:build integration

package integration

import (
	"errors"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestStoreRecoversAfterAMerge cuts the power of an idle store some time after a change of its ranges. Half of the
// drives do not come back. The logs of the others have every command.
func TestStoreRecoversAfterAMerge(t *testing.T) {
	tier.Integration(t)
	for name, change := range map[string]func(*store, topology.GroupID){
		"only split": func(*store, topology.GroupID) {},
		"merged": func(s *store, _ topology.GroupID) {
			for try := 0; s.Splits.Merge(s.Context(), topology.FirstRange) != nil; try++ {
				if time.Sleep(time.Second); try == 60 {
					s.Fatal("the ranges do not merge")
				}
			}
		},
		"merge undone": func(s *store, right topology.GroupID) {
			freeze := &metapb.FreezeOp{Generation: 1, Into: uint64(topology.FirstRange), IntoGeneration: 1}
			if _, err := s.Meta.DoGroup(s.Context(), right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Freeze{Freeze: freeze}}); err != nil {
				s.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newStore(t)
				s.open(true)
				s.put("a", 5000)
				s.put("z", 5000)
				time.Sleep(time.Minute)
				right, err := s.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				s.close()
				s.open(true)
				time.Sleep(time.Minute)
				change(s, right)
				time.Sleep(5 * time.Minute)
				s.wantAll()
				left, gone := s.survivors()
				image := s.fs.CrashClone(1)
				s.close()
				s.fs = image
				for _, dir := range gone {
					if err := errors.Join(s.fs.RemoveTree(dir), s.fs.MkdirAll(dir, 0o755)); err != nil {
						t.Fatal(err)
					}
				}

				cfg := config.Default()
				cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 3, 2
				plan, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", nil, true)
				if err != nil {
					t.Fatal(err)
				}
				for _, g := range plan.Groups {
					if g.Refused != "" {
						t.Errorf("the plan refuses: %s", g.Refused)
					}
				}
				for _, dir := range left {
					if slices.Contains(plan.Lost, dir) {
						t.Errorf("the plan lists the intact drive %s as lost", dir)
					}
				}
				for try, lost := range [][]string{gone, plan.Lost, gone} {
					if _, err = core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", lost, false); err == nil {
						break
					}
					t.Errorf("attempt %d, --lost %q: %v", try+1, lost, err)
				}
				if err == nil {
					s.open(true)
					defer s.close()
					s.wantAll()
				}
			})
		})
	}
}
