package multiraft

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// If a drive were full, its state would fail, and with it every replica on the drive. Because drives fill up evenly,
// most voters of a group would fail at the same time. So a leader rejects commands that grow the state unless a majority
// of the voters run and have their reserve (design rule 19). Commands that remove data continue to work.
//
// The reserve is there for the metadata, so a voter on a fuller drive uses it for entries and snapshots. Only with its
// last eighth, it gets no more entries while a majority has more space, so that its drive stays open for reads and
// deletes. It counts as catching up meanwhile.

// Space is how much free space a drive has left.
type Space int32

// Levels of free space. A leader learns those of its voters with their responses.
const (
	SpaceEnough  Space = iota
	SpaceReserve       // below the reserve, or too little for a compaction
	SpaceLast          // below half of it
	SpaceOut           // below an eighth of it
)

const (
	spaceEvery = time.Second      // between checks
	spaceFresh = 10 * time.Second // how long a report about a voter in another process is valid
)

// heardSpace is the last report about a replica in another process.
type heardSpace struct {
	low Space
	at  time.Time
}

// watchSpace checks the drive's free space until the drive is closed or has failed.
func (ds *driveStore) watchSpace() {
	tick := pulse.NewTicker(spaceEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			ds.lookAtSpace()
		case <-ds.closing:
			return
		case <-ds.failed:
			return
		}
	}
}

func (ds *driveStore) lookAtSpace() {
	free, reserve, err := ds.d.Space()
	low := SpaceEnough
	switch {
	case err != nil: // a write will show the problem
	case free < reserve/8:
		low = SpaceOut
	case free < reserve/2:
		low = SpaceLast
	case free < reserve || ds.state.LacksSpace() || ds.log.Engine().LacksSpace():
		low = SpaceReserve
	}
	if was := Space(ds.low.Swap(int32(low))); (was == SpaceEnough) != (low == SpaceEnough) {
		if low == SpaceEnough {
			ds.h.driveLogger(ds.d).Info("drive above reserve again, accepting metadata growth")
		} else {
			ds.h.driveLogger(ds.d).Warn("drive below reserve, rejecting metadata growth", "free", free, "reserve", reserve)
		}
	}
	if low != SpaceEnough {
		ds.h.noteLow()
	}
}

// noteLow records that a drive is below its reserve. As long as all drives have space, proposals need not check each
// voter.
func (h *Host) noteLow() { h.lowUntil.Store(time.Now().Add(spaceFresh).UnixNano()) }

// SpaceOf returns how much free space the drive of a local replica has left, or SpaceEnough if the replica is not in
// this process.
func (h *Host) SpaceOf(id topology.ReplicaID) Space {
	if r := h.replica(id); r != nil {
		return Space(r.ds.low.Load())
	}
	return SpaceEnough
}

// NoteSpace records what a replica in another process reported about its drive. A report that is not repeated expires
// after ten seconds.
func (h *Host) NoteSpace(id topology.ReplicaID, low Space) {
	if low == SpaceEnough {
		if _, ok := h.spaces.Load(id); ok {
			h.spaces.Delete(id)
		}
		return
	}
	h.spaces.Store(id, heardSpace{low, time.Now()})
	h.noteLow()
}

// knownSpace returns the latest report about the drive of a replica in any process.
func (h *Host) knownSpace(id topology.ReplicaID) Space {
	if v, ok := h.spaces.Load(id); ok && h.replica(id) == nil {
		if heard := v.(heardSpace); time.Since(heard.at) < spaceFresh {
			return heard.low
		}
		h.spaces.Delete(id)
	}
	return h.SpaceOf(id)
}

// groupSpace returns the space of the fullest voter that the group needs for a commit. r must lead. A voter that needs a
// snapshot does not count: it may have no room for it, so it cannot take the place of a fuller one.
func (r *replica) groupSpace() Space {
	if r.h.lowUntil.Load() < time.Now().UnixNano() {
		return SpaceEnough
	}
	voters, running := r.voters(), []Space(nil)
	for _, id := range voters {
		low := r.h.knownSpace(id)
		if id == r.id || (!r.follower(id).needsSnapshot() && (low != SpaceEnough || r.keepsUp(id))) {
			running = append(running, low)
		}
	}
	if len(running) == 0 {
		return SpaceEnough
	}
	needed := len(voters)/2 + 1
	if len(*r.h.sides.Load()) > 0 { // a write waits for both machines: see mirror.go
		needed = len(voters)
	}
	slices.Sort(running)
	return running[min(needed, len(running))-1]
}

// keepsUp reports whether a member takes part in commits, as far as its leader knows.
func (r *replica) keepsUp(id topology.ReplicaID) bool {
	if v := r.h.replica(id); v != nil {
		return v.view.Stalled() <= r.h.cfg.StallTimeout
	}
	return r.h.cfg.Remote != nil && r.follower(id).answeredWithin(2*r.h.cfg.HeartbeatTimeout)
}

// awaitSpace holds entries back from a voter while its drive is at SpaceOut and the group can do without it. The system
// group is exempt: it is small, and a node cannot serve with an outdated copy.
func (r *replica) awaitSpace(ctx context.Context, id topology.ReplicaID) error {
	for r.g.id != topology.SystemGroup && r.h.lowUntil.Load() >= time.Now().UnixNano() {
		low := r.h.knownSpace(id)
		if _, voter := r.memberOf(id); !voter || low < SpaceOut || low <= r.groupSpace() {
			break
		}
		if !retry.Sleep(ctx, spaceEvery/4) {
			return errGone("multiraft.send", id)
		}
	}
	return nil
}

// room returns DriveFull if a command grows the state more than the drives of the group's voters allow.
func (r *replica) room(command []byte) error {
	low := r.groupSpace()
	if low == SpaceEnough {
		return nil
	}
	g, ok := r.sm.(Grower)
	if !ok {
		return nil
	}
	return r.withState("multiraft.propose", func(db pebble.Reader) error {
		if growth := g.Growth(db, command); growth == topology.GrowthLarge || (growth == topology.GrowthSmall && low >= SpaceLast) ||
			(growth == topology.GrowthMarker && low >= SpaceOut) {
			return errs.New(errs.DriveFull, "multiraft.propose", string(r.id), "free space is below the reserve")
		}
		return nil
	})
}
