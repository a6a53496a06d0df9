package topology

import "cairn/storage"

// Birth is the part of a committed split that describes the new group: for each of the child's replicas, it names the
// parent's replica that creates it. No other replica ever does so, and it does so only once. So no replica ID is ever
// used by two incarnations.
type Birth struct {
	Child    GroupID
	Replicas []ChildReplica
}

// ChildReplica is a replica of the child group, with the parent's replica on the same drive that creates it.
type ChildReplica struct {
	Parent, Child ReplicaID
	Drive         storage.DriveID // as known to the proposer; zero if unknown
	Voter         bool
}

// Of returns the child's replica that the given replica of the parent creates; ok is false if there is none.
func (b *Birth) Of(parent ReplicaID) (c ChildReplica, ok bool) {
	for _, r := range b.Replicas {
		if r.Parent == parent {
			return r, true
		}
	}
	return c, false
}
