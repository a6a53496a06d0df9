// Package loss judges what the loss of some hardware does to a store. Every statement about what may fail comes from
// Store.After. The package does no I/O: package overview describes real and planned stores to it.
//
// Shards, metadata and keys have the same form here: a part that needs some number of its copies.
package loss

import (
	"slices"

	"cairn/storage/topology"
)

// Outcome is the state of a store after a loss. A greater one is worse.
type Outcome uint8

// Outcomes.
const (
	Serves         Outcome = iota // everything stays readable without an operator
	NeedsRecover                  // some metadata has a current replica, but no quorum
	NeedsSavedKeys                // an operator must bring key files back
	LosesData
)

// Place is a drive or a data directory, with all that it depends on.
type Place struct {
	Disks   []string // it is lost with any of them; the names are unique in the store
	Node    topology.NodeID
	Machine string
	Zone    topology.Zone
	NoDrive bool   // no drive is on its disks, so they are not among the drives of a tolerance
	DataDir *Place // of its node, if that node stops without it

	AnyMachine bool // its machine is unknown, so it may be lost with each one
}

// Loss is hardware that fails at the same time. The zero value is no loss.
type Loss struct {
	Disks   []string
	Node    topology.NodeID
	Machine string
	Zone    topology.Zone
}

func (l *Loss) destroys(p *Place) bool {
	return (l.Node != "" && l.Node == p.Node) || (l.Machine != "" && (l.Machine == p.Machine || p.AnyMachine)) ||
		(l.Zone != "" && l.Zone == p.Zone) || slices.ContainsFunc(l.Disks, func(disk string) bool { return slices.Contains(p.Disks, disk) })
}

func (l *Loss) stops(p *Place) bool {
	return l.destroys(p) || p.DataDir != nil && l.destroys(p.DataDir)
}

// Copy is a complete shard, a current replica, a key file or a share of one. It needs all of its places: a shard that
// is being moved has two, because the old drive has the old data and the new one the rest.
type Copy []*Place

// Quorum holds while Need of its copies remain.
type Quorum struct {
	Copies []Copy
	Need   int
}

// spare returns how many more copies may go. It is negative if the quorum does not hold.
func (q Quorum) spare(gone func(*Place) bool) int {
	n := -q.Need
	for _, c := range q.Copies {
		if !slices.ContainsFunc(c, gone) {
			n++
		}
	}
	return n
}

// Part is something that the store needs. Any one of its quorums provides it.
type Part struct {
	quorums []Quorum
	without Outcome
}

func (p Part) spare(gone func(*Place) bool) int {
	most := -1
	for _, q := range p.quorums {
		most = max(most, q.spare(gone))
	}
	return most
}

// Store is all that a store needs, or a selection. Appending stores combines them.
type Store []Part

// Data describes a placement group.
func Data(shards Quorum) Store { return Store{{[]Quorum{shards}, LosesData}} }

// Metadata describes a Raft group. replicas include the voters.
func Metadata(voters Quorum, replicas []Copy) Store {
	return Store{{[]Quorum{voters}, NeedsRecover}, {[]Quorum{{replicas, 1}}, LosesData}}
}

// Secret describes a key that any one of the sources restores without an operator.
func Secret(exported bool, sources ...Quorum) Store {
	if exported {
		return Store{{sources, NeedsSavedKeys}}
	}
	return Store{{sources, LosesData}}
}

// After returns the worst effect of a loss on any part.
func (s Store) After(l Loss) Outcome {
	worst := Serves
	for _, p := range s {
		switch {
		case p.spare(l.stops) >= 0:
		case p.spare(l.destroys) >= 0: // enough is intact, but on nodes that lack their key files
			worst = max(worst, min(p.without, NeedsSavedKeys))
		default:
			worst = max(worst, p.without)
		}
	}
	return worst
}
