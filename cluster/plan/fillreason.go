package plan

import (
	"maps"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// FillReason is the reason why a position of a placement group is being filled.
type FillReason int

// Reasons for filling a position.
const (
	NotFilling  FillReason = iota // it has all shards, or its drive is down
	FillMissing                   // its drive was down, or is a new one: redundancy is missing
	FillLeaving                   // the previous drive is leaving
	FillBalance                   // the previous drive was fuller
)

// FillReasonOf returns the reason why position i of a group is being filled.
func FillReasonOf(t *topology.Topology, pg *topology.PG, i int) FillReason {
	switch {
	case pg.DirtySince[i] == 0 || !IsUp(t, pg.Drives[i]):
		return NotFilling
	case !IsVoluntaryMove(t, pg, i):
		return FillMissing
	case placement.IsLeaving(t, pg.Previous[i]):
		return FillLeaving
	}
	return FillBalance
}

// IsVoluntaryMove reports whether a position is being filled only because it was moved from one working drive to
// another.
func IsVoluntaryMove(t *topology.Topology, pg *topology.PG, i int) bool {
	return pg.DirtySince[i] == 1 && IsUp(t, pg.Previous[i])
}

// RepairTopology returns the topology that repair uses. While data movement is paused, placement groups in it need
// filling only if they lack redundancy.
func RepairTopology(t *topology.Topology) *topology.Topology {
	if !t.Paused {
		return t
	}
	urgent := *t
	urgent.PGs = maps.Clone(t.PGs)
	for id, pg := range t.PGs {
		moves, lacks := false, false
		for i := range pg.Drives {
			switch FillReasonOf(t, &pg, i) {
			case FillMissing:
				lacks = true
			case FillLeaving, FillBalance:
				moves = true
			}
		}
		if moves && !lacks {
			pg.DirtySince = make([]storage.Epoch, len(pg.DirtySince))
			urgent.PGs[id] = pg
		}
	}
	return &urgent
}
