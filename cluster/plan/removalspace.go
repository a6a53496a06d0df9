package plan

import (
	"math"
	"slices"
	"sort"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// measureSpace finds the space of each drive that is left when the positions that it is being filled with are complete.
func (p *RemovalPlan) measureSpace() {
	load := p.facts.Load
	p.size, p.free = map[storage.DriveID]int64{}, map[storage.DriveID]int64{}
	for id, space := range load.Spaces {
		if space.Total == 0 {
			continue
		}
		p.size[id], p.free[id] = space.Free, space.Free
		for _, bytes := range load.Sizes[id] {
			p.size[id] += bytes
		}
	}
	for _, pg := range p.t.PGs {
		for i, since := range pg.DirtySince {
			if id := pg.Drives[i]; since != 0 && load.Sizes[id] != nil {
				p.free[id] -= p.positionBytes(&pg) - load.Sizes[id][pg.ID]
			}
		}
	}
}

// positionBytes returns the size of a complete position of a group. All have the same, so the drives that work also
// tell how much a dead one had.
func (p *RemovalPlan) positionBytes(pg *topology.PG) (bytes int64) {
	for i, id := range pg.Drives {
		bytes = max(bytes, p.facts.Load.Sizes[id][pg.ID], p.facts.Load.Sizes[pg.Previous[i]][pg.ID])
	}
	return bytes
}

// fillAfter returns the share of a drive's space that is taken after the planned moves and some more bytes. It is
// infinite if the space is unknown.
func (p *RemovalPlan) fillAfter(id storage.DriveID, bytes int64) float64 {
	size, known := p.size[id]
	if !known {
		return math.Inf(1)
	}
	return float64(size-p.free[id]+bytes) / float64(max(1, size))
}

// evenWithin is the difference of fill below which drives are equally good, so that small groups spread over all of them.
const evenWithin = 0.01

// destination returns the drive for the position of a step, or the zero ID if there is none, and whether the position
// fits there. It is the emptiest of those that ReplacementDrive ranks equally. So the data of a lost machine goes to its
// replacement, and balancing need not move it again.
func (p *RemovalPlan) destination(pg *topology.PG, s *RemovalStep) (id storage.DriveID, fits bool) {
	all, onOwnHost := replacements(p.t, pg, s.Index)
	if len(all) == 0 {
		return id, false
	}
	slices.SortFunc(all, compareReplacements)
	best := all[0]
	all = slices.DeleteFunc(all, func(r replacement) bool {
		_, known := p.size[r.id]
		crowds := r.onHost > best.onHost && r.onHost >= max(onOwnHost, int(pg.Scheme.M)) // a lack of space must not cost protection
		return r.otherPool != best.otherPool || crowds || (known && s.Bytes > max(0, p.free[r.id]))
	})
	if len(all) == 0 {
		return best.id, false
	}
	best = all[0]
	all = slices.DeleteFunc(all, func(r replacement) bool { return r.onHost != best.onHost })
	least := math.Inf(1)
	for _, r := range all {
		least = min(least, p.fillAfter(r.id, s.Bytes))
	}
	return all[slices.IndexFunc(all, func(r replacement) bool { return p.fillAfter(r.id, s.Bytes) <= least+evenWithin })].id, true
}

// FillPercent returns how full the data of some leaving drives makes the drives that receive it, up to fillPercentMax.
// It ignores positions with the obstacle NoSpace. To judge a rewrite, it needs the space of all drives that stay.
func (p *RemovalPlan) FillPercent(drives []storage.DriveID) (percent int) {
	rewrites := false
	for i := range p.Steps {
		s := &p.Steps[i]
		if !s.Concerns(drives) || s.Bytes == 0 {
			continue
		}
		if _, rewritten := p.rewritten[s.PG]; rewritten {
			rewrites = true
		} else if _, known := p.size[s.target]; known && s.lacks > 0 {
			percent = max(percent, int(math.Ceil(100*min(1, p.fillAfter(s.target, 0)))))
		}
	}
	if rewrites {
		percent = max(percent, p.fillAfterRewrites())
	}
	return percent
}

// fillAfterRewrites returns the least percentage of each drive that has space for all rewritten data beside the rest.
func (p *RemovalPlan) fillAfterRewrites() int {
	drives, staying := placement.ShardDrives(p.t), map[storage.DriveID]int64{}
	for _, d := range drives {
		if _, known := p.size[d.ID]; !known {
			return 0
		}
		staying[d.ID] = p.size[d.ID] - p.free[d.ID]
	}
	data := map[storage.StorageClass]placement.Stored{}
	for id, pg := range p.rewritten {
		position, class := p.positionBytes(new(p.t.PGs[id])), placement.SameTarget(pg.Class)
		stored := data[class]
		if stored.Bytes += position * int64(pg.Scheme.K); pg.Scheme.K == 1 {
			stored.Small += position
		}
		data[class] = stored
		for i, d := range pg.Drives {
			if sizes := p.facts.Load.Sizes[d]; pg.DirtySince[i] != 0 && sizes != nil {
				staying[d] -= position
			} else {
				staying[d] -= sizes[id]
			}
		}
	}
	return sort.Search(fillPercentMax, func(percent int) bool {
		free := map[storage.DriveID]int64{}
		for _, d := range drives {
			free[d.ID] = max(0, int64(float64(p.size[d.ID])*float64(percent)/100)-staying[d.ID])
		}
		return placement.FillOf(p.t.Protection, drives, free, data).Max() <= 1
	})
}
