package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/plan"
	"cairn/cluster/plan/loss"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// ResolveRemovals returns the drives and nodes that an operator means. self is the node that received the request.
func ResolveRemovals(
	t *topology.Topology, self topology.NodeID, inCluster bool, drives []status.Drive, who status.RemovalTarget,
) (all []plan.Removal, err error) {
	bad := func(kind errs.Kind, format string, args ...any) ([]plan.Removal, error) {
		return nil, errs.Newf(kind, "leave", "", format, args...)
	}
	if !inCluster && who.Drive == "" {
		return bad(errs.InvalidRequest, "this server is not a node of a cluster: remove its drives one at a time with 'cairn drive retire DRIVE'")
	}
	if who.Zone != "" {
		var zones []string
		for _, n := range t.SortedNodes() {
			zones = append(zones, string(n.Zone))
			if string(n.Zone) == who.Zone {
				all = append(all, plan.NodeRemoval(t, n.ID))
			}
		}
		if len(all) == 0 {
			return bad(errs.NotFound, "no node is in zone %q%s", who.Zone, suggestNames(who.Zone, zones))
		}
		return all, nil
	}
	node := self
	if who.Node != "" {
		node = topology.NodeID(who.Node)
	}
	if n := t.Nodes[node]; inCluster && (n.ID == "" || n.State == topology.NodeRemoved) {
		var names []string
		for _, n := range t.SortedNodes() {
			names = append(names, string(n.ID))
		}
		return bad(errs.NotFound, "node %q is not in this cluster%s", node, suggestNames(string(node), names))
	}
	if !inCluster && node != self {
		return bad(errs.NotFound, "this server is not a node of a cluster and knows no node %q: specify only the drive's directory", node)
	}
	if who.Drive == "" {
		return []plan.Removal{plan.NodeRemoval(t, node)}, nil
	}
	var paths []string
	for _, row := range drives {
		d := t.Drives[DriveID(t, row.ID)]
		switch {
		case row.ID == "" && row.Path == who.Drive && node == self:
			return bad(errs.NotFound, "no drive of this store is at %s: %s", who.Drive, row.Trouble)
		case row.ID == "" || d.Node != node:
		case row.Path == who.Drive, strings.HasSuffix(who.Drive, "/"+row.Path), strings.HasSuffix(row.Path, "/"+who.Drive) && isUniqueSuffix(drives, &row, who.Drive), len(who.Drive) >= 8 && strings.HasPrefix(row.ID, who.Drive):
			d.Path = row.Path
			return []plan.Removal{plan.DriveRemoval(d)}, nil
		default:
			paths = append(paths, row.Path)
		}
	}
	return bad(errs.NotFound, "node %s has no drive at %q%s", node, who.Drive, suggestNames(who.Drive, paths))
}

// isUniqueSuffix reports whether no other drive of the node has a path with this end.
func isUniqueSuffix(drives []status.Drive, row *status.Drive, end string) bool {
	return !slices.ContainsFunc(drives, func(o status.Drive) bool {
		return o.Node == row.Node && o.ID != row.ID && strings.HasSuffix(o.Path, "/"+end)
	})
}

// suggestionsMax is the maximum number of existing names that an error lists if a name is unknown.
const suggestionsMax = 12

// suggestNames suggests the name that was probably meant, or lists the existing names.
func suggestNames(name string, known []string) string {
	if s := config.Suggest(name, known); s != "" {
		return s
	}
	slices.Sort(known)
	known = slices.Compact(known)
	if len(known) > suggestionsMax {
		known = append(known[:suggestionsMax], "...")
	}
	if len(known) == 0 {
		return ""
	}
	return ": there are " + strings.Join(known, ", ")
}

