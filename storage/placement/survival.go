package placement

import (
	"fmt"

	"cairn/cluster"
	"cairn/storage"
)

// Survival defines how much may be permanently lost at the same time while all the described data remains readable.
type Survival struct {
	Drives int  // this many drives, in any combination
	Zone   int  // any one zone and this many other drives; -1: no zone may be lost
	Node   bool // any one node
}

// nothing means that no loss is survived.
var nothing = Survival{Zone: -1}

// And returns what both survive.
func (s Survival) And(o Survival) Survival {
	return Survival{Drives: min(s.Drives, o.Drives), Zone: min(s.Zone, o.Zone), Node: s.Node && o.Node}
}

// String describes s for display.
func (s Survival) String() string {
	switch {
	case s.Drives == 0:
		return "nothing: no drive may be lost"
	case s.Zone > 1:
		return fmt.Sprintf("any zone and %s more drives", number(s.Zone))
	case s.Zone == 1:
		return "any zone and one more drive"
	case s.Zone == 0 && s.Drives > 1:
		return fmt.Sprintf("any zone, or any %s drives", number(s.Drives))
	case s.Zone == 0:
		return "any zone"
	case s.Node && s.Drives > 1:
		return fmt.Sprintf("any node, or any %s drives", number(s.Drives))
	case s.Node:
		return "any node"
	case s.Drives == 1:
		return "any one drive"
	}
	return fmt.Sprintf("any %s drives", number(s.Drives))
}

// survival returns what a layout survives.
func (s shape) survival() Survival {
	m := s.n - s.k
	if m == 0 {
		return nothing
	}
	return Survival{Drives: m, Zone: max(m-s.most, -1), Node: s.onNode <= m}
}

// Promise is what a storage class survives with the available drives. It is computed for the weakest form in which the
// class stores data: erasure-coded shards, copies of small chunks, and metadata, whose rows contain the smallest
// objects and are needed to find all others.
type Promise struct {
	All     Survival // for any data in the class
	Shards  Survival // for data that is stored as shards, including small chunks
	Reached bool     // Shards reaches the target of the class
	Why     string   // the reason if the target is not reached
}

// PromiseOf returns the Promise of a class. metadata is what the metadata survives, see VotersSurvive. The errors are
// those of PlanFor.
func PromiseOf(protection cluster.Protection, class storage.StorageClass, drives []cluster.Drive, metadata Survival) (Promise, error) {
	large, err := PlanFor(protection, class, drives, false)
	if err != nil {
		return Promise{}, err
	}
	small, err := PlanFor(protection, class, drives, true)
	if err != nil {
		return Promise{}, err
	}
	p := Promise{Shards: large.survival.And(small.survival), Reached: large.Reached && small.Reached, Why: large.Why}
	if large.Reached {
		p.Why = small.Why
	}
	p.All = p.Shards.And(metadata)
	return p, nil
}
