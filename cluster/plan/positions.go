package plan

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// IsUp reports whether a drive is recorded as active. The zero ID is not.
func IsUp(t *topology.Topology, id storage.DriveID) bool {
	return t.Drives[id].State == topology.DriveActive
}

// covers reports whether the shards of position i that were written at an epoch can be read now.
func covers(t *topology.Topology, pg *topology.PG, i int, at storage.Epoch) bool {
	now, before, since := pg.Drives[i], pg.Previous[i], pg.DirtySince[i]
	switch {
	case before.IsZero():
		return IsUp(t, now) && (since == 0 || since > at)
	case since == 1:
		return IsUp(t, now) && IsUp(t, before) // one has the data from before the move, the other one the rest
	}
	return IsUp(t, before) && since > at
}

// covering returns the number of positions of a group that cover an epoch.
func covering(t *topology.Topology, pg *topology.PG, at storage.Epoch) (n int) {
	for i := range pg.Drives {
		if covers(t, pg, i, at) {
			n++
		}
	}
	return n
}

// BlockingDrive returns a drive that is down and must return before position i counts as filled. It returns the zero ID
// if there is none. At that time, everything that the active drives list has been compared. But a chunk may be on none
// of them: it may have been written while the drive of this position lacked shards and the holdout did not.
//
// BlockingDrive does not know what a drive received while it lacked shards itself, before it went down again. Other
// drives have that data. When the drive returns, everything that it lists is compared again.
func BlockingDrive(t *topology.Topology, pg *topology.PG, i int) storage.DriveID {
	behind := pg.DirtySince[i]
	if !pg.Previous[i].IsZero() {
		behind = 1
	}
	for j, now := range pg.Drives {
		before, since := pg.Previous[j], pg.DirtySince[j]
		until := since // it lacks data written at this epoch or later
		if !before.IsZero() && since == 1 {
			until = pg.Epoch + 1 // the time of the move is not known
		}
		for _, id := range []storage.DriveID{before, now} {
			if t.Drives[id].State == topology.DriveDown && until > behind && covering(t, pg, until-1) < int(pg.Scheme.K) {
				return id
			}
		}
	}
	return storage.DriveID{}
}

// IsNeededForRebuild reports whether an active drive is being filled and cannot have all shards before this drive
// returns.
func IsNeededForRebuild(t *topology.Topology, id storage.DriveID) bool {
	for _, pg := range t.PGs {
		for i, other := range pg.Drives {
			if pg.DirtySince[i] != 0 && IsUp(t, other) && BlockingDrive(t, &pg, i) == id {
				return true
			}
		}
	}
	return false
}

// UnreplicatedOn returns the number of placement groups without redundancy whose only drive is this one.
func UnreplicatedOn(t *topology.Topology, id storage.DriveID) (pgs int) {
	for _, pg := range t.PGs {
		if pg.Scheme.M == 0 && slices.Contains(pg.Drives, id) {
			pgs++
		}
	}
	return pgs
}

// LastCopies returns the numbers of placement groups and of metadata groups that may permanently lose data if a drive
// never returns, although they are meant to survive the loss of one drive.
func LastCopies(t *topology.Topology, id storage.DriveID) (pgs, groups int) {
	if id.IsZero() {
		return 0, 0
	}
	for _, pg := range t.PGs {
		if pg.Scheme.M == 0 || !slices.Contains(pg.Drives, id) && !slices.Contains(pg.Previous, id) {
			continue
		}
		others := 0
		for i := range pg.Drives {
			if pg.Drives[i] != id && pg.Previous[i] != id && covers(t, &pg, i, pg.Epoch) {
				others++
			}
		}
		if others < int(pg.Scheme.K) {
			pgs++
		}
	}
	for _, g := range t.Groups {
		voters, well, here := 0, 0, false
		for _, r := range g.Replicas {
			if !r.Voter {
				continue
			}
			voters++
			here = here || r.Drive == id && !r.Lost
			if r.Drive != id && !r.Lost && IsUp(t, r.Drive) {
				well++
			}
		}
		if here && well <= voters/2 {
			groups++
		}
	}
	return pgs, groups
}

// ReplacementDrive returns the drive to which position i of a group can move, or the zero value if there is none. The
// drive is in the same zone, not yet in the group, and on the node with the fewest drives of the group, within
// placement.NodeLimit. Among equal drives, each group prefers another one, so that the data of one drive is spread over
// all others. A drive of another pool is used only if the present drive is not active and its pool has no other drive.
func ReplacementDrive(t *topology.Topology, pg *topology.PG, i int) topology.Drive {
	all, _ := replacements(t, pg, i)
	if len(all) == 0 {
		return topology.Drive{}
	}
	return t.Drives[slices.MinFunc(all, compareReplacements).id]
}

