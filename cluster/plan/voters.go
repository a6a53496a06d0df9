package plan

import (
	"cmp"
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Member is a replica in the Raft configuration of a metadata group.
type Member struct {
	topology.Replica
	Lost       bool // it lost data and must not act again
	CatchingUp bool // according to the leader; also if it cannot reach the member
}

// View contains everything on which the next move of a metadata group depends.
type View struct {
	Members []Member                   // the Raft configuration, with the drives of the replicas
	Strays  []topology.Replica         // replicas on drives of this node that are not in the configuration
	Drives  []topology.Drive           // see VoterCandidates
	Usable  func(storage.DriveID) bool // reports whether a replica on this drive can work now
	Avoid   map[storage.DriveID]bool   // drives that get no replica now
	Want    int                        // number of voters; 0: as many as the drives allow
	Pairs   bool                       // two voters can continue with one
	ByNode  bool                       // nodes are failure domains: see VotersByNode
	Primary topology.NodeID            // see Primary
	Now     topology.Time              // the time of the store
	GraceMS int64                      // a drive that has been down for so many milliseconds counts as lost
	Swap    Swap                       // requested because of load or size; zero: none
	Layout  topology.Layout

	ByMedium  bool // see VotersByMedium; the other two fields matter only if it is set
	Spaces    placement.Spaces
	CopyBytes int64 // free space that a drive needs to get a copy of the group
}

// Move is one change of a metadata group. The zero value changes nothing.
type Move struct {
	Add    storage.DriveID    // the drive that gets a voter,
	As     topology.ReplicaID // if not empty, the follower on this drive that becomes the voter
	Follow bool               // the drive gets a follower instead
	Remove topology.ReplicaID
	Demote topology.ReplicaID // the voter that becomes a follower
	Why    string             // for the log
}

// Next returns the next move of the group. With followers set, and on two nodes, every node without a voter gets one
// follower. Otherwise, the group ends with only voters.
func (v *View) Next(followers bool) Move { return v.awaitSuccessors(v.next(followers)) }

func (v *View) next(followers bool) Move {
	followers = followers || v.Primary != ""
	voters, follow := []Member(nil), []Member(nil)
	for _, m := range v.Members {
		if m.Voter {
			voters = append(voters, m)
		} else {
			follow = append(follow, m)
		}
	}
	w := *v
	w.Members, w.Strays = voters, nil
	m := w.plan()
	// When a third node joins, the follower on the second one is the only other copy, so it stays until it votes.
	growing := manyNodes(v.Drives) && len(voters) < 3 && len(follow) > 0 && !m.Add.IsZero()
	switch {
	case v.Pairs && len(voters) == 1 && len(follow) > 0 && len(v.Strays) == 0:
		return v.rejoin(m, follow[0])
	case !followers && !growing:
		return v.plan()
	case !m.Add.IsZero():
		return v.promote(m, follow)
	case v.Primary != "" && v.isOnlyCopyOfItsNode(m.Remove):
		// Otherwise, the primary would have the only copy until a new follower has caught up.
		return Move{Demote: m.Remove}
	case m != Move{}:
		return m
	}
	return v.planFollowers(voters, follow)
}

// isOnlyCopyOfItsNode reports whether id is an intact member on a remaining drive, and its node has no other one.
func (v *View) isOnlyCopyOfItsNode(id topology.ReplicaID) bool {
	intact := map[topology.NodeID][]topology.ReplicaID{}
	for _, m := range v.Members {
		if d := v.drive(m.Drive); !m.Lost && !d.ID.IsZero() {
			intact[d.Node] = append(intact[d.Node], m.ID)
		}
	}
	for _, ids := range intact {
		if len(ids) == 1 && ids[0] == id {
			return true
		}
	}
	return false
}

// rejoin returns the next move of a pair that has continued without a replica, which is now a non-voter. m is the move
// of its only voter. The non-voter is the only other copy, so it stays until it votes again or has a successor.
func (v *View) rejoin(m Move, out Member) Move {
	zones := map[storage.DriveID]topology.Zone{}
	all := slices.Clone(v.Drives)
	for i := range all {
		zones[all[i].ID], all[i].State = all[i].Zone, topology.DriveActive
	}
	zone, stays := zones[out.Drive]
	switch ideal := v.ideal(all); {
	case out.Lost:
		return Move{Remove: out.ID, Why: "it lost its data"}
	case !m.Add.IsZero() && stays && zone == zones[m.Add] && v.Usable(out.Drive) && !v.Avoid[out.Drive]:
		return Move{Add: out.Drive, As: out.ID, Why: "its drive is back"}
	case m != Move{}:
		return m
	case !stays:
		return Move{Remove: out.ID, Why: "its drive is lost"}
	case len(ideal) == 1 && ideal[0] != out.Drive:
		return Move{Remove: out.ID, Why: "there are more copies than needed"}
	}
	return Move{}
}

// plan returns the next move of the voters. It adds a replica before it removes one, so that a group never has less
// redundancy than before. The only exception is a drive that still has the replica to be removed.
func (v *View) plan() Move {
	for _, s := range v.Strays {
		// This comes first: the drive of a replica that was created but never added cannot get another one.
		return Move{Remove: s.ID, Why: "the group does not have it"}
	}
	all := slices.Clone(v.Drives)
	down := map[storage.DriveID]topology.Drive{}
	for i := range all {
		if all[i].State == topology.DriveDown {
			down[all[i].ID] = all[i]
			all[i].State = topology.DriveActive // a group does not get smaller because of an outage
		}
	}
	many := manyNodes(all)
	ideal := v.ideal(all)
	zoneOf := map[storage.DriveID]topology.Zone{}
	for _, d := range all {
		zoneOf[d.ID] = d.Zone
	}

	var good, lost []Member
	used := map[topology.Zone]int{}
	host := map[storage.DriveID]bool{}
	for _, m := range v.Members {
		zone, known := zoneOf[m.Drive]
		d := down[m.Drive]
		switch {
		case !m.Voter:
			// A crash or a timeout has interrupted its move.
			return Move{Remove: m.ID, Why: "it never became a voter"}
		case !known:
			m.Lost = true
		case v.isOverdue(&d):
			m.Lost = true
		}
		host[m.Drive] = true
		if m.Lost {
			lost = append(lost, m)
			continue
		}
		good = append(good, m)
		used[zone]++
	}
	// Voters that still work go last, because the quorum may need them until then.
	slices.SortStableFunc(lost, func(a, b Member) int { return oneIf(v.isCurrent(a.ID)) - oneIf(v.isCurrent(b.ID)) })
	if many && len(lost) > 0 && len(v.Members) > len(ideal) {
		return Move{Remove: lost[0].ID, Why: "its drive is lost"} // one for one: a lost voter must not count in the majority for long
	}
	if len(good) < len(ideal) {
		if d, ok := v.candidate(ideal, host, good); ok {
			return Move{Add: d, Why: "too few copies of the metadata"}
		}
		// A working drive whose replica is lost gets a new one after the old one is removed. A replica
		// on a leaving drive works until another one has replaced it.
		for _, m := range lost {
			if _, stays := zoneOf[m.Drive]; stays && v.Usable(m.Drive) && len(good) > len(v.Members)/2 {
				return Move{Remove: m.ID, Why: "it lost its data"}
			}
		}
		return Move{}
	}
	if len(lost) > 0 {
		return Move{Remove: lost[0].ID, Why: "its drive is lost"}
	}
	if many && len(ideal) > 0 {
		return v.spread(good, len(ideal), host)
	}
	if len(good) > len(ideal) && len(ideal) > 0 {
		return Move{Remove: v.surplus(good, ideal, used, zoneOf), Why: "there are more copies than needed"}
	}
	if !many && len(ideal) > 0 {
		return v.spread(good, len(ideal), host) // the zones of the drives may have changed
	}
	return Move{}
}

// ideal returns the drives that a new group would get. Drives for metadata in other zones or nodes can cost voters. The
// group does without them if it gains nothing that the shards survive.
func (v *View) ideal(drives []topology.Drive) []storage.DriveID {
	ids := v.choose(drives)
	homes := slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !d.HoldsShards() })
	if len(homes) == len(drives) {
		return ids
	}
	zones, hosts := map[topology.Zone]bool{}, map[topology.NodeID]bool{}
	for _, d := range homes {
		zones[d.Zone], hosts[v.Layout.Host(d.Node)] = true, true
	}
	if without := v.choose(homes); len(zones) == 1 && len(hosts) != 2 && len(without) > len(ids) {
		return without
	}
	return ids
}

