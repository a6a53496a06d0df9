package plan

import (
	"slices"

	"cairn/cluster"
)

// awaitSuccessors returns m, unless it takes away a working replica that the group needs until others have caught up.
// It then returns the move that creates the successor, or none.
func (v *View) awaitSuccessors(m Move) Move {
	current := func(r Member) bool { return !r.Lost && !r.CatchingUp && v.Usable(r.Drive) }
	i := slices.IndexFunc(v.Members, func(r Member) bool { return r.ID == m.Remove || r.ID == m.Demote })
	if m.Remove == "" && m.Demote == "" || i < 0 || !current(v.Members[i]) {
		return m
	}
	var voters, follow []Member
	committing, lagging := 0, false
	nodes := map[cluster.NodeID]bool{} // with a current copy; all leaving drives count as one node without a name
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
		lagging = lagging || r.CatchingUp && !r.Lost && v.Usable(r.Drive)
	}
	leaves := v.Members[i]
	switch {
	case leaves.Voter && lagging && committing <= len(voters)/2:
		return Move{}
	case m.Remove != "" && v.Primary != "" && len(nodes) < 2 && !nodes[v.drive(leaves.Drive).Node]:
		return v.planFollowers(voters, follow)
	}
	return m
}
