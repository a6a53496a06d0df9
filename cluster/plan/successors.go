package plan

import (
	"slices"

	"cairn/storage/topology"
)

// isCurrent reports whether a member works and has caught up.
func (v *View) isCurrent(id topology.ReplicaID) bool {
	return slices.ContainsFunc(v.Members, func(r Member) bool { return r.ID == id && !r.Lost && !r.CatchingUp && v.Usable(r.Drive) })
}

// awaitSuccessors returns m, unless it takes away a working replica that the group needs until others have caught up or
// returned. It then returns the move that creates the successor, or none. Every move passes through it.
func (v *View) awaitSuccessors(m Move) Move {
	current := func(r Member) bool { return v.isCurrent(r.ID) }
	i := slices.IndexFunc(v.Members, func(r Member) bool { return r.ID == m.Remove || r.ID == m.Demote })
	if m.Remove == "" && m.Demote == "" || i < 0 || !current(v.Members[i]) {
		return m
	}
	var voters, follow []Member
	committing := 0
	nodes := map[topology.NodeID]bool{} // with a current copy; all leaving drives count as one node without a name
	for _, r := range slices.Concat(v.Members[:i], v.Members[i+1:]) {
		if current(r) {
			nodes[v.drive(r.Drive).Node] = true
		}
		if !r.Voter {
			follow = append(follow, r)
			continue
		}
		voters = append(voters, r)
		committing += oneIf(current(r))
	}
	leaves := v.Members[i]
	switch {
	case leaves.Voter && !v.mayContinueWith(committing, len(voters)):
		return Move{}
	case m.Remove != "" && v.Primary != "" && len(nodes) < 2 && !nodes[v.drive(leaves.Drive).Node]:
		return v.planFollowers(voters, follow)
	}
	return m
}

// mayContinueWith reports whether a group may give up a current voter, after which it has so many. It must keep its
// quorum. It may survive fewer failures than before only if it would not survive more with all drives up. Even a pair
// needs both voters: it continues with one only if it has run with both.
func (v *View) mayContinueWith(current, voters int) bool {
	spare := func(current, voters int) int { return current - voters/2 - 1 }
	all := slices.Clone(v.Drives)
	for i := range all {
		all[i].State = topology.DriveActive
	}
	ideal := len(v.ideal(all))
	return spare(current, voters) >= max(0, min(spare(current+1, voters+1), spare(ideal, ideal)))
}
