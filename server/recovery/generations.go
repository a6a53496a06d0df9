package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/net/rpc"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A recovery moves the survivors into a new generation before any group continues. So it may end anywhere: the lost nodes
// and drives stay out.

// abandonedErasMax is how many eras a recovery of a superseded generation skips at least. It may not know those that it
// abandons, and their epochs and IDs are harmless only if they are lower than its own.
const abandonedErasMax = 64

// eraBeyondAbandoned returns the era after which such a recovery continues.
func eraBeyondAbandoned(known topology.Era) topology.Era {
	return (known/abandonedErasMax + 2) * abandonedErasMax
}

// survey is the generations of the nodes that respond.
type survey struct {
	own   controller.GenerationReport
	nodes map[topology.NodeID]controller.GenerationReport // the others
}

func (c *Coordinator) survey(ctx context.Context) (s *survey, err error) {
	c.Controller.AnnounceGeneration(ctx)
	s = &survey{nodes: map[topology.NodeID]controller.GenerationReport{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	asking, cancel := context.WithTimeout(ctx, replicaStateTimeout)
	defer cancel()
	for _, id := range c.otherNodes() {
		wg.Go(func() {
			report, err := c.Controller.CallGeneration(asking, id, controller.GenerationCall{Drives: true})
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				s.nodes[id] = report
			}
		})
	}
	wg.Wait()
	if err := checkReleases(c.Peers, c.otherNodes()); err != nil {
		return nil, err
	}
	s.own, err = c.Controller.CallGeneration(ctx, c.Self, controller.GenerationCall{Drives: true})
	return s, err
}

// checkReleases returns Conflict if one of the nodes, which were just called, has responded with an older release.
func checkReleases(peers *rpc.Client, nodes []topology.NodeID) error {
	for _, id := range nodes {
		if peers.RunsOlderRelease(id) {
			return errs.Newf(errs.Conflict, "recover", "", "node %s is running an older release, so it is not lost, "+
				"and the store would split without it: upgrade all nodes together", id)
		}
	}
	return nil
}

func (c *Coordinator) otherNodes() []topology.NodeID {
	if c.Peers == nil {
		return nil
	}
	return c.Controller.OtherNodes()
}

// others returns the running nodes that do not take part, because they are in other generations.
func (s *survey) others() (names []string) {
	for id, n := range s.nodes {
		if n.Record.ID != s.own.Record.ID {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

// checkSource returns Conflict unless this node can continue with the generation that the operator has named. Without a
// name, it must not be superseded, because that would choose between two sets of writes.
func (s *survey) checkSource(from string, marked bool) error {
	own := s.own.Record.ID.String()
	ancestors := s.own.Record.Ancestors
	repeats := s.own.State != generation.Superseded && slices.ContainsFunc(ancestors,
		func(a generation.Ancestor) bool { return a.ID.String() == from })
	for _, n := range s.nodes { // the operator may mean the nodes that are still in that generation
		repeats = repeats && (n.Record.ID.String() != from || n.State == generation.Promised || s.own.Record.Era >= abandonedErasMax)
	}
	if from == own || repeats || (from == "" && (s.own.State != generation.Superseded || marked)) {
		return nil
	}
	if from == "" {
		return errs.Newf(errs.Conflict, "recover", "", "a later recovery or restore has superseded this node. "+
			"Run 'cairn recover' to see both sides. "+
			"To continue with the metadata of this node anyway, add --from %s", own)
	}
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		if s.nodes[id].Record.ID.String() == from {
			return errs.Newf(errs.Conflict, "recover", "", "this node is not in generation %s. Run the command on node %s", from, id)
		}
	}
	return errs.Newf(errs.Conflict, "recover", "", "no node that responds is in generation %q. 'cairn recover' lists the generations. "+
		"To continue with drives that their node keeps closed, restart it without its other drives", from)
}

// table returns the generations on all drives.
func (s *survey) table(self topology.NodeID) []status.Generation {
	reports := maps.Clone(s.nodes)
	reports[self] = s.own
	heard := s.own.Record.Heard
	for _, n := range reports {
		heard = generation.Latest(heard, n.Record.Heard)
	}
	var drives []controller.DriveGeneration
	rejoinAs := map[string]string{}
	for id, n := range reports {
		for _, d := range n.Drives {
			if drives = append(drives, d); !d.Closed {
				rejoinAs[d.Name] = string(id)
			}
		}
	}
	return generationTable(drives, heard, rejoinAs)
}

// generationTable sorts drives by generation, the latest first. rejoinAs names the nodes of drives that rejoin together.
func generationTable(drives []controller.DriveGeneration, heard generation.ID, rejoinAs map[string]string) (table []status.Generation) {
	slices.SortFunc(drives, func(a, b controller.DriveGeneration) int {
		return cmp.Or(b.Generation.Compare(a.Generation), cmp.Compare(a.Name, b.Name))
	})
	for i, d := range drives {
		if i == 0 || d.Generation != drives[i-1].Generation {
			row := status.Generation{ID: d.Generation.String(), Superseded: heard.After(d.Generation)}
			if d.Generation.Number > 0 {
				row.Began = new(time.UnixMilli(d.Generation.Number).UTC())
			}
			table = append(table, row)
		}
		row := &table[len(table)-1]
		drive := status.GenerationDrive{Name: d.Name, Groups: len(d.Replicas)}
		for _, r := range d.Replicas {
			if at := time.UnixMilli(r.ChangedMS).UTC(); r.ChangedMS > 0 && (drive.Changed == nil || at.After(*drive.Changed)) {
				drive.Changed = &at
			}
		}
		row.Drives = append(row.Drives, drive)
		if name := cmp.Or(rejoinAs[d.Name], d.Name); d.Waits && !slices.Contains(row.Rejoin, name) {
			row.Rejoin = append(row.Rejoin, name)
		}
	}
	return table
}

// cuts returns where the groups continue. It omits those that cannot, so that lost drives may bring them back.
func (r *assessment) cuts() map[topology.GroupID]generation.Cut {
	cuts := map[topology.GroupID]generation.Cut{}
	for _, id := range r.groups() {
		if left, _, _, _ := r.examineGroup(id); len(left) > 0 {
			cuts[id] = cutOf(left[0])
		}
	}
	for _, g := range r.plan().Groups {
		if g.Refused != "" {
			delete(cuts, topology.GroupID(g.ID))
		}
	}
	return cuts
}

// cutOf returns the cut of a group that continues with a replica. A range with unknown bounds may have any key.
func cutOf(s replicaState) generation.Cut {
	cut := generation.Cut{End: generation.Position{Term: s.end.Term, Index: s.end.Index}}
	if d := s.outlook.GetRange(); d != nil {
		bounds := rangestate.Bounds(d.Start, d.End)
		if next := s.outlook.GetFrozen(); next != nil && s.outlook.GetMerge() != nil { // it may take these keys over
			bounds.End = rangestate.Bounds(next.Start, next.End).End
		}
		cut.Keys = generation.KeysOf(bounds)
	}
	return cut
}

// lacksOnlyOneMachine reports whether the survivors have all replicas except those of one machine. Any replica of the
// secondary may have been the only one to confirm a write.
func (r *assessment) lacksOnlyOneMachine() bool {
	domains, lost := topology.NewDomains(r.t.SortedDrives()), map[string]bool{}
	for _, g := range r.t.Groups {
		for _, rep := range g.Replicas {
			node := r.t.Drives[rep.Drive].Node
			if _, runs := r.nodes[node].Ends[rep.ID]; r.nodes[node].Err != nil {
				lost[domains.Machine(node)] = true
			} else if !runs {
				return false
			}
		}
	}
	return len(lost) == 1
}

// isPermittedBy reports whether a group may continue within a generation.
func (r *assessment) isPermittedBy(g generation.Generation, id topology.GroupID) bool {
	survivor, _ := r.chooseSurvivor(id)
	cut := cutOf(survivor)
	return g.Permits(id, cut.Keys.Bounds(), cut.End)
}

// beginGeneration stops all survivors, and lets them continue in a new generation, which must reach era.
func (c *Coordinator) beginGeneration(ctx context.Context, from *survivors, r *assessment, s *survey, era topology.Era) error {
	own := c.Controller.Generation()
	next, err := c.Controller.NextGeneration(own.Heard)
	if err != nil {
		return err
	}
	var others []topology.NodeID
	for id, n := range r.nodes {
		if n.Err == nil && id != c.Self && c.Peers != nil {
			others = append(others, id)
		}
	}
	// This node is first, so that the same command continues here after an interruption.
	callAll := func(call controller.GenerationCall) error {
		if _, err := c.Controller.CallGeneration(ctx, c.Self, call); err != nil {
			return err
		}
		var calls errgroup.Group
		for _, id := range others {
			calls.Go(func() error {
				if _, err := c.Controller.CallGeneration(ctx, id, call); err != nil {
					return errs.Newf(errs.Conflict, "recover", "", "node %s cannot record the recovery (%v). Repeat the command", id, err)
				}
				return nil
			})
		}
		return calls.Wait()
	}
	if err := callAll(controller.GenerationCall{Promise: &controller.GenerationPromise{From: own.ID, Next: next}}); err != nil {
		return err
	}
	stopped := from.assess(ctx, r.evidence)
	stopped.t = r.t
	for id, n := range stopped.nodes {
		if (n.Err == nil) != (r.nodes[id].Err == nil) {
			return errs.Newf(errs.Conflict, "recover", "", "node %s has just failed or returned. Run 'cairn recover' again", id)
		}
	}
	ancestor := generation.Ancestor{Era: s.own.Era, Mirrored: s.own.Mirrored && stopped.lacksOnlyOneMachine(), Cuts: stopped.cuts()}
	ancestor.Images, ancestor.Waits = r.images, r.waits
	for _, id := range others {
		ancestor.Mirrored = ancestor.Mirrored && s.nodes[id].Mirrored
	}
	if err := callAll(controller.GenerationCall{Enter: new(own.Recovered(next, era, ancestor))}); err != nil {
		return err
	}
	c.Controller.AnnounceGeneration(ctx)
	c.Logger.Warn("recovery begins a generation of the metadata", "generation", next, "from", own.ID)
	return nil
}

// Rejoin lets a superseded node, or its drive in dir, give up the changes that the store lacks. An empty node is this one.
// Errors: NotFound, Conflict, Unavailable.
func (c *Coordinator) Rejoin(ctx context.Context, node topology.NodeID, dir string) error {
	if node != "" && node != c.Self && !slices.Contains(c.otherNodes(), node) {
		return errs.Newf(errs.NotFound, "rejoin", "", "no node is called %q. "+
			"'cairn recover' shows the command for each node or drive that waits", node)
	}
	_, err := c.Controller.CallGeneration(ctx, node, controller.GenerationCall{Rejoin: &dir})
	return err
}
