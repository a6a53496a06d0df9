package placement

import (
	"fmt"

	"cairn/storage"
	"cairn/storage/topology"
)

// Survival defines how much may be permanently lost at the same time while all the described data remains readable.
type Survival struct {
	Drives int  // this many drives, in any combination
	Zone   int  // any one zone and this many other drives; -1: no zone may be lost
	Node   bool // any one node
}

// NoTolerance returns the Survival of data that survives no loss.
func NoTolerance() Survival { return Survival{Zone: -1} }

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
		return NoTolerance()
	}
	return Survival{Drives: m / (1 + s.shared), Zone: max(min(m-s.most, (m-s.most)/(1+s.shared)), -1), Node: s.onNode <= m}
}

// Promise is what the planner aims at for a storage class with the available drives: the weaker of its erasure-coded
// shards and its copies of small chunks. Package loss judges what a store really survives.
type Promise struct {
	Shards  Survival // for data that is stored as shards, including small chunks
	Reached bool     // Shards reaches the target of the class
	Why     string   // the reason if the target is not reached
}

// PromiseOf returns the Promise of a class. The errors are those of PlanFor.
func PromiseOf(protection topology.Protection, class storage.StorageClass, drives []topology.Drive) (Promise, error) {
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
	return p, nil
}
