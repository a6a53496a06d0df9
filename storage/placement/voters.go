package placement

import (
	"cmp"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// VotersWanted is the default number of voters of a Raft group.
const VotersWanted = 5

// Voters chooses the drives for the voters of a Raft group from the active drives. The number of voters is want,
// rounded down to an odd number for which there are enough drives. If want is 0, it is VotersWanted, which is also the
// maximum. With five voters, a zone has at most two of them. If that is impossible, Voters chooses three voters in
// three zones, because these survive the loss of any zone and five would not. It prefers different zones, then
// different nodes, then fast drives. Without active drives, there are no voters.
func Voters(drives []topology.Drive, want int) (ids []storage.DriveID) {
	p := newPool(drives, func(d topology.Drive) bool { return d.State != topology.DriveDown })
	if p.total == 0 {
		return nil
	}
	if want <= 0 {
		want = VotersWanted
	}
	n := min(want, p.total, VotersWanted)
	if n%2 == 0 {
		n--
	}
	perZone := n
	switch {
	case n == 5 && p.room(2) >= 5:
		perZone = 2
	case n >= 3 && p.room(1) >= 3:
		n, perZone = 3, 1
	}
	set := chooseSet(p, perZone, n, metadataRanks(drives), nil)
	slices.SortStableFunc(set, func(a, b topology.Drive) int { return cmp.Compare(a.Zone, b.Zone) })
	for _, d := range set {
		ids = append(ids, d.ID)
	}
	return ids
}

// metadataRanks returns the costs with which chooseSet prefers fast drives.
func metadataRanks(drives []topology.Drive) map[storage.DriveID]int {
	ranks := make(map[storage.DriveID]int, len(drives))
	for _, d := range drives {
		ranks[d.ID] = d.Label.MetadataRank()
	}
	return ranks
}

// NodeVoters chooses the drives of a group's voters in a cluster, where nodes are failure domains as
// well. With three nodes or more, no node has a majority, even if that leaves three voters instead of five. With two
// nodes, one of them must have it: that is primary. Unlike Voters, it also chooses drives that are down.
func NodeVoters(drives []topology.Drive, want int, primary topology.NodeID) (ids []storage.DriveID) {
	perNode, zones := map[topology.NodeID]int{}, map[topology.Zone]bool{}
	drives = slices.Clone(drives)
	for i, d := range drives {
		perNode[d.Node]++
		zones[d.Zone], drives[i].State = true, topology.DriveActive
	}
	if len(perNode) < 2 || len(zones) >= 3 { // zones contain nodes, so no node has more voters than a zone may have
		return Voters(drives, want)
	}
	if want <= 0 {
		want = VotersWanted
	}
	fits := func(n int) bool {
		if len(perNode) == 2 {
			return perNode[primary] > n/2
		}
		places := 0
		for _, count := range perNode {
			places += min(count, n/2)
		}
		return places >= n
	}
	n := min(want, len(drives), VotersWanted)
	for n > 1 && (n%2 == 0 || !fits(n)) {
		n--
	}
	inZone, onNode := map[topology.Zone]int{}, map[topology.NodeID]int{}
	cost := func(d topology.Drive) []int {
		secondary := 1
		if d.Node == primary {
			secondary = 0
		}
		return []int{inZone[d.Zone], onNode[d.Node], secondary, d.Label.MetadataRank()}
	}
	for range n {
		d := slices.MinFunc(drives, func(a, b topology.Drive) int { return slices.Compare(cost(a), cost(b)) })
		drives = slices.DeleteFunc(drives, func(o topology.Drive) bool { return o.ID == d.ID })
		ids = append(ids, d.ID)
		inZone[d.Zone]++
		onNode[d.Node]++
	}
	return ids
}

// LocalVoters chooses the drives of a group's voters in a single-node store, where two voters survive the loss of
// either (package multiraft, pairs). So there are two with two drives. There are also two, one in each zone, if all
// drives are in two zones and want is 0: three could not survive the loss of the zone that has two of them. Otherwise
// it is Voters.
func LocalVoters(drives []topology.Drive, want int) (ids []storage.DriveID) {
	p := newPool(drives, func(d topology.Drive) bool { return d.State != topology.DriveDown })
	if want == 1 || p.total != 2 && (want != 0 || len(p.zones) != 2) {
		return Voters(drives, want)
	}
	set := chooseSet(p, max(1, 3-len(p.zones)), 2, metadataRanks(drives), nil)
	slices.SortStableFunc(set, func(a, b topology.Drive) int { return cmp.Compare(a.Zone, b.Zone) })
	return []storage.DriveID{set[0].ID, set[1].ID}
}

// VotersNeeded returns how many of its voters a group needs. Two voters can continue with either if all drives in use
// are on their node, in a cluster or not.
func VotersNeeded(t *topology.Topology, voters []topology.Drive) int {
	elsewhere := func(d topology.Drive) bool { return d.Node != voters[0].Node }
	if len(voters) == 2 && !elsewhere(voters[1]) && !slices.ContainsFunc(DrivesInUse(t), elsewhere) {
		return 1
	}
	return len(voters)/2 + 1
}
