package placement

import (
	"fmt"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Report is the result of an audit of the placement groups.
type Report struct {
	OK         bool     // there are no violations
	Summary    string   // one line for display
	Groups     int      // number of checked placement groups
	Violations []string // each names a group and its problem
}

// Audit checks every placement group. Its drives must exist and be distinct, and it must survive the same failures as
// the current plan for its class with the available drives. Since every chunk is in a group, this proves the zone rule
// for all data. A group that was created when there were fewer drives or zones is reported, because its data is less
// safe than it could be.
func Audit(t *topology.Topology) Report { return AuditExcept(t, nil) }

// AuditExcept is like Audit, but ignores the problems of a group for which empty returns true. A store that has grown
// keeps its first groups, but new data goes to better ones. AuditExcept calls empty only for groups with a problem.
func AuditExcept(t *topology.Topology, empty func(*topology.PG) bool) Report {
	a := auditor{topology: t, drives: t.SortedDrives(), plans: map[planKey]Plan{}}
	ids := make([]storage.PGID, 0, len(t.PGs))
	for id := range t.PGs {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		pg := t.PGs[id]
		if why := a.check(&pg); why != "" {
			if empty != nil && empty(&pg) {
				continue
			}
			a.violations = append(a.violations, fmt.Sprintf("placement group %d (%s %s): %s", id, pg.Class, pg.Scheme, why))
		}
	}
	return Report{OK: len(a.violations) == 0, Summary: a.summary(len(ids)), Groups: len(ids), Violations: a.violations}
}

type planKey struct {
	class storage.StorageClass
	small bool
}

type auditor struct {
	topology   *topology.Topology
	drives     []topology.Drive
	plans      map[planKey]Plan
	violations []string
}

// check returns the problem of a group, or "".
func (a *auditor) check(pg *topology.PG) string {
	s, why := shapeOf(a.topology, pg)
	if why != "" || pg.Temporary { // a temporary group is the best that the drives allow during an outage
		return why
	}
	return a.compare(pg, s)
}

// shapeOf returns the layout of a group's shards, or the problem with its drives.
func shapeOf(t *topology.Topology, pg *topology.PG) (s shape, why string) {
	n := pg.Scheme.Shards()
	if pg.Scheme.K == 0 || n > ShardsMax || len(pg.Drives) != n {
		return s, fmt.Sprintf("%d drives for %d shards", len(pg.Drives), n)
	}
	for i, id := range pg.Drives {
		d, ok := t.Drives[id]
		switch {
		case !ok || d.State == topology.DriveRemoved:
			return s, fmt.Sprintf("shard %d is on drive %s, which is removed or not known", i, id.Short())
		case slices.Index(pg.Drives, id) != i:
			return s, fmt.Sprintf("drive %s holds two shards", id.Short())
		}
	}
	return spreadOf(t, pg), ""
}

// spreadOf returns the layout of a group's shards, whatever the states of its drives are.
func spreadOf(t *topology.Topology, pg *topology.PG) shape {
	s := shape{k: int(pg.Scheme.K), n: len(pg.Drives)}
	zones, nodes := map[topology.Zone]int{}, map[topology.NodeID]int{}
	layout, disks := t.Protection.Layout, map[storage.DriveID]int{}
	for _, id := range pg.Drives {
		d := t.Drives[id]
		d.Node = layout.Host(d.Node)
		if disk, shared := layout.Disks[id]; shared {
			s.shared = max(s.shared, disks[disk])
			disks[disk]++
		}
		zones[d.Zone]++
		nodes[d.Node]++
		s.most, s.onNode = max(s.most, zones[d.Zone]), max(s.onNode, nodes[d.Node])
	}
	s.zones = len(zones)
	return s
}

// compare compares what a layout survives with what is possible.
func (a *auditor) compare(pg *topology.PG, s shape) string {
	if _, ok := TargetOf(pg.Class); !ok {
		return "no such storage class"
	}
	plan, err := a.plan(pg.Class, pg.Scheme.K == 1)
	if err != nil {
		return err.Error()
	}
	if !s.meets(plan.rule) {
		return fmt.Sprintf("survives %s, but with the drives at hand it could survive %s", s.survives(), plan.Survives)
	}
	return ""
}

func (a *auditor) plan(class storage.StorageClass, small bool) (Plan, error) {
	key := planKey{class, small}
	p, ok := a.plans[key]
	var err error
	if !ok {
		if p, err = PlanFor(a.topology.Protection, class, a.drives, small); err == nil {
			a.plans[key] = p
		}
	}
	return p, err
}

// summary returns the result in whole sentences.
func (a *auditor) summary(groups int) string {
	if n := len(a.violations); n > 0 {
		return fmt.Sprintf("The check FAILS for %d of %s. The first is %s.", n, count(groups, "placement group"), a.violations[0])
	}
	return fmt.Sprintf("The check passes for %s.", count(groups, "placement group"))
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
