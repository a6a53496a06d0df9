package overview

import (
	"cmp"
	"strings"

	"cairn/server/status"
	"cairn/storage/topology"
)

// IsRemoved reports whether a removal has ended for a name that ResolveRemovals does not find. self is the node that
// received the request.
func IsRemoved(t *topology.Topology, self topology.NodeID, who status.RemovalTarget) bool {
	node := cmp.Or(topology.NodeID(who.Node), self)
	if who.Drive == "" {
		for _, n := range t.Nodes {
			if n.State == topology.NodeRemoved && ((who.Zone == "" && n.ID == node) || (who.Zone != "" && string(n.Zone) == who.Zone)) {
				return true
			}
		}
		return false
	}
	retired := false
	for _, d := range t.Drives {
		// Drives in the data directory are recorded with a relative path.
		named := d.Path == who.Drive || strings.HasSuffix(who.Drive, "/"+d.Path) || strings.HasSuffix(d.Path, "/"+who.Drive) ||
			(len(who.Drive) >= 8 && strings.HasPrefix(d.ID.String(), who.Drive))
		if d.Node == node && named {
			if d.State != topology.DriveRemoved {
				return false // the name is ambiguous, and the operator must not take a drive in use for a retired one
			}
			retired = retired || d.Leaving
		}
	}
	return retired
}
