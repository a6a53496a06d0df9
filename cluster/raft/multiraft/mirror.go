package multiraft

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Of two machines, the primary has a majority of its own, so Raft commits without the other. A recovery there would
// lose the last writes. So Propose returns a result only when a member on the other machine has the entry, too. It does
// not wait for one that is recorded as down, or has not caught up since. Status counts neither as a copy.

const (
	// mirrorPatience is how long writes wait for a member that status already shows as catching up, but that is not
	// recorded as down. Otherwise, a fault that spares the heartbeats of the secondary would stop the primary forever.
	mirrorPatience = 5 * time.Second
	mirrorPoll     = 100 * time.Millisecond // for changes of the topology, and for mirrorPatience
)

// mirrorSides names the machine of each node. It is empty unless the metadata has exactly two nodes, or two machines.
type mirrorSides map[topology.NodeID]string

func mirrorSidesOf(t *topology.Topology) mirrorSides {
	drives := placement.DrivesInUse(t)
	if sides := sidesOfDrives(drives); sides != nil {
		return sides
	}
	return sidesOfDrives(placement.Staying(t, drives)) // two machines may be left with all the metadata
}

func sidesOfDrives(drives []topology.Drive) mirrorSides {
	domains, nodes, machines := topology.NewDomains(drives), mirrorSides{}, mirrorSides{}
	for _, d := range drives {
		nodes[d.Node], machines[d.Node] = string(d.Node), domains.Machine(d.Node)
	}
	switch {
	case len(nodes) == 2:
		return nodes
	case len(slices.Compact(slices.Sorted(maps.Values(machines)))) == 2:
		return machines
	}
	return nil
}

// mirrorState decides whether writes wait for a follower. They do at the beginning of a term.
type mirrorState struct {
	mu      sync.Mutex
	lagging bool
	until   time.Time // while it lags
}

// awaited takes the follower's condition. absent means that it is down, or needs a snapshot.
func (m *mirrorState) awaited(absent, catchingUp bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case absent:
		m.lagging, m.until = true, time.Time{}
	case !catchingUp:
		m.lagging = false
	case !m.lagging:
		m.lagging, m.until = true, time.Now().Add(mirrorPatience)
	}
	return !m.lagging || time.Now().Before(m.until)
}

// mirrorOf reports whether a member may be on the other machine, whether that is certain, and whether it is recorded as
// down. With more than two nodes, a member that is not recorded yet may be on this machine.
func (r *replica) mirrorOf(id topology.ReplicaID) (possible, certain, down bool) {
	t, sides := r.h.topology.Load(), *r.h.sides.Load()
	recorded := t.Groups[r.g.id].Replicas
	i := slices.IndexFunc(recorded, func(o topology.Replica) bool { return o.ID == id })
	switch {
	case r.h.replica(id) != nil:
		return false, false, false
	case i < 0:
		return true, len(sides) == 2, false
	}
	d := t.Drives[recorded[i].Drive]
	other := len(sides) == 0 || sides[d.Node] != sides[t.Drives[r.ds.d.ID].Node] // a third machine may have joined
	return other, other, recorded[i].Lost || d.State != topology.DriveActive
}

// mirrored reports whether the other machine has a committed entry, and otherwise, whether writes wait for that.
func (r *replica) mirrored(index uint64) (has, awaited bool) {
	for _, s := range r.configuration().Servers {
		id := topology.ReplicaID(s.ID)
		possible, certain, down := r.mirrorOf(id)
		if !possible {
			continue
		}
		f := r.follower(id)
		waits := f.mirror.awaited(down || f.needsSnapshot(), r.catchingUp(id))
		if f.match.Load() < index {
			awaited = awaited || waits
		} else if certain {
			return true, false
		}
	}
	return false, awaited
}

// awaitMirror waits until the result of a committed entry may be returned. Error: OutcomeUnknown.
func (r *replica) awaitMirror(ctx context.Context, index uint64, command []byte) error {
	for len(*r.h.sides.Load()) > 0 {
		acked := r.acked.wait()
		if r.isCut.Load() {
			return errs.New(errs.OutcomeUnknown, "multiraft.propose", string(r.id), "the leader stopped")
		}
		if has, awaited := r.mirrored(index); has {
			break
		} else if !awaited {
			return r.noteUnshared(index, command)
		}
		if ctx.Err() != nil || r.lead.Load() == nil {
			return errs.New(errs.OutcomeUnknown, "multiraft.propose", string(r.id), "the other machine has not confirmed the change")
		}
		select {
		case <-acked:
		case <-time.After(mirrorPoll):
		case <-ctx.Done():
		}
	}
	return nil
}
