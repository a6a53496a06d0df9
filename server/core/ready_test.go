package core

import (
	"fmt"
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// TestNotReady: a node is not ready if its clients would get status 503. This is the case if a metadata group has no
// quorum, even without a replica on this node, or if nothing can be stored durably.
func TestNotReady(t *testing.T) {
	down := func(top *topology.Topology, nodes ...string) {
		for id, d := range top.Drives {
			for _, n := range nodes {
				if string(d.Node) == n {
					d.State = topology.DriveDown
					top.Drives[id] = d
				}
			}
		}
	}
	top := func() *topology.Topology {
		top := sixNodes(t)
		g := topology.Group{ID: 7}
		for i, node := range []string{"a1", "b1", "c1"} {
			for id, d := range top.Drives {
				if string(d.Node) == node {
					g.Replicas = append(g.Replicas, topology.Replica{ID: topology.ReplicaID(rune('x' + i)), Drive: id, Voter: true})
				}
			}
		}
		top.Groups = map[topology.GroupID]topology.Group{7: g}
		return top
	}
	one := top()
	down(one, "b1")
	if err := led(one, nil); err != nil {
		t.Error("two of three are a majority:", err)
	}
	if err := writable(one); err != nil {
		t.Error(err)
	}
	two := top()
	down(two, "b1", "c1")
	if err := led(two, nil); err == nil || !strings.Contains(err.Error(), "no majority") || !strings.Contains(err.Error(), "b1") {
		t.Error(err)
	}
	if err := led(two, map[topology.GroupID]bool{7: true}); err != nil {
		t.Error("what is here is known better:", err)
	}
	down(two, "a1", "a2", "b2", "c2")
	if err := writable(two); err == nil || !strings.Contains(err.Error(), "cairn status") {
		t.Error(err)
	}
	if err := writable(&topology.Topology{PGs: map[storage.PGID]topology.PG{}}); err != nil {
		t.Error("a new store makes its groups first:", err)
	}
}

// sixNodes returns a topology with the nodes a1, a2, b1, b2, c1 and c2 in three zones, each with one drive.
func sixNodes(t *testing.T) *topology.Topology {
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	for i := range 6 {
		id, zone := storage.DriveID{byte(i + 1)}, topology.Zone(rune('a'+i/2))
		top.Drives[id] = topology.Drive{ID: id, Node: topology.NodeID(fmt.Sprint(zone, i%2+1)), Zone: zone, State: topology.DriveActive}
	}
	plan, err := placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), false)
	if err != nil {
		t.Fatal(err)
	}
	for i, pg := range placement.BuildPGs(plan, top.SortedDrives(), 100) {
		pg.ID = storage.PGID(i + 1)
		top.PGs[pg.ID] = pg
	}
	return top
}
