package links

import (
	"fmt"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// plannedStore returns a store whose groups come from package placement. Each node has one drive for metadata.
func plannedStore(t testing.TB, zones []string, nodes, drives int, classes ...storage.StorageClass) *topology.Topology {
	top := &topology.Topology{
		Nodes: map[topology.NodeID]topology.Node{}, Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{},
	}
	top.Protection.Store = topology.Level{Mode: topology.LevelAuto, Drives: 1, Nodes: len(zones) == 1}
	var group topology.Group
	var data []topology.Drive
	for zi, z := range zones {
		for n := range nodes {
			node := topology.NodeID(fmt.Sprintf("%s%02d", z, n))
			top.Nodes[node] = topology.Node{ID: node, Zone: topology.Zone(z), State: topology.NodeActive}
			for i := range drives + 1 {
				d := topology.Drive{
					ID: storage.DriveID{byte(zi + 1), byte(n), byte(i)}, Node: node, Zone: topology.Zone(z), State: topology.DriveActive,
				}
				if i > 0 {
					data = append(data, d)
				} else if d.Label = topology.MetaLabel; n < 3/len(zones) {
					group.Replicas = append(group.Replicas, topology.Replica{Drive: d.ID, Voter: true})
				}
				top.Drives[d.ID] = d
			}
		}
	}
	top.Groups = map[topology.GroupID]topology.Group{1: group}
	for _, class := range classes {
		for _, small := range []bool{false, true} {
			p, err := placement.PlanFor(top.Protection, class, data, small)
			if err != nil {
				t.Fatal(err)
			}
			var pgs []topology.PG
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
	failed.State = topology.DriveDown
	top.Drives[failed.ID] = failed
	faults := []topology.LinkFault{blocked("a00", "a02"), blocked("a01", "a02")}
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
