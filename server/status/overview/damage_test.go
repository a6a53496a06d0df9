package overview

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// The status of any node shows the findings of all nodes, each shard once. Nothing counts as
// healthy while a node does not report its findings, or has not checked its data.
func TestDamageOfAllNodesIsShownOnce(t *testing.T) {
	drive := storage.DriveID{1}
	top := &topology.Topology{
		Drives: map[storage.DriveID]topology.Drive{drive: {ID: drive, State: topology.DriveActive}},
		PGs:    map[storage.PGID]topology.PG{1: {ID: 1, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{drive}}},
	}
	now := time.Unix(5000, 0)
	earlier := now.Add(-time.Hour)
	node := func(name string, d DamageReport) *NodeReport {
		d.Drives, d.Scrub.Node, d.Scrub.Ended = repair.DrivesOf(top), name, &now
		return &NodeReport{Damage: &d}
	}
	see := func(reports map[topology.NodeID]*NodeReport) (status.Redundancy, status.Drive) {
		s := status.Status{Drives: []status.Drive{{ID: drive.String()}}}
		s.Redundancy.AtRisk = &status.Risk{}
		AddDamage(top, reports, nil, &s)
		return s.Redundancy, s.Drives[0]
	}
	a := node("a", DamageReport{Counted: earlier})
	if r, _ := see(
		map[topology.NodeID]*NodeReport{"a": a, "b": node("b", DamageReport{})},
	); !r.Whole || !r.Checked.Equal(earlier) ||
		len(r.Scrub) != 2 {
		t.Errorf("all looked: %+v", r)
	}
	for name, b := range map[string]*NodeReport{"no answer": {Lost: "timeout"}, "an older release": {}, "more than it remembers": node("b", DamageReport{More: true})} {
		if r, _ := see(map[topology.NodeID]*NodeReport{"a": a, "b": b}); r.Whole || len(r.NotKnown) != 1 {
			t.Errorf("%s: got %+v, want it not healthy, with one unknown", name, r)
		}
	}
	if r, _ := see(map[topology.NodeID]*NodeReport{"b": node("b", DamageReport{})}); r.Whole || len(r.NotKnown) != 1 {
		t.Errorf("nobody has counted: %+v", r)
	}
	rot := func(places ...uint32) map[string][]uint32 { return map[string][]uint32{drive.String(): places} }
	r, d := see(map[topology.NodeID]*NodeReport{
		"a": node("a", DamageReport{Counted: now, Shards: []uint64{1, 2}, Rot: rot(1, 2, 3, 4, 5, 6)}),
		"b": node("b", DamageReport{Shards: []uint64{2, 3}, Rot: rot(5, 6, 7, 8, 9, 10)}),
	})
	if r.Whole || r.DamagedShards != 3 || d.CorruptShards != 10 || !strings.HasPrefix(d.Trouble, "10 corrupt shards found") {
		t.Errorf("two have found something: %+v, %+v", r, d)
	}
}

// The topology takes a drive for active until its node can have the failure recorded.
func TestNotHealthyWhileADriveFails(t *testing.T) {
	id := storage.DriveID{1}
	for name, c := range map[string]struct {
		recorded topology.DriveState
		told     status.Drive
	}{
		"works":     {topology.DriveActive, status.Drive{ID: id.String(), State: "active"}},
		"old image": {topology.DriveActive, status.Drive{ID: id.String(), State: "active", Fault: "holds an old image"}},
		"not found": {topology.DriveActive, status.Drive{State: "none"}},
		"down":      {topology.DriveDown, status.Drive{ID: id.String(), State: "down"}},
	} {
		top := &topology.Topology{
			Drives: map[storage.DriveID]topology.Drive{id: {ID: id, Node: "a", State: c.recorded}},
			PGs:    map[storage.PGID]topology.PG{1: {ID: 1, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{id}}},
		}
		look := &NodeReport{Drives: []status.Drive{c.told}, Damage: &DamageReport{Verified: time.Unix(5000, 0), Drives: repair.DrivesOf(top)}}
		s := status.Status{Redundancy: status.Redundancy{AtRisk: &status.Risk{}}}
		if AddDamage(top, map[topology.NodeID]*NodeReport{"a": look}, nil, &s); s.Redundancy.Whole != (name == "works") {
			t.Errorf("%s: got %+v, want it healthy only if the drive works", name, s.Redundancy)
		}
	}
}
