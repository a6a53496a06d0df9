package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// ZoneChangeObstacle returns why no zone can be changed now, or "". The effect of a change can only be predicted, and
// the data rewritten, while all shards are in place.
func ZoneChangeObstacle(t *topology.Topology, s *status.Status) string {
	if removals := plan.Removals(t); len(removals) > 0 {
		return fmt.Sprintf("a zone cannot be changed while %s is being removed: wait until 'cairn status' no longer lists it", removals[0].Name)
	}
	for _, n := range s.Nodes {
		if n.Silent || n.State != topology.NodeActive.String() {
			return fmt.Sprintf("a zone cannot be changed while node %s is down: start it, or remove it with 'cairn cluster leave %s'", n.Name, n.Name)
		}
	}
	for _, d := range t.SortedDrives() {
		if d.State != topology.DriveActive {
			return fmt.Sprintf("a zone cannot be changed while drive %s:%s is down: bring it back, replace it or retire it first", d.Node, d.Path)
		}
	}
	if r := &s.Redundancy; r.DirtySlots > 0 || r.RepairQueue > 0 || r.DamagedShards > 0 {
		return "a zone cannot be changed while shards are being repaired or moved: wait until 'cairn status' shows that this has finished"
	}
	return ""
}

// PlanZone determines the effect of putting a node with its drives, or one drive, into a zone. s, e and load describe
// the store now. voters is the configured number of voters, or 0. It fails if the size of a drive is unknown.
func PlanZone(
	e Evidence, s *status.Status, load placement.Load, who plan.Removal, zone topology.Zone, voters int,
) (status.ZonePlan, error) {
	p := status.ZonePlan{Who: who.Name, From: string(who.Zone), To: string(zone), Now: *s.Protection, Immediately: *s.Protection, Finally: *s.Protection}
	if who.Zone == zone {
		return p, nil
	}
	t := withZone(e.Topology, who, zone)
	before, beforeErr := hardwareOf(e.Topology, s, load.Spaces)
	after, err := hardwareOf(t, s, load.Spaces)
	if err = cmp.Or(beforeErr, err); err != nil {
		return p, err
	}
	if i := slices.IndexFunc(after.homes, func(d topology.Drive) bool { _, counted := load.Sizes[d.ID]; return !counted }); i >= 0 {
		return p, fmt.Errorf("drive %s:%s does not report its contents: check 'cairn status' and try again", after.homes[i].Node, after.homes[i].Path)
	}
	p.UsableBytesNow, p.UsableBytesFinally = before.usableBytes(t.Protection), after.usableBytes(t.Protection)
	if why := before.overflow(after, t.Protection, load); why != "" {
		p.Refused = "with these zones, " + why + ": add drives to the smallest zone, or delete objects first"
	}
	now, lowered := toleranceByClass(e, s), []storage.StorageClass(nil)
	predict := func(s *status.Status) status.Protection {
		for class, then := range toleranceByClass(e, s) {
			if lostTolerance(now[class], then) {
				lowered = append(lowered, class)
			}
		}
		return *newJudge(e, s).protection(storage.Standard)
	}

	t.PGs = after.withPlannedGroups(t.Protection).PGs
	e.Topology, e.Unrewritten, e.Outdated = t, nil, nil
	for _, id := range plan.NeedReencoding(t) {
		if bytes := load.ObjectBytes(&topology.Topology{PGs: map[storage.PGID]topology.PG{id: t.PGs[id]}}); bytes > 0 {
			e.Unrewritten, p.RewriteBytes = append(e.Unrewritten, id), p.RewriteBytes+bytes
		} else {
			delete(t.PGs, id)
		}
	}
	p.Immediately = predict(s)

	for _, id := range e.Unrewritten {
		delete(t.PGs, id)
	}
	e.Unrewritten = nil
	settled := *s
	settled.Groups = []status.Group{settledVoters(t, voters)}
	p.Finally = predict(&settled)
	p.Lowers, p.Lowered = len(lowered) > 0, classesSharingGroups(lowered...)
	return p, nil
}

// toleranceByClass returns what STANDARD and each other class with data survive. The protection of the store is that
// of its weakest class, so it does not show what the others lose.
func toleranceByClass(e Evidence, s *status.Status) map[storage.StorageClass]status.Tolerance {
	j, out := newJudge(e, s), map[storage.StorageClass]status.Tolerance{}
	now := j.now() &^ otherClasses
	for _, class := range levelKeys() {
		if class == storage.Standard || j.inUse(class) {
			out[class] = reported(j.tolerance(now, j.store(now, class)))
		}
	}
	return out
}

// withZone returns a copy of a topology in which a node or a drive has another zone.
func withZone(t *topology.Topology, who plan.Removal, zone topology.Zone) *topology.Topology {
	next := *t
	next.Nodes, next.Drives = maps.Clone(t.Nodes), maps.Clone(t.Drives)
	for _, id := range who.Drives {
		d := next.Drives[id]
		d.Zone = zone
		next.Drives[id] = d
	}
	if n, ok := next.Nodes[who.Node]; ok {
		n.Zone = zone
		next.Nodes[n.ID] = n
	}
	return &next
}

// settledVoters returns a metadata group whose voters have moved to where they belong in a topology. voters is their
// configured number, or 0.
func settledVoters(t *topology.Topology, voters int) status.Group {
	group := status.Group{Leader: "any"}
	for _, r := range plan.IdealReplicas(t, voters) {
		group.Replicas = append(group.Replicas, status.Replica{Drive: r.Drive.String(), Voter: r.Voter, State: "follower"})
	}
	return group
}
