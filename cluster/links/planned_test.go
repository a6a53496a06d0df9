package links

import (
	"fmt"
	"testing"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// plannedStore returns a store whose groups come from package placement. Each node has one drive for metadata.
func plannedStore(t testing.TB, zones []string, nodes, drives int, classes ...storage.StorageClass) *cluster.Topology {
	top := &cluster.Topology{Format: cluster.Format5, Nodes: map[cluster.NodeID]cluster.Node{}, Drives: map[storage.DriveID]cluster.Drive{}, PGs: map[storage.PGID]cluster.PG{}}
	top.Protection.Store = cluster.Level{Mode: cluster.LevelAuto, Drives: 1, Nodes: len(zones) == 1}
	var group cluster.Group
	var data []cluster.Drive
	for zi, z := range zones {
		for n := range nodes {
			node := cluster.NodeID(fmt.Sprintf("%s%02d", z, n))
			top.Nodes[node] = cluster.Node{ID: node, Zone: cluster.Zone(z), State: cluster.NodeActive}
			for i := range drives + 1 {
				d := cluster.Drive{ID: storage.DriveID{byte(zi + 1), byte(n), byte(i)}, Node: node, Zone: cluster.Zone(z), State: cluster.DriveActive}
				if i > 0 {
					data = append(data, d)
				} else if d.Label = cluster.MetaLabel; n < 3/len(zones) {
					group.Replicas = append(group.Replicas, cluster.Replica{Drive: d.ID, Voter: true})
				}
				top.Drives[d.ID] = d
			}
		}
	}
	top.Groups = map[cluster.GroupID]cluster.Group{1: group}
	for _, class := range classes {
		for _, small := range []bool{false, true} {
			p, err := placement.PlanFor(top.Protection, class, data, small)
			if err != nil {
				t.Fatal(err)
			}
			var pgs []cluster.PG
			if want, large := placement.GroupsFor(p, len(data)); large {
				pgs = placement.MorePGs(p, data, nil, want)
			} else {
				pgs = placement.BuildPGs(p, data, 64)
			}
			for _, pg := range pgs {
				pg.ID = storage.PGID(len(top.PGs) + 1)
				top.PGs[pg.ID] = pg
			}
		}
	}
	return top
}

func TestExclusionNeverLeavesOneDataDrive(t *testing.T) {
	top := plannedStore(t, []string{"a"}, 3, 1, storage.Standard)
	failed := top.Drives[storage.DriveID{1, 0, 1}]
	failed.State = cluster.DriveDown
	top.Drives[failed.ID] = failed
	faults := []cluster.LinkFault{blocked("a00", "a02"), blocked("a01", "a02")}
	if got := Decide(Facts{Topology: top, Leader: "a01", Running: setOf("a00", "a01", "a02"), Faults: faults}).Excluded; len(got) > 0 {
		t.Errorf("got the exclusion of %v, want none, because writes would have no redundancy", got)
	}
}

// BenchmarkUnreachableZone measures work for which the renewals of all sessions wait.
func BenchmarkUnreachableZone(b *testing.B) {
	top := plannedStore(b, []string{"a", "b", "c"}, 33, 12, storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.Glacier)
	f := Facts{Topology: top, Leader: "a00", Running: Nodes{}}
	for _, from := range top.Nodes {
		f.Running[from.ID] = true
		for _, to := range top.Nodes {
			if from.Zone != "c" && to.Zone == "c" {
				f.Faults = append(f.Faults, blocked(from.ID, to.ID))
			}
		}
	}
	for b.Loop() {
		Unreachable(f)
	}
}