func (v *View) choose(drives []topology.Drive) []storage.DriveID {
	drives = placement.VoterDrives(v.Layout, drives)
	if v.ByNode && !v.Pairs {
		return placement.NodeVoters(drives, v.Want, v.Primary)
	}
	return ChooseVoters(drives, v.Want, v.Pairs)
}

// candidate returns the drive for one more voter: preferably an ideal one, in the zone and on the node with the fewest
// voters. Even during an outage, no zone gets more voters than the ideal ones have in any zone, and no node gets a
// majority that it need not have.
func (v *View) candidate(ideal []storage.DriveID, host map[storage.DriveID]bool, good []Member) (best storage.DriveID, ok bool) {
	zoneMax, nodeMax := 1, len(ideal)/2
	idealInZone, inZone := map[topology.Zone]int{}, map[topology.Zone]int{}
	idealOnNode, onNode := map[topology.NodeID]int{}, map[topology.NodeID]int{}
	for _, d := range v.Drives {
		d.Node = v.Layout.Host(d.Node)
		if slices.Contains(ideal, d.ID) {
			idealInZone[d.Zone]++
			idealOnNode[d.Node]++
			zoneMax, nodeMax = max(zoneMax, idealInZone[d.Zone]), max(nodeMax, idealOnNode[d.Node])
		}
		if slices.ContainsFunc(good, func(m Member) bool { return m.Drive == d.ID }) {
			inZone[d.Zone]++
			if v.ByNode {
				onNode[d.Node]++
			}
		}
	}
	var bestCost []int
	set := v.drivesOf(good)
	for _, d := range v.Drives {
		onHost := onNode[v.Layout.Host(d.Node)]
		if host[d.ID] || !v.Usable(d.ID) || v.Avoid[d.ID] || inZone[d.Zone] >= zoneMax || onHost >= nodeMax {
			continue
		}
		cost := []int{inZone[d.Zone], onHost, oneIf(v.rankOfNew(d) == rankFull), v.onDiskOf(d, set), v.rankOfNew(d), oneIf(!slices.Contains(ideal, d.ID))}
		if !ok || slices.Compare(cost, bestCost) < 0 {
			best, bestCost, ok = d.ID, cost, true
		}
	}
	return best, ok
}

