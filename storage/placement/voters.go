package placement

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/storage"
)

// VotersWanted is the default number of voters of a Raft group.
const VotersWanted = 5

// Voters chooses the drives for the voters of a Raft group from the active drives. The number of voters is want,
// rounded down to an odd number for which there are enough drives. If want is 0, it is VotersWanted, which is also the
// maximum. With five voters, a zone has at most two of them. If that is impossible, Voters chooses three voters in
// three zones, because these survive the loss of any zone and five would not. It prefers different zones, then
// different nodes, then fast drives. survives describes for display what the group's metadata survives. Without
// active drives, there are no voters.
func Voters(drives []cluster.Drive, want int) (ids []storage.DriveID, survives string) {
	p := newPool(drives, func(d cluster.Drive) bool { return d.State != cluster.DriveDown })
	if p.total == 0 {
		return nil, VotersText(nil, false)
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
	slices.SortStableFunc(set, func(a, b cluster.Drive) int { return compare(a.Zone, b.Zone) })
	for _, d := range set {
		ids = append(ids, d.ID)
	}
	return ids, VotersText(set, false)
}

// metadataRanks returns the costs with which chooseSet prefers fast drives.
func metadataRanks(drives []cluster.Drive) map[storage.DriveID]int {
	ranks := make(map[storage.DriveID]int, len(drives))
	for _, d := range drives {
		ranks[d.ID] = d.Label.MetadataRank()
	}
	return ranks
}

// NodeVoters chooses the drives of a group's voters in a cluster from format 4, where nodes are failure domains as
// well. With three nodes or more, no node has a majority, even if that leaves three voters instead of five. With two
// nodes, one of them must have it: that is primary. Unlike Voters, it also chooses drives that are down.
func NodeVoters(drives []cluster.Drive, want int, primary cluster.NodeID) (ids []storage.DriveID) {
	perNode, zones := map[cluster.NodeID]int{}, map[cluster.Zone]bool{}
	drives = slices.Clone(drives)
	for i, d := range drives {
		perNode[d.Node]++
		zones[d.Zone], drives[i].State = true, cluster.DriveActive
	}
	if len(perNode) < 2 || len(zones) >= 3 { // zones contain nodes, so no node has more voters than a zone may have
		ids, _ = Voters(drives, want)
		return ids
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
	inZone, onNode := map[cluster.Zone]int{}, map[cluster.NodeID]int{}
	cost := func(d cluster.Drive) []int {
		secondary := 1
		if d.Node == primary {
			secondary = 0
		}
		return []int{inZone[d.Zone], onNode[d.Node], secondary, d.Label.MetadataRank()}
	}
	for range n {
		d := slices.MinFunc(drives, func(a, b cluster.Drive) int { return slices.Compare(cost(a), cost(b)) })
		drives = slices.DeleteFunc(drives, func(o cluster.Drive) bool { return o.ID == d.ID })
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
func LocalVoters(drives []cluster.Drive, want int) (ids []storage.DriveID, survives string) {
	p := newPool(drives, func(d cluster.Drive) bool { return d.State != cluster.DriveDown })
	if want == 1 || p.total != 2 && (want != 0 || len(p.zones) != 2) {
		return Voters(drives, want)
	}
	set := chooseSet(p, max(1, 3-len(p.zones)), 2, metadataRanks(drives), nil)
	slices.SortStableFunc(set, func(a, b cluster.Drive) int { return compare(a.Zone, b.Zone) })
	return []storage.DriveID{set[0].ID, set[1].ID}, VotersText(set, true)
}

// VotersSurvive returns what a Raft group with voters on these drives survives. A majority of all voters must remain,
// or either one of two voters if the store has pairs (HasPairs). Voters on inactive drives count as already lost.
func VotersSurvive(voters []cluster.Drive, pairs bool) Survival {
	spare, zones := spareVoters(voters, pairs)
	if spare <= 0 {
		return nothing
	}
	most := 0
	for _, n := range zones {
		most = max(most, n)
	}
	nodes, onNode := map[cluster.NodeID]int{}, 0
	for _, d := range voters {
		if d.State == cluster.DriveActive {
			nodes[d.Node]++
			onNode = max(onNode, nodes[d.Node])
		}
	}
	return Survival{Drives: spare, Zone: max(spare-most, -1), Node: onNode <= spare}
}

// HasPairs reports whether a group with two voters on one node continues with either. That is so only in a single-node
// store. A cluster needs both, even if they are on the same node.
func HasPairs(t *cluster.Topology) bool { return len(t.Nodes) == 0 }

// spareVoters returns how many more voters may be lost, and the number of active voters in each zone.
func spareVoters(voters []cluster.Drive, pairs bool) (spare int, zones map[cluster.Zone]int) {
	up := 0
	zones = map[cluster.Zone]int{}
	for _, d := range voters {
		if d.State == cluster.DriveActive {
			up++
			zones[d.Zone]++
		}
	}
	return up - VotersNeeded(voters, pairs), zones
}

// VotersNeeded returns how many of its voters a group needs.
func VotersNeeded(voters []cluster.Drive, pairs bool) int {
	if pairs && len(voters) == 2 && voters[0].Node == voters[1].Node {
		return 1
	}
	return len(voters)/2 + 1
}

// VotersText describes the result of VotersSurvive in sentences, and names the zones that must not be lost.
func VotersText(voters []cluster.Drive, pairs bool) string {
	spare, zones := spareVoters(voters, pairs)
	switch up := spare + VotersNeeded(voters, pairs); {
	case len(voters) == 0:
		return "No voter is known."
	case len(voters) == 1:
		return "Its only voter must not fail."
	case spare < 0:
		return fmt.Sprintf("Too few voters are up: %d of %d.", up, len(voters))
	case spare == 0:
		return fmt.Sprintf("It needs every voter that is up (%d of %d). If one fails, the group stops.", up, len(voters))
	}
	var fatal []string
	for z, c := range zones {
		if c > spare {
			fatal = append(fatal, string(z))
		}
	}
	slices.Sort(fatal)
	drives := Survival{Drives: spare, Zone: -1}.String()
	switch node := VotersSurvive(voters, pairs).Node; {
	case len(fatal) == 0:
		return fmt.Sprintf("Any one zone, or %s, can fail.", drives)
	case len(fatal) < len(zones) && node:
		return fmt.Sprintf("Any one machine, %s, or any zone but %s can fail.", drives, strings.Join(fatal, " and "))
	case len(fatal) < len(zones):
		return fmt.Sprintf("Any zone but %s, or %s, can fail.", strings.Join(fatal, " and "), drives)
	case node:
		return fmt.Sprintf("Any one machine, or %s, can fail.", drives)
	case spare == 1:
		return "Any one drive can fail."
	}
	return fmt.Sprintf("Any %s drives can fail.", number(spare))
}
