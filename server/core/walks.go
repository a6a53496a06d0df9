package core

import (
	"context"
	"slices"

	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// walkFileBytesMax is enough for the positions in all drives of a node, or in all parts of a census.
const walkFileBytesMax = 1 << 20

// walkFile returns the file in the data directory that keeps the position of a walk.
func (c *Core) walkFile(name string) walker.File {
	return c.progressFile(name, walkFileBytesMax)
}

func (c *Core) walks() []walker.Status {
	return []walker.Status{c.Repair.Scrub.Status(), c.Repair.Census.Status(), c.metadataScrub.Status(), c.metadataCheck.Status()}
}

// walksHere returns the passes that are in progress on this node.
func (c *Core) walksHere() (all []status.Walk) {
	for _, s := range c.walks() {
		if s.Began.IsZero() {
			continue
		}
		w := status.Walk{Name: s.Name, Node: string(c.nodeID()), Began: s.Began.UTC(), Done: s.Done, Late: s.Late}
		if s.Left > 0 {
			w.EstimatedEnd = overview.TimeOf(c.env.Now().Add(s.Left))
		}
		all = append(all, w)
	}
	return all
}

// CensusSnapshots returns the positions of the census that the nodes know, if this node may have to continue it.
func (n *node) CensusSnapshots(ctx context.Context) (all [][]byte) {
	c := n.c
	t := c.Controller.Topology()
	if !slices.ContainsFunc(t.Groups[topology.SystemGroup].Replicas,
		func(r topology.Replica) bool { return r.Voter && c.Controller.Local(r.Drive) }) {
		return nil
	}
	for _, l := range c.looks(ctx, t) {
		if l.Damage != nil {
			all = append(all, l.Damage.Census)
		}
	}
	return all
}