// surplus returns the voter that is needed least: in the zone with the most voters, on a drive that is down, shares
// its disk, is slow, is being swapped or is not ideal.
func (v *View) surplus(
	good []Member, ideal []storage.DriveID, used map[topology.Zone]int, zoneOf map[storage.DriveID]topology.Zone,
) topology.ReplicaID {
	worst, worstCost, set := good[0], []int(nil), v.drivesOf(good)
	for i, m := range good {
		cost := []int{used[zoneOf[m.Drive]], oneIf(!v.Usable(m.Drive)), v.onDiskOf(set[i], set), v.rank(set[i]), oneIf(m.Drive == v.Swap.From), oneIf(!slices.Contains(ideal, m.Drive))}
		if slices.Compare(cost, worstCost) > 0 {
			worst, worstCost = m, cost
		}
	}
	return worst.ID
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// drive returns one of v.Drives, or the zero value.
func (v *View) drive(id storage.DriveID) (d topology.Drive) {
	for i := range v.Drives {
		if v.Drives[i].ID == id {
			return v.Drives[i]
		}
	}
	return d
}

// drivesOf returns the drives of some members.
func (v *View) drivesOf(members []Member) (set []topology.Drive) {
	for _, m := range members {
		set = append(set, v.drive(m.Drive))
	}
	return set
}

// imbalance returns how unevenly drives are distributed over zones and, with less weight, over nodes.
func imbalance(ds []topology.Drive) (n int) {
	zones, nodes := map[topology.Zone]int{}, map[topology.NodeID]int{}
	for _, d := range ds {
		zones[d.Zone]++
		nodes[d.Node]++
	}
	for _, c := range zones {
		n += 100 * c * c
	}
	for _, c := range nodes {
		n += c * c
	}
	return n
}

// imbalance also counts the drives that are not on the primary node. That only decides which of two nodes has the
// majority.
func (v *View) imbalance(ds []topology.Drive) int {
	n := imbalance(ds)
	for _, d := range ds {
		if v.Primary != "" && d.Node != v.Primary {
			n++
		}
	}
	if len(v.Layout.Hosts) == 0 {
		return n
	}
	hosts := slices.Clone(ds) // they weigh less than zones, and more than the disks that their nodes may share
	for i, d := range ds {
		hosts[i].Node = v.Layout.Host(d.Node)
		n += 10 * v.onDiskOf(d, ds)
	}
	n += 1000 * imbalance(hosts)
	return n
}

// spread returns a move that distributes the voters better over zones and nodes, or else puts one on a faster drive. It
// adds a voter if that improves the set, and removes the voter that contributes least. There are at least want
// voters.
func (v *View) spread(good []Member, want int, host map[storage.DriveID]bool) Move {
	byID := map[storage.DriveID]topology.Drive{}
	for _, d := range v.Drives {
		byID[d.ID] = d
	}
	set := v.drivesOf(good)
	without := func(set []topology.Drive) (at int) {
		var best []int
		for i, d := range set {
			// Among equal voters, remove one that does not work now.
			c := []int{v.imbalance(slices.Concat(set[:i], set[i+1:])), oneIf(v.Usable(d.ID)), -v.onDiskOf(d, set), -v.rank(d), oneIf(d.ID != v.Swap.From)}
			if best == nil || slices.Compare(c, best) < 0 {
				best, at = c, i
			}
		}
		return at
	}
	if len(good) > want {
		at := without(set)
		rest := slices.Concat(set[:at], set[at+1:])
		if working := slices.DeleteFunc(rest, func(d topology.Drive) bool { return !v.Usable(d.ID) }); len(working) <= (len(set)-1)/2 {
			return Move{} // the group would stop until the others are back
		}
		return Move{Remove: good[at].ID, Why: "there are more copies than needed"}
	}
	if len(good) < want {
		return Move{}
	}
	best, add := []int{v.imbalance(set), 0, 0}, storage.DriveID{}
	outage := slices.ContainsFunc(set, func(d topology.Drive) bool { return !v.Usable(d.ID) })
	for _, d := range v.Drives {
		if host[d.ID] || !v.Usable(d.ID) || v.Avoid[d.ID] {
			continue
		}
		with := append(slices.Clone(set), d)
		at := without(with)
		if at == len(with)-1 {
			continue
		}
		after := slices.Concat(with[:at], with[at+1:])
		sharing := v.onDiskOf(d, after) - v.onDiskOf(with[at], set)
		if v.rankOfNew(d) == rankFull {
			sharing = max(sharing, 0) // a separate disk is not worth stopping the writes
		}
		if c := []int{v.imbalance(after), sharing, v.rankOfNew(d) - v.rank(with[at])}; slices.Compare(c, best) < 0 {
			best, add = c, d.ID
		}
	}
	switch {
	case add.IsZero():
		return v.beginSwap(set, byID, host)
	case best[0] < v.imbalance(set):
		return Move{Add: add, Why: "the replicas are less spread out than they could be"}
	case outage:
		return Move{} // one more voter would raise the majority while one is missing
	}
	return Move{Add: add, Why: "another drive is faster, has more space or is on a separate disk"}
}

// beginSwap returns the move that adds the new voter of the requested swap, if all voters work and remain as spread out
// and as fast as they are. spread then removes the old one.
func (v *View) beginSwap(set []topology.Drive, byID map[storage.DriveID]topology.Drive, host map[storage.DriveID]bool) Move {
	from := slices.IndexFunc(set, func(d topology.Drive) bool { return d.ID == v.Swap.From })
	to, known := byID[v.Swap.To]
	if from < 0 || !known || host[to.ID] || !v.allowsSwap(set, from, to) {
		return Move{}
	}
	return Move{Add: to.ID, Why: "the load or size of the ranges has changed"}
}

// allowsSwap reports whether a drive without a replica may replace set[from] among the drives of the voters.
func (v *View) allowsSwap(set []topology.Drive, from int, to topology.Drive) bool {
	if !v.Usable(to.ID) || v.Avoid[to.ID] || v.rankOfNew(to) > v.rank(set[from]) {
		return false
	}
	after := slices.Clone(set)
	after[from] = to
	return v.imbalance(after) <= v.imbalance(set) && v.onDiskOf(to, after) <= v.onDiskOf(set[from], set) &&
		!slices.ContainsFunc(set, func(d topology.Drive) bool { return !v.Usable(d.ID) })
}

// promote changes a move that adds a voter: if the same node has a follower, that becomes the voter, because it already
// has the state. A follower on a slower drive does not: it would be the next voter to be removed.
func (v *View) promote(m Move, follow []Member) Move {
	to := v.drive(m.Add)
	onNode := slices.DeleteFunc(slices.Clone(v.Drives), func(d topology.Drive) bool { return d.Node != to.Node })
	for _, f := range follow {
		for _, d := range onNode {
			if d.ID == f.Drive && v.rank(d) <= v.rankOfNew(to) && !f.Lost && v.Usable(d.ID) && !v.Avoid[d.ID] {
				return Move{Add: d.ID, As: f.ID, Why: m.Why}
			}
		}
	}
	return m
}

// planFollowers returns the next move of the followers.
func (v *View) planFollowers(voters, follow []Member) Move {
	nodeOf := map[storage.DriveID]topology.NodeID{}
	for _, d := range v.Drives {
		nodeOf[d.ID] = d.Node
	}
	served := map[topology.NodeID]bool{}
	for _, m := range voters {
		served[nodeOf[m.Drive]] = true
	}
	for _, m := range follow {
		node, known := nodeOf[m.Drive]
		switch {
		case !known || m.Lost:
			return Move{Remove: m.ID, Why: "its drive is lost"}
		case served[node]:
			return Move{Remove: m.ID, Why: "its node has another copy"}
		case !v.Usable(m.Drive) && slices.ContainsFunc(v.Drives, func(d topology.Drive) bool { return d.Node == node && v.Usable(d.ID) }):
			return Move{Remove: m.ID, Why: "another drive of its node takes over"}
		}
		served[node] = true
	}
	for _, d := range v.fastestFirst() {
		if !served[d.Node] && v.Usable(d.ID) && !v.Avoid[d.ID] {
			return Move{Add: d.ID, Follow: true, Why: "its node has no copy"}
		}
	}
	return Move{}
}

// Primary returns the node that has the majority of every group if the drives are on exactly two nodes.
// Otherwise, it returns "". If the groups had their majorities on different nodes, neither node could fail.
//
// It is the node with more drives, because that allows more voters, but never a witness. Drives for metadata do not
// count: adding one for speed must not change which node may fail. Between equal nodes, the majority stays where the
// system group has it.
func Primary(t *topology.Topology, drives []topology.Drive) topology.NodeID {
	type rank struct{ drives, voters, working int }
	nodes := map[topology.NodeID]rank{}
	for _, d := range drives {
		n := nodes[d.Node]
		if d.HoldsShards() {
			n.drives++
		}
		for _, r := range t.Groups[topology.SystemGroup].Replicas {
			if r.Voter && r.Drive == d.ID {
				n.voters++
				if !r.Lost && d.State == topology.DriveActive { // decides while a voter is being replaced
					n.working++
				}
			}
		}
		nodes[d.Node] = n
	}
	if len(nodes) != 2 {
		return ""
	}
	return slices.MaxFunc(slices.Sorted(maps.Keys(nodes)), func(x, y topology.NodeID) int {
		a, b := nodes[x], nodes[y]
		return cmp.Or(a.drives-b.drives, a.voters-b.voters, a.working-b.working)
	})
}

// VotersByNode reports whether a cluster with these drives spreads its voters over nodes. That can cost voters, and
// gains nothing while the shards do not survive a node. So with three or more nodes, it needs a level that spreads the
// shards over nodes or zones, or a witness.
func VotersByNode(t *topology.Topology, drives []topology.Drive) bool {
	nodes := map[topology.NodeID]bool{} // true if it holds shards
	for _, d := range drives {
		nodes[d.Node] = nodes[d.Node] || d.HoldsShards()
	}
	witness := slices.ContainsFunc(drives, func(d topology.Drive) bool { return !nodes[d.Node] })
	if len(nodes) < 3 || witness {
		return true
	}
	p, err := placement.PlanFor(t.Protection, storage.Standard, drives, true)
	return err == nil && placement.HasLevel(t, storage.Standard) && p.Domain != placement.NoDomain
}

// IsWitness reports whether a node has drives, but none for shards.
func IsWitness(t *topology.Topology, node topology.NodeID) (witness bool) {
	for _, d := range t.Drives {
		if d.Node == node && d.State != topology.DriveRemoved {
			if d.HoldsShards() {
				return false
			}
			witness = true
		}
	}
	return witness
}

// ChooseVoters returns the drives for a group's voters on one node, or in a cluster without VotersByNode. pairs is set
// if two voters can continue with one.
func ChooseVoters(drives []topology.Drive, want int, pairs bool) (ids []storage.DriveID) {
	if pairs {
		return placement.LocalVoters(drives, want)
	}
	return placement.Voters(drives, want)
}

// manyNodes reports whether drives are on more than one node.
func manyNodes(ds []topology.Drive) bool {
	return slices.ContainsFunc(ds, func(d topology.Drive) bool { return d.Node != ds[0].Node })
}
