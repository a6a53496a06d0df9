// Package lineage decides which of two copies of a metadata group continues after a recovery. Drives and nodes use the
// same function, Decide. "Two copies of the metadata" in docs/design-rules.md states the rule.
package lineage

import (
	"cmp"
	"slices"

	"cairn/cluster"
)

// recoveriesMax is how many recoveries a Lineage keeps. A copy that has missed more counts as a second history.
const recoveriesMax = 256

// Lineage lists the recoveries that have led to a replica. A new replica inherits it with its first snapshot. The zero
// value belongs to a group that was never recovered or restored, or only before format 5.
type Lineage struct {
	Restored   cluster.Era       `json:"restored,omitempty"`   // that began with the last step, if that restored a backup
	Recoveries []uint64          `json:"recoveries,omitempty"` // unique IDs, also of restores, each after those that it replaced
	Survivor   cluster.ReplicaID `json:"survivor,omitempty"`   // with which the last recovery continued
	Era        cluster.Era       `json:"era,omitempty"`        // of the store when this group was last recovered
}

// After returns the lineage of a replica that has l and is recovered.
func (l Lineage) After(recovery uint64, survivor cluster.ReplicaID, era cluster.Era) Lineage {
	kept := l.Recoveries[max(0, len(l.Recoveries)-recoveriesMax+1):]
	return Lineage{0, append(slices.Clone(kept), recovery), survivor, era}
}

// Restore returns the lineage of a replica that is created from a backup. It descends only from the copies that the
// restore has found: one that was away may have been recovered since.
func Restore(id uint64, era cluster.Era, found ...Lineage) Lineage {
	var l Lineage
	for _, f := range found {
		l.Recoveries = append(l.Recoveries, f.Recoveries...)
	}
	slices.Sort(l.Recoveries)
	l.Recoveries = slices.Compact(l.Recoveries)
	l = l.After(id, "", era)
	l.Restored = era
	return l
}

// Last returns the ID of the last recovery, which identifies the history, or 0.
func (l Lineage) Last() uint64 {
	if len(l.Recoveries) == 0 {
		return 0
	}
	return l.Recoveries[len(l.Recoveries)-1]
}

// DescendsFrom reports whether a recovery or restore has replaced o by l, directly or not.
func (l Lineage) DescendsFrom(o Lineage) bool {
	return l.Last() != o.Last() && (o.Last() == 0 || slices.Contains(l.Recoveries, o.Last()))
}

// Copy is what a drive or a node has of a group.
type Copy struct {
	Replicas []cluster.ReplicaID // that have rows and are not banned, sorted; may be empty
	Lineage  Lineage             // of Replicas
	Bans     []cluster.ReplicaID // replicas that recoveries have given up by name, in any format

	Unshared  bool  // it has acknowledged writes of clients that the other machine has not received
	Serves    bool  // its process admits clients
	ChangedMS int64 // the last command; 0 between nodes, which cannot compare it at the same moment
}

// Verdict is how one copy relates to another.
type Verdict string

// Verdicts. Each of two copies with replicas gets the opposite one.
const (
	Same       Verdict = "same"       // no recovery is between them, so Raft decides
	Descendant Verdict = "descendant" // it continues
	Ancestor   Verdict = "ancestor"   // it yields, and gets new replicas
	Wins       Verdict = "wins"       // of two histories, it continues
	Loses      Verdict = "loses"      // of two histories, it stops
)

// Decide returns the verdict on own when it meets other, and the replicas of own that must not act any more.
func Decide(own, other Copy) (Verdict, []cluster.ReplicaID) {
	banned := own.bannedBy(other)
	older, newer := len(banned) > 0, len(other.bannedBy(own)) > 0
	if len(own.Replicas) > 0 && len(other.Replicas) > 0 && own.Lineage.Last() != other.Lineage.Last() {
		banned = own.Replicas // a recovery cannot name the replicas that were created without its survivor
		older = older || !own.Lineage.DescendsFrom(other.Lineage)
		newer = newer || !other.Lineage.DescendsFrom(own.Lineage)
	}
	if len(own.Replicas) > 0 && len(other.Replicas) > 0 && own.repeatsEraOf(other) {
		older, newer = true, true
	}
	switch {
	case older && newer:
		return own.contest(own.outranks(other))
	case older && own.servesInsteadOf(other), newer && other.servesInsteadOf(own):
		return own.contest(older)
	case older && own.Unshared, newer && other.Unshared: // to replace the ancestor would give up its writes
		return own.contest(newer)
	case older:
		return Ancestor, banned
	case newer:
		return Descendant, nil
	}
	return Same, nil
}

// contest returns the result of Decide for one of two histories.
func (c Copy) contest(wins bool) (Verdict, []cluster.ReplicaID) {
	if wins {
		return Wins, nil
	}
	return Loses, c.Replicas
}

// servesInsteadOf reports whether clients use c, and o is a restore that the operator may have abandoned. A restore
// refuses while it can reach a copy that serves, so it has not replaced this one.
func (c Copy) servesInsteadOf(o Copy) bool {
	return c.Serves && o.Lineage.Restored != 0 && !o.Serves && !o.Unshared
}

// bannedBy returns the replicas of c that o bans. Bans without a replica may be left from a history that has lost, so
// they count only against a copy that knows of no recovery.
func (c Copy) bannedBy(o Copy) []cluster.ReplicaID {
	if len(o.Replicas) == 0 && len(c.Bans) > 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Replicas), func(id cluster.ReplicaID) bool { return !slices.Contains(o.Bans, id) })
}

// outranks orders two histories. One that clients use is not displaced by one that is only starting.
func (c Copy) outranks(o Copy) bool {
	if c.Serves != o.Serves {
		return c.Serves
	}
	return cmp.Or(cmp.Compare(c.ChangedMS, o.ChangedMS), cmp.Compare(c.Lineage.Last(), o.Lineage.Last()), slices.Compare(c.Replicas, o.Replicas)) > 0
}
