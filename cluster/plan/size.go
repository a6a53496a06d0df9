package plan

import (
	"cmp"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// sizeChecksMax is the number of swaps after which spreadBySize begins no further range: some 50 ms of work.
const sizeChecksMax = 10_000

// spreadBySize moves one voter to a drive with less metadata. A new range has the voters of its parent, so without this
// five drives would hold the metadata of a store of any size.
//
// Only ranges above smallFill move. A merge moves only those up to it, so neither undoes the other.
func (b *loadPlanner) spreadBySize() {
	if b.View == nil || b.copying() {
		return
	}
	stored := map[storage.DriveID]float64{}
	for _, r := range b.Ranges {
		for _, m := range r.Replicas {
			stored[m.Drive] += r.Size
		}
	}
	targets := slices.Clone(b.View.Drives)
	slices.SortStableFunc(targets, func(x, y topology.Drive) int { return cmp.Compare(stored[x.ID], stored[y.ID]) })
	for i, checks := 0, 0; i < len(b.Ranges) && checks < sizeChecksMax && len(b.steps) == 0; i++ {
		r := &b.Ranges[(b.Turn+i)%len(b.Ranges)]
		if r.Size > smallFill && r.Fill < 1 && !r.InCooldown { // at 1, it is being counted or about to split
			checks += b.moveToEmptierDrive(r, stored, targets)
		}
	}
}

// moveToEmptierDrive plans a swap for a range if one helps, and returns how many it has checked. targets begins with
// the drive that has the least metadata.
func (b *loadPlanner) moveToEmptierDrive(r *RangeLoad, stored map[storage.DriveID]float64, targets []topology.Drive) (checks int) {
	v := *b.View
	v.CopyBytes = CopySpace(int64(r.Size * float64(b.RangeBytes)))
	var voters []topology.Drive
	for _, m := range r.Replicas {
		if m.Voter {
			voters = append(voters, b.Drives[m.Drive])
		}
	}
	slices.SortStableFunc(voters, func(x, y topology.Drive) int { return cmp.Compare(stored[y.ID], stored[x.ID]) })
	for i, from := range voters {
		for _, to := range targets {
			if stored[from.ID]-stored[to.ID] < r.Size+max(smallFill, stored[from.ID]/10) { // sizes are estimates
				break
			}
			checks++
			if r.on(to.ID) || !v.Spaces[to.ID].FitsMetadata(v.CopyBytes) || !b.loadAllows(r, from.Node, to.Node) || !v.allowsSwap(voters, i, to) || !b.MayLead(to.ID) {
				continue
			}
			b.steps = append(b.steps, b.swapStep(r, Swap{from.ID, to.ID}))
			return checks
		}
	}
	return checks
}

// loadAllows reports whether a voter can move between two nodes without being moved back because of load.
func (b *loadPlanner) loadAllows(r *RangeLoad, from, to topology.NodeID) bool {
	return from == to || Idle(r.load(), b.Threshold) || b.applied[to]+r.Writes < b.Threshold && b.led[r.Leader] < b.Threshold
}

// CopiesMax is the number of groups for which one node creates replicas at the same time.
const CopiesMax = 4

// CopySpace returns the free bytes that a drive needs to get a group of some size, while it may be getting others.
func CopySpace(bytes int64) int64 { return (CopiesMax + 1) * bytes }
