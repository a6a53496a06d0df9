package generation

import (
	"slices"

	"cairn/storage/topology"
)

// Replica is a replica with rows that could still act.
type Replica struct {
	Group topology.GroupID   `json:"group"`
	ID    topology.ReplicaID `json:"id"`
	Keys  Keys               `json:"keys,omitzero"` // of a range
	End   Position           `json:"end"`
	// LastWrite is the last command that is not housekeeping, or a later entry if the log no longer shows that.
	LastWrite Position `json:"last_write"`
	// LastUnmarked is the last such command for which a primary sets no mark, or a later entry. It is zero if the log has none.
	LastUnmarked Position `json:"last_unmarked,omitzero"`
	ChangedMS    int64    `json:"changed_ms,omitempty"` // of the last command; 0 if it is unknown
	Unshared     bool     `json:"unshared,omitempty"`   // it has acknowledged a write that the other machine lacks
}

// Holding is the metadata on a drive, or on the open drives of a node.
type Holding struct {
	Node       topology.NodeID // "" for a drive
	Generation ID
	Replicas   []Replica
	// TwoMachines means that the node marks the writes that it acknowledges alone, and has all replicas that may have a mark.
	TwoMachines bool
}

// Verdict is what a Holding means for a generation that supersedes it.
type Verdict struct {
	// Covered means that the generation has all writes except those in Keep, or that its operator has discarded them.
	Covered  bool
	Replaced bool               // the latter
	Keep     []topology.GroupID // ranges that no recovery has continued since, so their replicas stay in use
}

// Judge decides what a rejoin would give up.
func Judge(h Holding, g Generation) Verdict {
	var since []Ancestor
	if i := slices.IndexFunc(g.Ancestors, func(a Ancestor) bool { return a.ID == h.Generation }); i >= 0 {
		since = g.Ancestors[i:]
	}
	mirrored := len(since) > 0 && since[0].Mirrored && h.TwoMachines &&
		!slices.ContainsFunc(h.Replicas, func(r Replica) bool { return r.Unshared })
	v := Verdict{Covered: true}
	for _, r := range h.Replicas {
		first := slices.IndexFunc(since, func(a Ancestor) bool { return r.Group == topology.SystemGroup || a.touches(r.Keys.Bounds()) })
		switch {
		case first < 0 && len(since) > 0:
			v.Keep = append(v.Keep, r.Group)
		case first == 0 && mirrored && since[0].Cuts[r.Group].End.Includes(r.LastUnmarked): // the rest of its log was only in flight
			for id, cut := range since[0].Cuts {
				v.Covered = v.Covered && includes(since[1:], id, cut.End)
			}
		default:
			v.Covered = v.Covered && first >= 0 && includes(since[first:], r.Group, r.LastWrite)
		}
	}
	a, replaced := g.Replaced[h.Node]
	later := func(r Replica) bool { return !includes([]Ancestor{a}, r.Group, r.LastWrite) }
	if !v.Covered && replaced && a.ID == h.Generation && !slices.ContainsFunc(h.Replicas, later) {
		v.Covered, v.Replaced = true, true
	}
	return v
}

// includes reports whether each recovery has continued a group with an entry.
func includes(steps []Ancestor, g topology.GroupID, entry Position) bool {
	return !slices.ContainsFunc(steps, func(a Ancestor) bool {
		cut, ok := a.Cuts[g]
		return !ok || !cut.End.Includes(entry)
	})
}

// Strands reports whether a rejoin would set aside keys that the store cannot serve. They may have no other copy.
func (v Verdict) Strands(h Holding, unserved []Keys) bool {
	return slices.ContainsFunc(h.Replicas, func(r Replica) bool {
		overlaps := func(k Keys) bool { return k.Overlaps(r.Keys.Bounds()) }
		return r.Group != topology.SystemGroup && !slices.Contains(v.Keep, r.Group) && slices.ContainsFunc(unserved, overlaps)
	})
}

// Discarded returns the entry of Generation.Replaced for a restore that replaces h.
func Discarded(h Holding) Ancestor {
	a := Ancestor{ID: h.Generation, Cuts: map[topology.GroupID]Cut{}}
	for _, r := range h.Replicas {
		end := a.Cuts[r.Group].End
		a.Cuts[r.Group] = Cut{End: Position{max(end.Term, r.End.Term), max(end.Index, r.End.Index)}}
	}
	return a
}
