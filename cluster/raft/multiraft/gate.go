package multiraft

import (
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// SetTopology passes on what the system group has recorded: the format and era, and which replicas are down.
func (h *Host) SetTopology(t *topology.Topology) {
	h.topology.Store(t)
	h.sides.Store(new(mirrorSidesOf(t)))
}

// HoldWrites makes this process reject all commands with a reason, until it is called with an empty one.
func (h *Host) HoldWrites(why string) { h.hold.Store(&why) }

// WritesHeld returns the reason that HoldWrites has got.
func (h *Host) WritesHeld() string { return *h.hold.Load() }

// SetSuspended extends a hold: the replicas also serve no reads, and count towards no other replica's majority. Unlike
// a ban, this can be undone.
func (h *Host) SetSuspended(suspended bool) { h.suspended.Store(suspended) }

// Suspended returns what SetSuspended has got.
func (h *Host) Suspended() bool { return h.suspended.Load() }

// SetReadOnly permanently limits this process to the commands of the system group that let nodes serve reads.
func (h *Host) SetReadOnly() { h.readOnly.Store(true) }

func (r *replica) checkNotHeld(command []byte) error {
	if why := r.h.WritesHeld(); why != "" {
		return errs.New(errs.NotLeader, "multiraft.propose", "", why)
	}
	if r.h.readOnly.Load() {
		if c, ok := r.sm.(WriteClassifier); r.g.id != topology.SystemGroup || (ok && c.IsClientWrite(command)) {
			return errs.New(errs.AccessDenied, "", "", "this node was started with --read-generation, so it accepts no changes")
		}
	}
	return nil
}