// replacement is a drive that may take a position.
type replacement struct {
	id        storage.DriveID
	otherPool bool
	onHost    int // positions of the group on its host
	hash      uint64
}

// compareReplacements sorts the best one first.
func compareReplacements(a, b replacement) int {
	return cmp.Or(oneIf(a.otherPool)-oneIf(b.otherPool), a.onHost-b.onHost, cmp.Compare(b.hash, a.hash), bytes.Compare(a.id[:], b.id[:]))
}

// replacements returns the drives that may take position i of a group, and the number of positions on its present host.
func replacements(t *topology.Topology, pg *topology.PG, i int) (all []replacement, onOwnHost int) {
	from := t.Drives[pg.Drives[i]]
	load, host := map[topology.NodeID]int{}, t.Protection.Layout.Host
	for _, id := range pg.Drives {
		load[host(t.Drives[id].Node)]++
	}
	limit := placement.NodeLimit(t, pg)
	for _, d := range t.Drives {
		if d.Zone != from.Zone || d.State != topology.DriveActive || placement.IsLeaving(t, d.ID) ||
			(!SamePool(t, d, from) && from.State == topology.DriveActive) || !placement.MayTake(t.Protection.Layout, pg, i, d.ID) {
			continue
		}
		if d.HoldsShards() && (host(d.Node) == host(from.Node) || load[host(d.Node)] < limit) {
			all = append(all, replacement{d.ID, !SamePool(t, d, from), load[host(d.Node)], rendezvousHash(pg.ID, d.ID)})
		}
	}
	return all, load[host(from.Node)]
}

// rendezvousHash returns a number that differs for each pair of group and drive. Each group prefers the drive with the
// highest number.
func rendezvousHash(pg storage.PGID, id storage.DriveID) uint64 {
	x := binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:]) ^ uint64(pg)<<32
	for range 2 {
		x = (x ^ x>>31) * 0x9e3779b97f4a7c15
	}
	return x ^ x>>32
}

// Position is the new state of position i in a placement group: see topology.PG.
type Position struct {
	Drive, Before storage.DriveID // Drives[i] and Previous[i]
	Since         storage.Epoch   // DirtySince[i]
}

// Relocate returns what happens to position i, whose drive is to be emptied, and its new state if that is Transfer. next is
// the drive that should take it, or zero. Until that drive has all shards, they are also read from Position.Before. If
// the present drive was lost while it was being filled, this is still the drive before it.
func Relocate(t *topology.Topology, pg *topology.PG, i int, next storage.DriveID) (Position, Action, Obstacle) {
	from, to := t.Drives[pg.Drives[i]], Position{next, pg.Previous[i], pg.DirtySince[i]}
	switch {
	case to.Drive.IsZero() && from.State != topology.DriveActive && covering(t, pg, pg.Epoch) < int(pg.Scheme.K):
		return Position{}, Rewrite, LastCopy
	case to.Drive.IsZero():
		return Position{}, Rewrite, NoObstacle
	case to.Since == 0:
		to.Before, to.Since = from.ID, 1
	case from.State == topology.DriveActive:
		return Position{}, Wait, NoObstacle // it moves when its drive has all shards
	case to.Before.IsZero() || t.Drives[to.Before].State == topology.DriveRemoved:
		to.Before, to.Since = from.ID, max(to.Since, 2)
	case covering(t, pg, pg.Epoch) < int(pg.Scheme.K):
		return Position{}, Wait, LastCopy
	case to.Drive == to.Before:
		to.Before, to.Since = storage.DriveID{}, 1 // it moves back
	default:
		to.Since = max(to.Since, 2) // data written since the first move was lost with its drive
	}
	return to, Transfer, NoObstacle
}

// WithoutLost returns the state of position i after some drives are given up. It keeps every other drive that may have
// shards of the position. Its Drive is zero if the position has no lost drive, or if no drive can take it. next is as
// for Relocate.
func WithoutLost(t *topology.Topology, pg *topology.PG, i int, lost []storage.DriveID, next storage.DriveID) Position {
	now, before := pg.Drives[i], pg.Previous[i]
	if !slices.Contains(lost, now) {
		if slices.Contains(lost, before) {
			return Position{Drive: now, Since: 1}
		}
		return Position{}
	}
	switch {
	case before.IsZero() || slices.Contains(lost, before) || t.Drives[before].State == topology.DriveRemoved || next == before:
		return Position{Drive: next, Since: 1}
	case next.IsZero():
		return Position{Drive: before, Since: 2} // it lacks the newer data
	default:
		return Position{Drive: next, Before: before, Since: max(pg.DirtySince[i], 2)} // as in Relocate
	}
}
