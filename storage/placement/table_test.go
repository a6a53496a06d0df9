package placement

import (
	"fmt"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// TestSmallStoresKeepTheirGroups checks that the number of placement groups does not change for stores up to these
// sizes.
func TestSmallStoresKeepTheirGroups(t *testing.T) {
	for _, counts := range [][]int{{1}, {6}, {2, 2, 2}, {4, 4, 4}, {6, 6, 6}, {8, 8, 8}} {
		drives := drivesIn(counts...)
		for _, class := range []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.Glacier} {
			for _, small := range []bool{false, true} {
				p := mustPlan(t, class, drives, small)
				if n, large := GroupsFor(p, len(drives)); large || n != groupsLeast {
					t.Errorf("%s on %v: %d groups", p, counts, n)
				}
			}
		}
	}
}

// TestTableGrows checks that the table of a store that has become large grows to its target size. Existing groups stay
// unchanged, each drive gets about the same number of groups, and new drives are in some groups immediately.
func TestTableGrows(t *testing.T) {
	drives := drivesIn(40, 40, 40)
	for _, class := range []storage.StorageClass{storage.Standard, storage.OnezoneIA} {
		p := mustPlan(t, class, drives, false)
		have := BuildPGs(p, drives, 64)
		want, _ := GroupsFor(p, len(drives))
		if class == storage.OnezoneIA {
			want *= 10
		}
		all := slices.Concat(have, MorePGs(p, drives, have, want))
		grown := drivesIn(44, 44, 44)
		if again := MorePGs(p, drives, all, want); len(all) != want || len(again) != 0 {
			t.Fatalf("%s: %d groups, and then %d more", p, len(all), len(again))
		}
		want += want / 10
		all = slices.Concat(all, MorePGs(p, grown, all, want))
		top := topologyOf(grown, all)
		if audit := Audit(top); !audit.OK || len(all) != want {
			t.Errorf("%s: %d groups: %v", p, len(all), audit.Violations)
		}
		used, sets := map[storage.DriveID]int{}, map[string]bool{}
		for _, pg := range all[len(have):] {
			nodes := map[topology.NodeID]int{}
			for _, id := range pg.Drives {
				used[id]++
				nodes[top.Drives[id].Node]++
				if nodes[top.Drives[id].Node] > 1 {
					t.Errorf("%s: a node has two shards", p)
				}
			}
			sets[setKey(drivesOf(top, pg.Drives))] = true
		}
		if len(sets) != len(all)-len(have) {
			t.Errorf("%s: %d different sets of %d", p, len(sets), len(all)-len(have))
		}
		least := len(grown)
		for _, d := range grown {
			least = min(least, used[d.ID])
			if n := used[d.ID]; n > 2+2*p.Scheme.Shards()*want/len(grown) {
				t.Errorf("%s: drive %s is in %d groups", p, fmt.Sprint(d.ID[:2]), n)
			}
		}
		if least == 0 {
			t.Errorf("%s: a drive is in no group", p)
		}
	}
}

func drivesOf(t *topology.Topology, ids []storage.DriveID) (out []topology.Drive) {
	for _, id := range ids {
		out = append(out, t.Drives[id])
	}
	return out
}
