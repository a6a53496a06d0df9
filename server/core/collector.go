package core

import (
	"context"

	"cairn/server/status"
	"cairn/server/status/collect"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/topology"
)

// makeCollector connects the status with the parts that it reads.
func (c *Core) makeCollector() {
	c.collector.Sources = collect.Sources{
		Self: c.nodeID(), InCluster: c.node != nil, Version: c.env.Version, MetaVoters: c.cfg.MetaVoters, Now: c.env.Now,
		IsDrill:    c.IsDrill(),
		Controller: c.Controller, Meta: c.Meta, Chunks: c.Chunks, Events: c.Events, Reports: c.Reports, Imports: c.Imports,
		Replication: c.Replication, Failover: c.Failover, Moves: c.moves, Offsite: c.Offsite, Mover: c.Mover,
		Unsure: c.unsure, Looks: c.looks, Drives: c.driveStatus, Keys: c.keysStatus, Redundancy: c.redundancy,
		HoldsNothing: c.holdsNothing, Forsaken: c.forsaken, InHistory: c.inHistory, AddLocal: c.addLocalStatus,
		AddRemovals: c.addRemovals, Sites: c.Sites,
	}
}

// addLocalStatus adds the figures that concern only this node.
func (c *Core) addLocalStatus(s *status.Status) {
	lc := c.Lifecycle.Report(c.nodeID())
	s.Lifecycle, s.Audit = &lc, c.Audit.Here()
	s.Retrieved = map[string]int64{}
	for class, n := range c.Objects.Retrieved() {
		s.Retrieved[string(class)] = n
	}
	s.Assembly = c.assemblyInUse()
	s.Process = c.Process
	s.Forecast = c.room.TimeToFull()
	s.Warnings = c.Relinker.Warnings(c.Controller.Topology())
	s.Load.Writes, s.Load.Reads = c.meter.Totals()
}

// Status returns the state of the whole store. The caller adds the state of its network interfaces. What cannot be read
// now (no leader) is reported as unknown.
func (c *Core) Status(ctx context.Context) status.Status {
	s, _ := c.collector.Status(ctx)
	return s
}

// Verify is VerifyWith without a sample of off-site data.
func (c *Core) Verify(ctx context.Context, repairs bool, progress func(status.Progress)) (status.Report, error) {
	return c.VerifyWith(ctx, status.VerifyOptions{Repair: repairs}, progress)
}

// VerifyWith is Checker.VerifyWith with a note about what may fail, which includes the findings.
func (c *Core) VerifyWith(ctx context.Context, opts status.VerifyOptions, progress func(status.Progress)) (status.Report, error) {
	report, err := c.Checker.VerifyWith(ctx, opts, progress)
	if err == nil {
		report.Notes = append(report.Notes, c.Status(ctx).Protection.Text)
	}
	return report, err
}

// holdsNothing reports whether no drive of a group has a shard of it. It returns false if a drive cannot be asked.
func (c *Core) holdsNothing(ctx context.Context, pg *topology.PG) bool {
	ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	defer cancel()
	for _, id := range pg.Drives {
		if c.Controller.Topology().Drives[id].State == topology.DriveRemoved {
			continue // vacant: see sysstate, RemoveNode
		}
		store := c.store(id)
		if store == nil {
			return false
		}
		found := false
		err := store.List(ctx, pg.ID, storage.ChunkID{}, func(storage.ShardInfo) bool {
			found = true
			return false
		})
		if found || err != nil {
			return false
		}
	}
	return true
}

// store returns a drive of any node, or nil.
func (c *Core) store(id storage.DriveID) storage.ShardStore {
	if c.node != nil {
		return c.node.Store(id)
	}
	return c.Controller.Store(id)
}

// makeMovesWatch creates the worker that follows data movement. In a cluster, the leader of the system group does that.
func (c *Core) makeMovesWatch() *overview.MoveTracker {
	return overview.NewMoveTracker(overview.MovesConfig{
		Here: func() bool { return c.node == nil || c.Groups.LeadsSystem() }, Topology: c.Controller.Topology, Reports: c.looks, Stores: c.store,
		BytesToBalance: c.Controller.BytesToBalance,
	})
}
