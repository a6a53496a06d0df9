package overview

import (
	"encoding/binary"
	"fmt"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
)

// Machine is a computer that a user considers for a new store. It is a zone of its own.
type Machine struct {
	Name  string
	Sizes []int64 // of its drives, in bytes
}

// predictedGroups is the number of placement groups of each kind from which Predict judges the protection.
const predictedGroups = 64

// Predict returns what a new store on some machines would offer. It lays out the store as a first start does, and then
// uses the same calculations as status. There must be at least one drive.
func Predict(machines []Machine) (status.Prediction, error) {
	t := &cluster.Topology{Drives: map[storage.DriveID]cluster.Drive{}, PGs: map[storage.PGID]cluster.PG{}}
	var out status.Prediction
	var s status.Status
	free := map[storage.DriveID]int64{}
	for _, m := range machines {
		s.Nodes = append(s.Nodes, status.Node{Name: m.Name})
		for n, size := range m.Sizes {
			d := cluster.Drive{Node: cluster.NodeID(m.Name), Zone: cluster.Zone(m.Name), Path: fmt.Sprintf("drive-%d", n+1), State: cluster.DriveActive}
			binary.BigEndian.PutUint32(d.ID[:], uint32(len(t.Drives)+1))
			t.Drives[d.ID], free[d.ID] = d, size
			s.Drives = append(s.Drives, status.Drive{ID: d.ID.String(), Node: m.Name, Path: d.Path, State: d.State.String()})
			out.RawBytes += size
		}
	}
	drives := t.SortedDrives()
	t.Protection.Store = placement.AutoLevel(drives, free)
	for _, small := range []bool{false, true} {
		p, err := placement.PlanFor(t.Protection, storage.Standard, drives, small)
		if err != nil {
			return out, err
		}
		for _, pg := range placement.BuildPGs(p, drives, predictedGroups) {
			t.PGs[storage.PGID(len(t.PGs)+1)] = pg
		}
	}
	group := status.Group{Leader: "any"}
	for _, id := range plan.ChooseVoters(drives, 0, len(machines) == 1) {
		group.Replicas = append(group.Replicas, status.Replica{Drive: id.String(), Voter: true, State: "follower"})
	}
	s.Groups = []status.Group{group}
	out.Drives, out.Machines, out.Protection = len(drives), len(machines), *Protection(Evidence{Topology: t}, &s)
	out.UnusedBytes = out.RawBytes
	for _, l := range placement.Capacity(t.Protection, storage.Standard, drives, free) {
		out.Layers = append(out.Layers, status.Layer{Scheme: l.Scheme.String(), UsableBytes: l.Bytes})
		out.UsableBytes += l.Bytes
		out.UnusedBytes -= l.Bytes / int64(l.Scheme.K) * int64(l.Scheme.Shards())
	}
	return out, nil
}
