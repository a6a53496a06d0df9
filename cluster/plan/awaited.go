package plan

import (
	"slices"

	"cairn/storage/topology"
)

// AwaitsVoter reports whether a group will regain a voter that it lacks because of a node, without help from an
// operator. v.Members must be the voters. broken has the drives of those that are on the node and do not run.
func (v *View) AwaitsVoter(node topology.NodeID, broken []topology.Drive) bool {
	mayReturn := func(d topology.Drive) bool { return d.State != topology.DriveRemoved && !v.isOverdue(&d) }
	if slices.ContainsFunc(broken, mayReturn) {
		return true
	}
	m := v.Next(false)
	switch {
	case m == Move{} || m.Follow:
		return false
	case len(broken) > 0:
		return true
	}
	// A drive gets a new voter only after its lost one was removed, so for a moment, none is recorded on the node.
	return !m.Add.IsZero() && v.drive(m.Add).Node == node && len(v.Members) < len(v.ideal(v.Drives))
}