// PlanRemoval determines the consequences of a removal. s and load describe the store now. voters is the configured
// number of voters, or 0.
func PlanRemoval(t *topology.Topology, s *status.Status, load placement.Load, voters int, all []plan.Removal) (p status.RemovalPlan) {
	after, gone := *t, map[storage.DriveID]bool{}
	after.Drives = maps.Clone(t.Drives)
	for _, l := range all {
		p.Who = append(p.Who, l.Name)
		for _, id := range l.Drives {
			d := after.Drives[id]
			d.Leaving, gone[id] = true, true
			after.Drives[id] = d
		}
	}
	if len(placement.RemainingDrives(&after)) == 0 {
		p.Refused, p.Final = []string{"no drive would be left to hold anything: add another one first"}, true
		return p
	}
	if len(placement.ShardDrives(&after)) == 0 {
		p.Refused, p.Final = []string{"only drives with the label meta would be left, and they hold no object data: add another drive first"}, true
		return p
	}
	steps := planOn(&after, s, load, nil)
	addSums(&after, s, load, steps, all, &p)
	spaces := withGuessedSizes(t, load.Spaces) // so hardwareOf cannot fail
	now, _ := hardwareOf(t, s, spaces)
	next, _ := hardwareOf(&after, s, spaces)
	now.settle(voters)
	next.settle(voters)
	p.Weaker = weakerClasses(now, next)
	next.addOutage(withFailures(&after, s), gone, voters, &p)
	for _, l := range all {
		r := steps.RemainsOn(l.Drives)
		down := slices.ContainsFunc(l.Drives, func(id storage.DriveID) bool { return !plan.IsUp(t, id) })
		if r.Obstacle == plan.DriveDown || (r.Obstacle == plan.LastCopy && mayHaveObjects(t, &s.Usage, r.AtRisk)) {
			p.Risks = append(p.Risks, obstacleText(&after, &l, &r))
		} else if down {
			p.Risks = append(p.Risks, l.Name+" is down: its data is degraded until it is rebuilt from the other drives. "+
				"Objects with too few shards on them cannot be rebuilt")
		}
		if down && r.Groups > 0 && len(p.Refused) == 0 {
			p.Risks = append(p.Risks, fmt.Sprintf("data is rewritten because zone %s has too few other drives. "+
				"To rebuild only the missing shards, add a replacement there first", l.Zone))
		}
	}
	return p
}

// mayHaveObjects reports whether the classes of some groups are in use. Every zone has groups for ONEZONE_IA, which
// should not alarm an operator who stores nothing there.
func mayHaveObjects(t *topology.Topology, usage *status.Usage, pgs []storage.PGID) bool {
	return usage.Partial || slices.ContainsFunc(usage.Classes, func(k status.ClassUsage) bool {
		return k.Objects+k.Versions+k.Uploads > 0 && slices.ContainsFunc(pgs, func(id storage.PGID) bool {
			return usesGroupsOf(storage.StorageClass(k.Class), placement.SameTarget(t.PGs[id].Class))
		})
	})
}

// addSums adds how much data has to be written. It refuses a result that cannot fit, and one that hardly fits unless
// the operator insists.
func addSums(t *topology.Topology, s *status.Status, load placement.Load, steps *plan.RemovalPlan, all []plan.Removal,
	p *status.RemovalPlan) {
	var drives []storage.DriveID
	for _, l := range all {
		drives = append(drives, l.Drives...)
	}
	for _, id := range drives {
		if _, reported := load.Sizes[id]; !reported && steps.RemainsOn([]storage.DriveID{id}).Unmeasured {
			p.Unknown = append(p.Unknown, fmt.Sprintf("%s:%s", t.Drives[id].Node, t.Drives[id].Path))
		}
	}
	r := steps.RemainsOn(drives)
	p.Bytes, p.Moved, p.Rewritten, p.Seconds = r.Written, r.Positions-r.Rewritten, r.Groups, float64(r.Written)/status.RepairRate
	spaces := unsharedSpaces(t, s, load.Spaces)
	for _, d := range placement.ShardDrives(t) {
		if !t.Protection.Layout.Waits(d.ID) {
			p.Free += spaces[d.ID].Free
		}
	}
	switch percent := steps.FillPercent(drives); {
	case r.Unplaced > 0:
		p.Refused, p.Final = append(p.Refused, noSpaceText(t, &r)), true
	case percent > 100*fillMax:
		lastCopies := r.Obstacle == plan.LastCopy && mayHaveObjects(t, &s.Usage, r.AtRisk)
		p.Refused, p.Final = append(p.Refused, overfillText(t, &all[0], percent, lastCopies)), p.Final || percent > 100
	}
}

// PlanGiveUp determines the consequences of giving up the data of drives or nodes that are lost.
func PlanGiveUp(t *topology.Topology, s *status.Status, load placement.Load, all []plan.Removal) (p status.RemovalPlan) {
	for _, l := range all {
		p.Who = append(p.Who, l.Name)
	}
	p.Lost = true
	lost, err := plan.StillLost(t, all)
	if err != nil {
		p.Refused, p.Final = []string{errs.Message(err)}, true
		return p
	}
	var drives []storage.DriveID
	for _, l := range lost {
		drives = append(drives, l.Drives...)
	}
	r := planOn(t, s, load, drives).RemainsOn(drives)
	if r.Obstacle == plan.NoWayBack {
		p.Refused, p.Final = []string{plan.NoWayBackText(t, strings.Join(p.Who, ", "), r.Awaits)}, true
	}
	classes := map[string]bool{}
	for _, id := range r.AtRisk {
		classes[string(t.PGs[id].Class)] = true
	}
	if len(classes) > 0 {
		p.Risks = []string{fmt.Sprintf("objects in %s may be lost: the drives that are up cannot rebuild %d placement groups",
			strings.Join(slices.Sorted(maps.Keys(classes)), ", "), len(r.AtRisk))}
	}
	return p
}

