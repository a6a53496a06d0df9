package recovery

import (
	"slices"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/storage/topology"
)

// After any recovery, whatever could delete or expose data waits for a confirmation. The second of two copies has every
// acknowledged write, unless the first one has continued alone, and only the lost copy could prove that it has not. So the
// operator's command confirms its permissions, as the plan says, unless anything that is left shows that it was behind.

// waitsAfter returns what a recovery holds back.
func waitsAfter(confirmsAccess bool) generation.Waits {
	if confirmsAccess {
		return generation.Deletions
	}
	return generation.Access
}

// isSecondMachine reports whether the survivors are one of two machines, and nothing shows that it was behind.
func (c *Coordinator) isSecondMachine(r *assessment) bool {
	for id, n := range r.nodes {
		if n.Err == nil && r.t.Nodes[id].State == topology.NodeDown {
			return false
		}
	}
	return c.Groups.HasMirror() && r.lacksOnlyOneMachine()
}

// isSecondDrive reports whether each group of a stopped store continues with one of at most two voters, and nothing shows
// that it was behind.
func (r *assessment) isSecondDrive(s *controller.OfflineStore) bool {
	if s.Generation.State() == generation.Superseded || len(s.Images())+len(s.Rejected()) > 0 {
		return false
	}
	for _, id := range r.groups() {
		left, voters, _, _ := r.examineGroup(id)
		if len(left) == 0 || len(voters) > 2 || !slices.Contains(voters, left[0].ID) {
			return false
		}
		if s.CouldCommitWithout(id, left[0].Drive) {
			return false
		}
	}
	return true
}
