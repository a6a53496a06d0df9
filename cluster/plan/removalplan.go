package plan

import (
	"cmp"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// RemovalFacts is what a plan depends on, besides the topology. The zero value plans as if all data had space.
type RemovalFacts struct {
	Load   placement.Load    // drives that it lacks count as having space
	GoneMS int64             // a drive that is being filled and has been down since before this time is passed over
	Lost   []storage.DriveID // leaving drives that are down, and whose data is given up
}

// Action is what happens to a position next.
type Action int

// Actions for a position.
const (
	Wait     Action = iota // for its drive to be filled, or for the end of an obstacle
	Transfer               // it gets the state RemovalStep.To, and its shards are copied or rebuilt there
	Rewrite                // the data of its group is rewritten in other groups
	GiveUp                 // it gets the state RemovalStep.To, which has no lost drive
	Vacate                 // no drive can take it from a lost one, so it stays vacant when that is removed
)

// Obstacle is the reason why a removal cannot end unless something else changes. Higher ones are reported first.
type Obstacle int

// Obstacles, and the meaning of Awaits for each.
const (
	NoObstacle Obstacle = iota
	NoSpace             // on any drive that may take the position; Awaits is one of them
	DriveDown           // Awaits must return, or be replaced or removed
	LastCopy            // Awaits is leaving and down, and too few other drives are up to rebuild all data
	NoWayBack           // a move to a lost drive can neither continue nor return to its source Awaits
)

// RemovalStep is the plan for a position that is on a leaving drive, or is being filled from one.
type RemovalStep struct {
	PG       storage.PGID
	Index    int
	From, To Position // To is set for Transfer and GiveUp
	Action   Action
	Obstacle Obstacle
	Awaits   storage.DriveID
	Bytes    int64 // estimated size of the position

	target storage.DriveID // that has to find space for it; zero if there is none
	lacks  int64           // bytes that have to be written for it, unless its group is rewritten
}

// Concerns reports whether the position depends on one of some drives.
func (s *RemovalStep) Concerns(drives []storage.DriveID) bool {
	return slices.Contains(drives, s.From.Drive) || slices.Contains(drives, s.From.Before)
}

// RemovalPlan is the plan for all leaving drives together, because they compete for the same drives and space.
// Commands print its sums, the controller carries out its steps, and status reports its obstacles.
type RemovalPlan struct {
	Steps []RemovalStep // those of one group are adjacent, and can be carried out in one command

	t         *topology.Topology
	facts     RemovalFacts
	size      map[storage.DriveID]int64    // bytes that a drive has for shards; absent if unknown
	free      map[storage.DriveID]int64    // the part of them that is left after all moves; may be negative
	rewritten map[storage.PGID]topology.PG // in their state after the moves
}

// PlanRemovals returns what happens next to each position that depends on a leaving drive.
func PlanRemovals(t *topology.Topology, facts RemovalFacts) *RemovalPlan {
	p := &RemovalPlan{t: t, facts: facts, rewritten: map[storage.PGID]topology.PG{}}
	p.measureSpace()
	var groups []topology.PG
	bytes := map[storage.PGID]int64{}
	for id, pg := range t.PGs {
		if slices.ContainsFunc(pg.Drives, p.leaves) || slices.ContainsFunc(pg.Previous, p.leaves) {
			groups, bytes[id] = append(groups, pg), p.positionBytes(&pg)
		}
	}
	// The largest come first, so that the small ones can even out the drives.
	slices.SortFunc(groups, func(a, b topology.PG) int {
		return cmp.Or(cmp.Compare(bytes[b.ID], bytes[a.ID]), cmp.Compare(a.ID, b.ID))
	})
	for _, pg := range groups {
		p.planGroup(pg)
	}
	return p
}

// leaves reports whether a drive is leaving, and has not left yet.
func (p *RemovalPlan) leaves(id storage.DriveID) bool {
	return placement.IsLeaving(p.t, id) && p.t.Drives[id].State != topology.DriveRemoved
}

// planGroup adds the steps of a group. Each one sees the result of those before it.
func (p *RemovalPlan) planGroup(pg topology.PG) {
	pg.Drives, pg.Previous, pg.DirtySince = slices.Clone(pg.Drives), slices.Clone(pg.Previous), slices.Clone(pg.DirtySince)
	first, bytes := len(p.Steps), p.positionBytes(&pg)
	for i := range pg.Drives {
		if !p.leaves(pg.Drives[i]) && !p.leaves(pg.Previous[i]) {
			continue
		}
		s := RemovalStep{PG: pg.ID, Index: i, From: Position{pg.Drives[i], pg.Previous[i], pg.DirtySince[i]}, Bytes: bytes}
		if s.Concerns(p.facts.Lost) {
			p.planGiveUp(&pg, &s)
		} else {
			p.planPosition(&pg, &s)
		}
		if s.Action == Transfer || s.Action == GiveUp {
			pg.Drives[i], pg.Previous[i], pg.DirtySince[i] = s.To.Drive, s.To.Before, s.To.Since
		}
		p.Steps = append(p.Steps, s)
	}
	steps := p.Steps[first:]
	rewritten := pg.Closed || slices.ContainsFunc(steps, func(s RemovalStep) bool { return s.Action == Rewrite })
	for i := range steps {
		s := &steps[i]
		if rewritten && s.Obstacle == NoSpace {
			s.Action, s.Obstacle, s.lacks = Rewrite, NoObstacle, 0
		}
		if s.Action != Rewrite {
			continue
		}
		p.rewritten[pg.ID] = pg
		if id := p.blocksRewrite(&pg); s.Obstacle == NoObstacle && !id.IsZero() {
			s.Obstacle, s.Awaits = DriveDown, id
		}
	}
}

// planPosition completes the step of a position whose data is kept.
func (p *RemovalPlan) planPosition(pg *topology.PG, s *RemovalStep) {
	now := p.t.Drives[s.From.Drive]
	next, fits := p.destination(pg, s)
	switch {
	case p.leaves(now.ID), now.State == topology.DriveDown && now.DownSinceMS < p.facts.GoneMS && !next.IsZero():
		if s.To, s.Action, s.Obstacle = Relocate(p.t, pg, s.Index, next); s.Obstacle == LastCopy {
			s.Awaits = now.ID
		} else if s.Action != Rewrite {
			p.reserve(s, next, fits)
		}
	case now.State == topology.DriveDown && next.IsZero():
		s.Obstacle, s.Awaits = DriveDown, now.ID
	case now.State == topology.DriveActive:
		s.target, s.lacks = now.ID, max(0, s.Bytes-p.facts.Load.Sizes[now.ID][pg.ID]) // measureSpace has reserved them
		if space := p.facts.Load.Spaces[now.ID]; space.Full() && s.lacks > space.Free {
			// Data written since the move is on the full drive, so the other positions must be able to rebuild it.
			if !fits || covering(p.t, pg, pg.Epoch)-oneIf(covers(p.t, pg, s.Index, pg.Epoch)) < int(pg.Scheme.K) {
				s.Obstacle, s.Awaits = NoSpace, now.ID
				break
			}
			s.Action, s.To = Transfer, Position{next, s.From.Before, max(s.From.Since, 2)}
			p.reserve(s, next, fits)
		}
	}
	if s.Action != Wait || s.From.Since == 0 || s.Obstacle == LastCopy {
		return
	}
	switch id := BlockingDrive(p.t, pg, s.Index); {
	case id.IsZero():
	case p.leaves(now.ID) && now.State != topology.DriveActive:
		s.Obstacle, s.Awaits = LastCopy, now.ID
	case p.leaves(s.From.Before) && !IsUp(p.t, s.From.Before):
		s.Obstacle, s.Awaits = LastCopy, s.From.Before
	default:
		s.Obstacle, s.Awaits = DriveDown, id
	}
}

// reserve sets aside the space for a position on its next drive. A move that cannot end does not begin, because it
// would only fill that drive.
func (p *RemovalPlan) reserve(s *RemovalStep, next storage.DriveID, fits bool) {
	if s.lacks = s.Bytes; !fits {
		s.Action, s.To, s.Obstacle, s.Awaits = Wait, Position{}, NoSpace, next
		return
	}
	s.target = next
	p.free[next] -= s.Bytes
}

// planGiveUp completes the step of a position with a lost drive.
func (p *RemovalPlan) planGiveUp(pg *topology.PG, s *RemovalStep) {
	next, _ := p.destination(pg, s) // even a full drive is better than a vacant position
	switch to := WithoutLost(p.t, pg, s.Index, p.facts.Lost, next); {
	case to.Drive.IsZero():
		s.Action = Vacate
	case to.Drive == s.From.Before && (p.t.Drives[to.Drive].Leaving || slices.Contains(pg.Drives, to.Drive)):
		s.Obstacle, s.Awaits = NoWayBack, to.Drive // a vacant position would give up the shards of the source too
	default:
		s.Action, s.To = GiveUp, to
		if to.Drive == next {
			p.reserve(s, next, true)
		}
	}
}

// blocksRewrite returns a drive that stays and is down, if a group cannot be proven empty without it. The controller
// needs enough complete drives to read any chunk, unless the leaving ones are down and too few to have one alone.
func (p *RemovalPlan) blocksRewrite(pg *topology.PG) (down storage.DriveID) {
	complete, leaving, leavingUp := 0, 0, false
	for i, id := range pg.Drives {
		switch {
		case p.leaves(id):
			leaving, leavingUp = leaving+1, leavingUp || IsUp(p.t, id)
		case p.t.Drives[id].State == topology.DriveDown:
			down = id
		case IsUp(p.t, id) && pg.DirtySince[i] == 0:
			complete++
		}
	}
	if k := int(pg.Scheme.K); complete >= k || (!leavingUp && leaving < k) {
		return storage.DriveID{}
	}
	return down
}
