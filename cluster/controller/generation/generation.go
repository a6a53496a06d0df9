// Package generation decides which copy of the metadata continues after a recovery or a restore. It does no I/O.
// "Generations" in docs/internals/design-rules.md states the rule, and a search checks these functions against it.
//
// Each recovery or restore begins a generation, and the latest one acts. A drive of any other is superseded. It may give
// up its metadata without an operator only if Judge proves that the latest generation has all its writes.
package generation

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/storage/topology"
)

// ID identifies a generation. The zero value is the one with which a store begins.
type ID struct {
	Number int64  `json:"number"` // when it began, in Unix ms, unless an earlier generation has a later time
	Random uint32 `json:"random"`
}

// Unknown returns the generation of a drive whose record is damaged, or that a release without generations has given
// up. It is before all others.
func Unknown() ID { return ID{-1, 1<<32 - 1} }

// Next returns an ID after a. The time orders generations that know nothing of each other.
func (a ID) Next(nowMS int64, random uint32) ID { return ID{max(nowMS, a.Number+1, 1), random} }

// Compare orders all generations.
func (a ID) Compare(b ID) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Random, b.Random))
}

// After reports whether a supersedes b.
func (a ID) After(b ID) bool { return a.Compare(b) > 0 }

// String returns the name for operators.
func (a ID) String() string { return fmt.Sprintf("%08x", a.Random) }

// Latest returns the ID that supersedes all the others.
func Latest(a ID, others ...ID) ID {
	return slices.MaxFunc(append(slices.Clone(others), a), ID.Compare)
}

// ancestorsMax is how many recoveries a drive may miss. After more, it waits for an operator.
const ancestorsMax = 8

// Generation is never changed once it has begun.
type Generation struct {
	ID        ID                           `json:"id"`
	Era       topology.Era                 `json:"era,omitempty"`       // that the store must reach
	Ancestors []Ancestor                   `json:"ancestors,omitempty"` // the oldest first; a restore has none
	Replaced  map[topology.NodeID]Ancestor `json:"replaced,omitempty"`  // what the operator of a restore has discarded on each node
}

// Ancestor says how much of a generation the next one has got.
type Ancestor struct {
	ID  ID           `json:"id"`
	Era topology.Era `json:"era,omitempty"` // of the copies that continued
	// Mirrored means that the survivors had been following the primary of two machines since their start. So they are no
	// snapshots, and had every write that the primary has not marked as unshared.
	Mirrored bool `json:"mirrored,omitempty"`
	// Cuts lack the ranges that had no usable copy. The next generation does not change their keys.
	Cuts map[topology.GroupID]Cut `json:"cuts"`
	// Images are the IDs of the drives that were known to be rolled back. Only status tells them from other lost drives.
	Images []string `json:"images,omitempty"`
	Waits  Waits    `json:"waits,omitempty"` // for a confirmation of the next generation
}

// Cut is the end of the log with which a group has continued.
type Cut struct {
	End  Position `json:"end"`
	Keys Keys     `json:"keys,omitzero"` // of a range
}

// Position is an entry of a log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Includes reports whether the log that ends at p has an entry, provided that a majority has stored this in its term.
func (p Position) Includes(entry Position) bool {
	return entry.Term <= p.Term && entry.Index <= p.Index
}

// Recovered returns the generation that a recovery of g begins.
func (g Generation) Recovered(id ID, era topology.Era, from Ancestor) Generation {
	from.ID = g.ID
	kept := g.Ancestors[max(0, len(g.Ancestors)-ancestorsMax+1):]
	return Generation{id, max(era, g.Era), append(slices.Clone(kept), from), g.Replaced}
}

// Lacks reports whether the recovery that began g had no usable copy of any of these keys.
func (g Generation) Lacks(keys topology.Bounds) bool {
	return len(g.Ancestors) > 0 && !g.Ancestors[len(g.Ancestors)-1].touches(keys)
}

// Permits reports whether a group may continue with a log that ends at end. Otherwise, the cuts of g would claim writes
// that the store lacks, or let lost drives bring back keys that have changed. keys is unused for the system group.
func (g Generation) Permits(id topology.GroupID, keys topology.Bounds, end Position) bool {
	if len(g.Ancestors) == 0 {
		return false
	}
	last := g.Ancestors[len(g.Ancestors)-1]
	if cut, ok := last.Cuts[id]; ok || id == topology.SystemGroup {
		return ok && end.Includes(cut.End)
	}
	return last.encloses(keys) // it was split off since
}

// State is what a drive may do.
type State string

// States.
const (
	Current    State = "current"    // it acts
	Promised   State = "promised"   // a recovery has stopped it, and it enters the generation of that one
	Superseded State = "superseded" // it serves nothing and changes nothing
)

// Record is what a drive stores. The zero value belongs to a store that was never recovered.
type Record struct {
	Generation
	Heard    ID `json:"heard"`             // the latest of which it knows; never before its own
	Promised ID `json:"promised,omitzero"` // zero: none
}

// Entered returns the record of a drive that has just become part of g.
func Entered(g Generation) Record { return Record{Generation: g, Heard: Latest(g.ID, ID{})} }

// State returns what the drive may do.
func (r Record) State() State {
	switch {
	case !r.Heard.After(r.ID):
		return Current
	case r.Promised == r.Heard && r.Promised != ID{}:
		return Promised
	}
	return Superseded
}

// Hear returns the record after the drive has learned that a generation exists, or was promised.
func (r Record) Hear(id ID) Record {
	r.Heard = Latest(r.Heard, id)
	return r
}

// Promise stops the drive for a recovery of the generation from. ok is false if the drive cannot take part.
func (r Record) Promise(from, next ID) (_ Record, ok bool) {
	if r.ID != from || r.Heard.After(next) || !next.After(from) {
		return r, false
	}
	r.Heard, r.Promised = next, next
	return r, true
}

// Enter keeps the drive's metadata in use in the generation that it has promised. ok is false for any other.
func (r Record) Enter(g Generation) (_ Record, ok bool) {
	if r.Promised != g.ID || g.ID == (ID{}) {
		return r, false
	}
	return Entered(g).Hear(r.Heard), true
}
