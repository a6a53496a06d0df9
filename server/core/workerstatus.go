package core

import (
	"cmp"
	"context"
	"slices"

	"cairn/server/status"
	"cairn/server/status/overview"
)

// Workers returns the background work of all nodes, sorted by node and name.
func (c *Core) Workers(ctx context.Context) (all []status.Worker) {
	for id, report := range c.looks(ctx, c.Controller.Topology()) {
		if all = append(all, report.Workers...); len(report.Workers) == 0 {
			why := "the node is starting, or its version does not report workers"
			if report.Lost != "" { // it lists every address that was tried, including those of other nodes
				why = "the node is unreachable"
			}
			all = append(all, status.Worker{Node: string(id), State: "unknown", LastError: why})
		}
	}
	slices.SortFunc(all, func(a, b status.Worker) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name)) })
	return all
}

func (c *Core) localWorkers() (all []status.Worker) {
	for _, a := range c.Runner.Activities() {
		all = append(all, status.Worker{
			Node: string(c.nodeID()), Name: a.Name, State: string(a.State),
			LastRun: overview.TimeOf(a.LastRun), LastError: a.LastError, LastErrorAt: overview.TimeOf(a.LastErrorAt),
		})
	}
	return all
}
