package controller

import (
	"slices"

	"cairn/cluster"
	"cairn/cluster/generation"
)

// A recovery cannot know whether the lost nodes have acknowledged later writes. The former primary of two machines can
// prove that it has not, because every committed command is on one of its replicas.

// losslessRejoin is the memory of such a proof.
type losslessRejoin struct {
	into   generation.ID
	before *cluster.Topology // as the node had it until then
}

// provesNoLoss reports whether a verdict shows that the recovery that began latest has lost no write, and that the store
// kept no data of an earlier loss. t is the topology of the node that was judged.
func provesNoLoss(held generation.Holding, v generation.Verdict, latest generation.Generation, t *cluster.Topology) bool {
	last := len(latest.Ancestors) - 1
	if !v.Covered || v.Replaced || len(v.Keep) > 0 || last < 0 || latest.Ancestors[last].ID != held.Generation || t.KeepMS != 0 {
		return false
	}
	for _, g := range t.Groups {
		judged := map[bool]int{}
		for _, r := range g.Replicas {
			if r.Voter {
				judged[slices.ContainsFunc(held.Replicas, func(own generation.Replica) bool { return own.ID == r.ID })]++
			}
		}
		if judged[true] <= judged[false] {
			return false
		}
	}
	return len(t.Groups) > 0
}

// LostNoWrite reports whether this node has proof that the only reason for Topology.KeepMS is a recovery that has lost no
// acknowledged write.
func (h *histories) LostNoWrite() bool {
	proof, now, t := h.lossless.Load(), h.drives.generations.Generation(), h.view.Topology()
	if proof == nil || proof.into != now.ID || now.State() != generation.Current || cluster.EraOf(t.Version) < now.Era {
		return false
	}
	for id, d := range t.Drives { // a rollback, or the rejoin of another drive, may have lost writes since
		if d.RolledBackMS != proof.before.Drives[id].RolledBackMS && !h.drives.isComparedForRejoin(d) {
			return false
		}
	}
	return true
}

// ForgetLostNoWrite makes LostNoWrite return false.
func (h *histories) ForgetLostNoWrite() { h.lossless.Store(nil) }
