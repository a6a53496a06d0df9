package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// placer creates, moves, closes and removes placement groups. In a cluster, its loops act only on the node that leads
// the system group.
type placer struct {
	*env
	view   *clusterView
	drives *localDrives

	balancePending atomic.Bool        // the plan to balance the drives has moves that have not begun
	removals       removalTracker     // guarded by mu
	emptySearched  time.Time          // when giveUpEmpty last read the metadata; only removalLoop uses it
	searchedSteps  []plan.RemovalStep // of the plan at that time
	measured       time.Time          // when advanceRemovals last asked the drives for their sizes; likewise

	reviewed atomic.Pointer[layoutReview]

	// Only growPGs uses these.
	planned         string    // the drives that placement groups were planned for last
	seenDrives      string    // the drives at its last call
	drivesChangedAt time.Time // when they changed last
}

// groupsOf returns the existing placement groups that a plan could have created.
func groupsOf(t *topology.Topology, p placement.Plan) (have []topology.PG) {
	for _, pg := range t.PGs {
		if pg.Class == p.Class && pg.Scheme == p.Scheme && !pg.Closed && !pg.Temporary && p.Fits(t, &pg) && !p.Overflows(t, &pg) {
			have = append(have, pg)
		}
	}
	slices.SortFunc(have, func(a, b topology.PG) int { return int(int64(a.ID) - int64(b.ID)) })
	return have
}

// groupsFor returns the placement groups that a plan should have. For a small store, some of them may exist already.
func (pl *placer) groupsFor(p placement.Plan, on []topology.Drive) []topology.PG {
	if want, large := placement.GroupsFor(p, len(p.OnMedium(on))); large {
		return placement.MorePGs(p, on, groupsOf(pl.view.Topology(), p), want)
	}
	return placement.BuildPGs(p, on, pl.cfg.PGsMax)
}

// hasTooFewGroups reports whether a class has fewer placement groups than it should have on this number of drives.
func (pl *placer) hasTooFewGroups(t *topology.Topology, drives []topology.Drive) bool {
	for _, class := range pl.cfg.Classes {
		for _, small := range []bool{false, true} {
			p, err := placement.PlanFor(t.Protection, class, drives, small)
			if err != nil {
				continue
			}
			want, large := placement.GroupsFor(p, len(p.OnMedium(drives)))
			if have := len(groupsOf(t, p)); large && have < want || have == 0 && placement.HasLevel(t, class) {
				return true
			}
		}
	}
	return false
}

// pgsPerCommand is how many placement groups one command makes.
const pgsPerCommand = 1000

// growPGs makes placement groups that use drives that joined, and those of classes that have none: the
// store was made by a release that did not know them.
func (pl *placer) growPGs(ctx context.Context) (ok bool) {
	t := pl.view.Topology()
	drives := placement.ShardDrives(t)
	if upgrade.Pending(t) || (pl.cfg.Cluster != nil && !pl.mayGrow(drives)) {
		return true
	}
	has := map[storage.StorageClass]bool{}
	for _, pg := range t.PGs {
		has[pg.Class] = true
	}
	var set strings.Builder // everything on which the plans depend
	fmt.Fprint(&set, sysstate.ProtectionToRows(t.Protection))
	fresh := slices.ContainsFunc(pl.cfg.Classes, func(class storage.StorageClass) bool { return !has[class] })
	for _, d := range drives {
		fmt.Fprintf(&set, "%s %s %s,", d.ID, d.Zone, d.Label)
	}
	if set.String() == pl.planned || ctx.Err() != nil {
		return true
	}
	if !fresh && !plan.HasUnusedDrives(t, pl.cfg.Classes) && !pl.hasTooFewGroups(t, drives) && plan.AllServed(t, pl.cfg.Classes, drives) { // otherwise drives were removed, and the existing groups are too wide
		pl.planned = set.String()
		return true
	}
	if pl.drives.anyJoining(t) || !pl.isReviewed(t) { // they are planned together
		return true
	}
	pgs, err := pl.planPGs(t.Protection, drives)
	for len(pgs) > 0 && err == nil {
		n := min(len(pgs), pgsPerCommand)
		_, err = pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutPgs{PutPgs: &metapb.PutPGsOp{Pgs: pgs[:n]}}})
		pgs = pgs[n:]
	}
	if err != nil {
		if ctx.Err() == nil {
			pl.logOnce("placement", slog.LevelWarn, fmt.Sprintf("cannot create placement groups for new drives or classes: %v", err))
		}
		return false
	}
	pl.planned = set.String()
	pl.log.Info("placement groups for new drives or classes", "drives", len(drives), "classes", pl.cfg.Classes)
	pl.drives.refresh(ctx)
	return true
}

// mayGrow reports whether this node should create placement groups for drives that joined. It must lead the system
// group, and no further drives may have joined for some time, so that they are planned together.
func (pl *placer) mayGrow(drives []topology.Drive) bool {
	var set strings.Builder
	for _, d := range drives {
		set.WriteString(d.ID.String())
	}
	if set.String() != pl.seenDrives {
		pl.seenDrives, pl.drivesChangedAt = set.String(), time.Now()
	}
	_, leads := pl.view.leadsSystem()
	return leads && time.Since(pl.drivesChangedAt) >= pl.cfg.Cluster.GrowAfter
}

// planPGs are the placement groups worth having for the classes in use on these drives. Full drives count too,
// because the layout outlasts their lack of space. Until they have some, see addGroupsOnFreeDrives.
func (pl *placer) planPGs(protection topology.Protection, drives []topology.Drive) ([]*metapb.SysPG, error) {
	var rows []*metapb.SysPG
	for _, class := range pl.cfg.Classes {
		for _, small := range []bool{false, true} {
			plan, err := placement.PlanFor(protection, class, drives, small)
			if err != nil {
				return nil, err
			}
			for _, pg := range pl.groupsFor(plan, drives) {
				rows = append(rows, sysstate.PGToRow(&pg))
			}
		}
	}
	return rows, nil
}

// drivesWithCapacity returns the drives for additional placement groups of a class. Drives that are full or nearly
// full are omitted, unless the class would be less safe without them, or would have to leave its medium.
func (pl *placer) drivesWithCapacity(
	protection topology.Protection, class storage.StorageClass, small bool, drives []topology.Drive,
) []topology.Drive {
	spaces := pl.view.Spaces()
	if spaces == nil {
		return drives
	}
	notFull := slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return (*spaces)[d.ID].NearlyFull() })
	if len(notFull) < len(drives) {
		all, err := placement.PlanFor(protection, class, drives, small)
		some, err2 := placement.PlanFor(protection, class, notFull, small)
		if err != nil || err2 != nil || !some.CanExtend(all) {
			return drives
		}
	}
	return notFull
}
