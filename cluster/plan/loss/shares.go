package loss

import (
	"cmp"
	"slices"

	"cairn/storage/topology"
)

// toleratedDisksMax is the most disks that any store may lose and still serve, because the metadata has five voters at most.
const toleratedDisksMax = 2

// SharesNeeded returns how many of these drives, each with one share of a key, must be enough to restore it. That is a
// majority, so that a stolen drive reveals nothing, but never more than remain after a loss that objects can survive:
// half of the disks up to toleratedDisksMax, or a zone of a single node. Any such loss may include the data directory.
// Its place does not count, because it can move, and a container hides its disk.
//
// The zones of a cluster do not count, because the nodes of the other zones have the key in their data directories.
func SharesNeeded(drives []topology.Drive) int {
	lost := max(lostWithDisks(drives), lostWithZone(drives))
	return max(1, min(len(drives)/2+1, len(drives)-lost))
}

// MostSharesOnOneDisk returns how many shares a thief can get with one of several disks. Without several, it returns 1.
func MostSharesOnOneDisk(drives []topology.Drive) int {
	most := 1
	for _, on := range drivesByDisk(drives) {
		most = max(most, len(on))
	}
	return most
}

// drivesByDisk returns the indexes of the drives on each disk, except for a disk that is below all of them.
func drivesByDisk(drives []topology.Drive) (disks [][]int) {
	domains, onDisk := topology.NewDomains(drives), map[string][]int{}
	for i, d := range drives {
		for _, name := range domains.Disks(d.ID) {
			onDisk[name] = append(onDisk[name], i)
		}
	}
	for _, on := range onDisk {
		if len(on) < len(drives) { // nothing survives a disk that is below all drives
			disks = append(disks, on)
		}
	}
	return disks
}

// lostWithDisks returns the most drives that fail with a tolerable number of disks, or more if drives span disks.
func lostWithDisks(drives []topology.Drive) (lost int) {
	disks := drivesByDisk(drives)
	if len(disks) == 0 { // the drives simulate disks
		return min(len(drives)/2, toleratedDisksMax)
	}
	slices.SortFunc(disks, func(a, b []int) int { return cmp.Or(len(b)-len(a), slices.Compare(a, b)) })
	disks = slices.CompactFunc(disks, slices.Equal) // the disks of an array or pool count as one
	for _, on := range disks[:min(max(1, len(disks)/2), toleratedDisksMax)] {
		lost += len(on)
	}
	return lost
}

// lostWithZone returns the size of the largest zone if one node has several. Otherwise, it returns 0.
func lostWithZone(drives []topology.Drive) (lost int) {
	inZone := map[topology.Zone]int{}
	for _, d := range drives {
		if d.Node != drives[0].Node {
			return 0
		}
		inZone[d.Zone]++
		lost = max(lost, inZone[d.Zone])
	}
	if len(inZone) < 2 {
		return 0
	}
	return lost
}