// withFailures returns a copy of t in which all drives are down that do not work, even if that is not recorded yet.
func withFailures(t *topology.Topology, s *status.Status) *topology.Topology {
	out := *t
	out.Drives = maps.Clone(t.Drives)
	for _, row := range s.Drives {
		d := t.Drives[DriveID(t, row.ID)]
		silent := slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Name == row.Node && n.Silent })
		if d.State == topology.DriveActive && !d.ID.IsZero() && (row.Fails() || silent || t.Nodes[d.Node].State == topology.NodeDown) {
			d.State = topology.DriveDown
			out.Drives[d.ID] = d
		}
	}
	return &out
}

// addOutage judges the hardware after a removal with only the drives that are up in t. It refuses to remove working
// drives if the others would not serve.
func (h *hardware) addOutage(t *topology.Topology, gone map[storage.DriveID]bool, voters int, p *status.RemovalPlan) {
	down := slices.DeleteFunc(plan.VoterCandidates(t), func(d topology.Drive) bool { return plan.IsUp(t, d.ID) })
	if len(down) == 0 {
		return
	}
	which := plan.DriveRemoval(down[0]).Name + " is"
	if len(down) > 1 {
		which = fmt.Sprintf("%s and %d more are", plan.DriveRemoval(down[0]).Name, len(down)-1)
	}
	group := votersOnWorkingDrives(t, voters)
	j := h.judge(t.Protection, storage.Standard)
	j.Topology.Drives, j.status.Groups = t.Drives, []status.Group{group}
	store := slices.Concat(j.metadata(physical|downDrives, group), j.data(physical|downDrives, storage.Standard))
	majority := loss.Quorum{Need: countVoters(group)/2 + 1} // a pair continues with one voter, but cannot begin so
	for _, r := range group.Replicas {
		if id := DriveID(t, r.Drive); r.Voter && plan.IsUp(t, id) {
			majority.Copies = append(majority.Copies, loss.Copy{j.place(physical, id)})
		}
	}
	takesWorking := slices.ContainsFunc(placement.DrivesInUse(t), func(d topology.Drive) bool { return gone[d.ID] && plan.IsUp(t, d.ID) })
	if takesWorking && slices.Concat(store, loss.Metadata(majority, majority.Copies)).After(loss.Loss{}) != loss.Serves {
		p.Final, p.Refused = true, []string{which + " down, and too few working drives would be left to serve requests: " +
			"first bring back, replace or remove what is down, or add drives"}
	}
	for i := range p.Weaker {
		p.Weaker[i] = "When all drives work again: " + p.Weaker[i]
	}
	left := status.Protection{Tolerance: reported(j.tolerance(0, store))}
	p.Weaker = slices.Insert(p.Weaker, 0, fmt.Sprintf("While %s down: %s", which, left.Sentence(len(h.status.Nodes))))
}

// votersOnWorkingDrives is settledVoters, with an equivalent drive that is up in the place of each one that is down.
func votersOnWorkingDrives(t *topology.Topology, voters int) status.Group {
	group, drives := settledVoters(t, voters), plan.VoterCandidates(t)
	twoNodes := plan.Primary(t, drives) != ""
	for i, r := range group.Replicas {
		was := t.Drives[DriveID(t, r.Drive)]
		other := slices.IndexFunc(drives, func(d topology.Drive) bool {
			return plan.IsUp(t, d.ID) && d.Zone == was.Zone && (d.Node == was.Node || !twoNodes) &&
				!slices.ContainsFunc(group.Replicas, func(o status.Replica) bool { return o.Drive == d.ID.String() })
		})
		if !plan.IsUp(t, was.ID) && other >= 0 {
			group.Replicas[i].Drive = drives[other].ID.String()
		}
	}
	return group
}

// weakerClasses describes the classes that survive less on the next hardware. The shards also count alone, because a
// loss that only stops the store now may lose data then.
func weakerClasses(now, next *hardware) []string {
	return sentencesByClass("Objects in %s get less protection. %s", func(class storage.StorageClass) string {
		p := now.topology.Protection
		was, is := now.judge(p, class).protection(class), next.judge(p, class).protection(class)
		shards := reported(now.shardsSurvive(p, class))
		shards.Drives = min(shards.Drives, 1)
		if lostTolerance(was.Tolerance, is.Tolerance) || lostTolerance(was.Planned, is.Planned) || lostTolerance(shards, reported(next.shardsSurvive(p, class))) {
			return is.Text
		}
		return ""
	})
}
