package loss

import (
	"cmp"
	"slices"

	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Tolerance returns the largest kinds of loss after which the store still serves. Its Drives counts disks, up to
// placement.ShardsMax, and its Node stands for a machine.
//
// It tries each part alone, and only with the hardware of that part, so its time is linear in the size of the store.
func (s Store) Tolerance() placement.Survival {
	t := placement.Survival{Drives: placement.ShardsMax, Zone: placement.ShardsMax, Node: true}
	for _, p := range s {
		disks, machines, zones := p.hardware()
		if t.Drives = p.disksAfter(Loss{}, disks, t.Drives); t.Drives <= 0 {
			return placement.NoTolerance()
		}
		t.Zone = min(t.Zone, t.Drives) // the zone may be one without any copy
		for machine := range machines {
			t.Node = t.Node && Store{p}.After(Loss{Machine: machine}) == Serves
		}
		for zone := range zones {
			t.Zone = p.disksAfter(Loss{Zone: zone}, disks, t.Zone)
		}
	}
	return t
}

// disk is a disk on which some copies of a part depend.
type disk struct {
	name   string
	copies []int // numbered through all quorums
}

// hardware returns all that a part depends on. The disks with the most copies come first. Of disks with the same
// copies, such as those of a pool, one stands for all.
func (p Part) hardware() (disks []disk, machines map[string]bool, zones map[topology.Zone]bool) {
	machines, zones = map[string]bool{}, map[topology.Zone]bool{}
	copies, n := map[string][]int{}, 0
	add := func(place *Place) {
		for ; place != nil; place = place.DataDir {
			machines[place.Machine], zones[place.Zone] = true, true
			for _, name := range place.Disks {
				if !place.NoDrive && !slices.Contains(copies[name], n) {
					copies[name] = append(copies[name], n)
				}
			}
		}
	}
	for _, q := range p.quorums {
		for _, c := range q.Copies {
			for _, place := range c {
				add(place)
			}
			n++
		}
	}
	for name := range copies {
		disks = append(disks, disk{name, copies[name]})
	}
	slices.SortFunc(disks, func(a, b disk) int { return cmp.Or(len(b.copies)-len(a.copies), slices.Compare(a.copies, b.copies)) })
	return slices.CompactFunc(disks, func(a, b disk) bool { return slices.Equal(a.copies, b.copies) }), machines, zones
}

// disksAfter returns how many of some disks may fail in addition to a loss, up to limit. It is -1 if the part does not
// survive the loss itself.
func (p Part) disksAfter(l Loss, disks []disk, limit int) int {
	if limit < 0 || (Store{p}).After(l) != Serves {
		return -1
	}
	spare := p.spare(l.stops)
	for ; len(disks) > 0; disks = disks[1:] {
		worst := 0
		for _, d := range disks[:min(limit, len(disks))] {
			worst += len(d.copies)
		}
		if worst <= spare {
			break
		}
		more := l
		if more.Disks = append(slices.Clip(l.Disks), disks[0].name); len(p.quorums) > 1 || p.spare(more.stops) < spare {
			limit = 1 + p.disksAfter(more, disks[1:], limit-1)
		}
	}
	return limit
}
