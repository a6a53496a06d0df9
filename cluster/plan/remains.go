package plan

import (
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Remains sums up the plan for some leaving drives.
type Remains struct {
	Positions int            // in placement groups
	Rewritten int            // those of them that end because their groups are rewritten
	Last      int            // those of them with the obstacle LastCopy
	Groups    int            // placement groups with data that are rewritten
	AtRisk    []storage.PGID // placement groups that may have data which the drives that are up cannot rebuild
	Replicas  int            // of metadata groups

	Held, Written, Unplaced int64 // bytes: in the positions, to be written elsewhere, and with the obstacle NoSpace
	Unmeasured              bool  // the size of a position is unknown, although its group has a drive that is up

	Obstacle Obstacle // the highest one
	Awaits   storage.DriveID
}

// Empty reports whether the drives can be removed.
func (r *Remains) Empty() bool { return r.Positions+r.Replicas == 0 }

// RemainsOn sums up the steps that concern some leaving drives.
func (p *RemovalPlan) RemainsOn(drives []storage.DriveID) (r Remains) {
	var rewritten storage.PGID // the latest group, which must count once
	overheads := p.overheads()
	for i := range p.Steps {
		s := &p.Steps[i]
		if !s.Concerns(drives) {
			continue
		}
		pg := p.t.PGs[s.PG]
		r.Positions, r.Rewritten, r.Last = r.Positions+1, r.Rewritten+oneIf(s.Action == Rewrite), r.Last+oneIf(s.Obstacle == LastCopy)
		r.Held, r.Written, r.Unmeasured = r.Held+s.Bytes, r.Written+s.lacks, r.Unmeasured || !p.isMeasured(&pg)
		if s.Action == Rewrite && (s.Bytes > 0 || !p.isMeasured(&pg)) && (r.Groups == 0 || rewritten != pg.ID) {
			r.Groups, rewritten = r.Groups+1, pg.ID
			r.Written += int64(float64(s.Bytes) * float64(pg.Scheme.K) * overheads(&pg))
		}
		if s.Obstacle == NoSpace {
			r.Unplaced += s.lacks
		}
		if s.Obstacle > r.Obstacle {
			r.Obstacle, r.Awaits = s.Obstacle, s.Awaits
		}
		if covering(p.t, &pg, pg.Epoch) < int(pg.Scheme.K) {
			r.AtRisk = append(r.AtRisk, pg.ID)
		}
	}
	r.AtRisk = slices.Compact(r.AtRisk)
	p.addReplicas(drives, &r)
	return r
}

// isMeasured reports whether the load has the size of a group, as far as its drives could report it.
func (p *RemovalPlan) isMeasured(pg *topology.PG) bool {
	return !slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return IsUp(p.t, id) }) ||
		slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { _, reported := p.facts.Load.Sizes[id]; return reported })
}

// overheads returns a function that tells the bytes on drives for each byte of a group's data, after its rewrite.
func (p *RemovalPlan) overheads() func(*topology.PG) float64 {
	type kind struct {
		class storage.StorageClass
		small bool
	}
	known := map[kind]float64{}
	return func(pg *topology.PG) float64 {
		k := kind{pg.Class, pg.Scheme.K == 1}
		if known[k] == 0 {
			known[k] = 1
			if next, err := placement.PlanFor(p.t.Protection, k.class, placement.ShardDrives(p.t), k.small); err == nil {
				known[k] = float64(next.Scheme.Shards()) / float64(next.Scheme.K)
			}
		}
		return known[k]
	}
}

// addReplicas adds the copies of the metadata. One that works stays while its group needs it: see awaitSuccessors.
func (p *RemovalPlan) addReplicas(drives []storage.DriveID, r *Remains) {
	for _, g := range p.t.Groups {
		down := slices.IndexFunc(g.Replicas, func(m topology.Replica) bool {
			return m.Voter && p.t.Drives[m.Drive].State == topology.DriveDown && !p.leaves(m.Drive)
		})
		for _, m := range g.Replicas {
			if !slices.Contains(drives, m.Drive) {
				continue
			}
			if r.Replicas++; r.Positions == 0 && down >= 0 && IsUp(p.t, m.Drive) {
				id := g.Replicas[down].Drive
				if r.Awaits.IsZero() || slices.Compare(id[:], r.Awaits[:]) < 0 { // the same one in every status
					r.Obstacle, r.Awaits = DriveDown, id
				}
			}
		}
	}
}
