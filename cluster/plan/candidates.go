package plan

import (
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// VoterCandidates returns the drives that may have copies of the metadata.
func VoterCandidates(t *topology.Topology) []topology.Drive {
	return placement.Staying(t, placement.DrivesInUse(t))
}

// NewView returns the part of a view that follows from the topology, for a group with some replicas.
func NewView(t *topology.Topology, replicas []topology.Replica) *View {
	return viewOn(t, VoterCandidates(t)).ForReplicas(t, replicas)
}

// ForReplicas returns a copy of the view of a new group, for a group with some replicas. Both share their Drives.
func (v *View) ForReplicas(t *topology.Topology, replicas []topology.Replica) *View {
	v = new(*v)
	for _, r := range replicas {
		if d := t.Drives[r.Drive]; v.Pairs && d.Node != "" && d.State != topology.DriveRemoved && d.Node != v.Drives[0].Node {
			v.Pairs = false // until the other node has given its replica away
		}
	}
	return v
}

// viewOn returns the view of a new group that may use some drives.
func viewOn(t *topology.Topology, drives []topology.Drive) *View {
	v := &View{
		Drives: drives, Pairs: len(drives) > 0 && !manyNodes(drives),
		ByNode: VotersByNode(t, drives), Primary: Primary(t, drives), Layout: t.Protection.Layout,
	}
	if v.Layout.SharingHeld || len(v.Layout.Waiting) > 0 { // voters avoid shared hardware at no cost, so they do not wait
		v.Layout = placement.WithSharing(v.Layout, drives)
	}
	return v
}

// IdealReplicas returns the replicas, without IDs, that the controller would give a range if all drives worked. want is
// the configured number of voters, or 0. Existing groups may use other drives that survive the same failures.
func IdealReplicas(t *topology.Topology, want int) (replicas []topology.Replica) {
	v := viewOn(t, VoterCandidates(t))
	v.Want, v.Usable = want, func(storage.DriveID) bool { return true }
	for i := range v.Drives {
		v.Drives[i].State = topology.DriveActive
	}
	for _, id := range v.ideal(v.Drives) {
		replicas = append(replicas, topology.Replica{Drive: id, Voter: true})
		v.Members = append(v.Members, Member{Replica: replicas[len(replicas)-1]})
	}
	if m := v.planFollowers(v.Members, nil); v.Primary != "" && m.Follow {
		replicas = append(replicas, topology.Replica{Drive: m.Add})
	}
	return replicas
}
