package overview

import (
	"fmt"
	"maps"
	"slices"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// RemovalSources provides what AddRemovals cannot read from the topology. It is called only during removals.
type RemovalSources struct {
	Load      func() placement.Load
	Undecided func(*plan.Removal) bool     // whether cairn is still finding out if it has last copies
	NodeWaits func(topology.NodeID) string // what a node without data must still do, or ""
}

// AddRemovals adds the progress of all removals, and what blocks them. It needs the nodes, drives, moves and damage of s.
func AddRemovals(t *topology.Topology, from RemovalSources, s *status.Status) {
	all := plan.Removals(t)
	if len(all) == 0 {
		return
	}
	load := from.Load()
	steps := planOn(t, s, load, nil)
	// Rewritten data counts twice until its old chunks are deleted, so the figure counts only when space really is short.
	short := slices.ContainsFunc(placement.ShardDrives(t), func(d topology.Drive) bool { return load.Spaces[d.ID].NearlyFull() })
	for i := range all {
		l := &all[i]
		r := steps.RemainsOn(l.Drives)
		row := status.RemovalProgress{Who: l.Name, Places: r.Positions, Copies: r.Replicas, Why: obstacleText(t, l, &r)}
		if row.Why == "" && short {
			if percent := steps.FillPercent(l.Drives); percent > 100 {
				row.Why = overfillText(t, l, percent, false)
			}
		}
		if lost := s.Redundancy.LostObjects; row.Why == "" && r.Positions > 0 && mayHaveLostData(t, l, s.Redundancy.LostGroups) {
			row.Why = fmt.Sprintf("lost objects cannot be moved, and the store has %d: "+
				"salvage those that 'cairn verify' lists, and delete them", lost)
		}
		switch {
		case r.Obstacle == plan.LastCopy && from.Undecided(l):
			row.Why = fmt.Sprintf("checking whether %d positions in placement groups have data that exists only there", r.Last)
		case row.Why != "":
			row.Stuck = true
		case !r.Empty():
			row.Why = progressText(l, &r)
		case l.Drive.IsZero():
			row.Why = from.NodeWaits(l.Node)
		}
		if !r.Unmeasured {
			row.Bytes = &r.Held
		}
		for _, m := range s.Moves {
			if m.Kind == status.MoveRemove && m.Who == l.Name && !row.Stuck {
				row.Seconds = m.Seconds
			}
		}
		for j := range s.Nodes {
			if n := &s.Nodes[j]; l.Drive.IsZero() && n.Name == string(l.Node) {
				if n.Trouble != "" {
					n.Trouble += "; "
				}
				n.Trouble += "leaving: " + row.Why
			}
		}
		s.Removals = append(s.Removals, row)
	}
}

// mayHaveLostData reports whether a drive of a removal is in one of the placement groups with lost objects.
func mayHaveLostData(t *topology.Topology, l *plan.Removal, lostGroups []uint32) bool {
	return slices.ContainsFunc(lostGroups, func(id uint32) bool {
		pg := t.PGs[storage.PGID(id)]
		return id == 0 || slices.ContainsFunc(l.Drives, func(d storage.DriveID) bool {
			return slices.Contains(pg.Drives, d) || slices.Contains(pg.Previous, d)
		})
	})
}

// planOn plans the removals of t with what only the status knows about space. Drives that do not report theirs count
// as empty, so that no refusal rests on a guess.
func planOn(t *topology.Topology, s *status.Status, load placement.Load, lost []storage.DriveID) *plan.RemovalPlan {
	load.Spaces = withGuessedSizes(t, unsharedSpaces(t, s, load.Spaces))
	return plan.PlanRemovals(t, plan.RemovalFacts{Load: load, Lost: lost})
}

// unsharedSpaces returns a copy in which the drives that stay have divided the free space of a common file system.
func unsharedSpaces(t *topology.Topology, s *status.Status, spaces placement.Spaces) placement.Spaces {
	sharing := map[string][]storage.DriveID{}
	for i := range s.Drives {
		d, fs := t.Drives[DriveID(t, s.Drives[i].ID)], fileSystemOf(&s.Drives[i])
		if fs != "" && d.HoldsShards() && !placement.IsLeaving(t, d.ID) {
			sharing[fs] = append(sharing[fs], d.ID)
		}
	}
	spaces = maps.Clone(spaces)
	for _, ids := range sharing {
		for _, id := range ids {
			if space, known := spaces[id]; known {
				space.Free /= int64(len(ids))
				spaces[id] = space
			}
		}
	}
	return spaces
}

// obstacleText returns what blocks a removal and what to do, or "".
func obstacleText(t *topology.Topology, l *plan.Removal, r *plan.Remains) string {
	awaited := plan.DriveRemoval(t.Drives[r.Awaits])
	switch r.Obstacle {
	case plan.LastCopy:
		if l.Drive.IsZero() && t.Nodes[l.Node].State != topology.NodeDown {
			return fmt.Sprintf("%s is down and may hold the last copies of some data: bring it back. If it is permanently lost, "+
				"run '%s', and then again with --lost", awaited.Name, awaited.Command)
		}
		return fmt.Sprintf("%d positions in placement groups may hold the last copies of something, on it or on other drives that are down: "+
			"bring them back; if %s is permanently lost, '%s --lost' gives up the data that existed only there", r.Last, l.Name, l.Command)
	case plan.DriveDown:
		return fmt.Sprintf("it waits for %s, which is down: bring that drive back, replace it or retire it", awaited.Name)
	case plan.NoSpace:
		return noSpaceText(t, r)
	case plan.NoWayBack:
		return plan.NoWayBackText(t, l.Name, r.Awaits)
	}
	return ""
}

// noSpaceText describes the obstacle NoSpace.
func noSpaceText(t *topology.Topology, r *plan.Remains) string {
	d, kind := t.Drives[r.Awaits], "drives"
	if pool := t.Protection.Pool(d.Label); pool != "" {
		kind = string(pool) + " drives"
	}
	return fmt.Sprintf("the other %s of zone %s have no space for %s of its %s: add %[1]s in that zone, or delete objects",
		kind, d.Zone, status.Bytes(r.Unplaced), status.Bytes(r.Held))
}

// overfillText describes a result that takes too much of the remaining drives. With lastCopies, a machine with the name
// of a lost node waits for this removal, so it cannot be the replacement.
func overfillText(t *topology.Topology, l *plan.Removal, percent int, lastCopies bool) string {
	remedy := "add drives"
	if l.Drive.IsZero() && t.Nodes[l.Node].State == topology.NodeDown {
		remedy = "join a replacement in zone " + string(l.Zone)
		if lastCopies {
			remedy += " under another name"
		}
	}
	return fmt.Sprintf("the data would take %d%% of the usable space of the remaining drives: first %s, or delete objects", percent, remedy)
}

// progressText describes a removal that nothing blocks.
func progressText(l *plan.Removal, r *plan.Remains) string {
	switch {
	case r.Rewritten > 0:
		return fmt.Sprintf("%d positions in placement groups have no other drive in zone %s to move to: "+
			"their data is rewritten on other drives", r.Rewritten, l.Zone)
	case r.Positions > 0:
		return fmt.Sprintf("shards of %d positions in placement groups are being moved", r.Positions)
	}
	return fmt.Sprintf("%d copies of metadata are being moved", r.Replicas)
}
