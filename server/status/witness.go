package status

import "cairn/storage/topology"

// HoldsShards reports whether the space of the drive is available for objects.
func (d *Drive) HoldsShards() bool { return d.Label != topology.MetaLabel }
