package core

import (
	"context"
	"time"

	"cairn/cluster/repairadapter"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/repair"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
)

// RepairWorkers are the parts of package repair.
type RepairWorkers struct {
	Rows      *repair.Rows
	Healer    *repair.Healer
	Resync    *repair.Resync
	Scrub     *repair.Scrub
	Damage    *repair.DamageRegistry
	Census    *repair.Census
	Sweep     *repair.Sweep
	Reencoder *repair.Reencoder
	Relink    *repair.Relink

	Interrupted *repair.Interrupted
}

func (c *Core) repairMeta() repairadapter.Meta {
	return repairadapter.Meta{Client: c.Meta, Groups: c.Groups}
}

func (c *Core) repairCluster() repairadapter.Cluster {
	if c.node == nil {
		return repairadapter.Cluster{Controller: c.Controller, Groups: c.Groups, Stores: c.Controller, SingleNode: true}
	}
	return repairadapter.Cluster{Controller: c.Controller, Groups: c.Groups, Stores: c.node}
}

// makeGarbage creates the worker that removes the data of deleted objects.
func (c *Core) makeGarbage(pageRows int) {
	var readers garbage.Pins = c.Pins
	if c.node != nil {
		readers = c.node.pins
	}
	c.Garbage = garbage.New(garbage.Config{
		Meta: c.repairMeta(), Plane: c.Chunks, Pins: readers, Rest: c.Controller, Logger: c.env.Logger, PageRows: pageRows, ExpandRows: pageRows,
		Needed: c.Offsite.Needed,
	})
}

// makeRepair creates c.Repair. The workers need c.Checker before they remove anything, and it needs two of them.
func (c *Core) makeRepair(tune *Tuning) {
	r, meta, cluster, log := &c.Repair, c.repairMeta(), c.repairCluster(), c.env.Logger
	complete := c.Checker.CompleteRows()
	rangeTime := func() time.Time { return time.UnixMilli(c.Meta.NowMS()) } // the birth time of chunks, which may be ahead of the clock
	r.Reencoder = repair.NewReencoder(repair.ReencoderConfig{
		Meta: meta, Plane: c.Chunks, Cluster: cluster, Planner: repairadapter.Planner{Controller: c.Controller}, Complete: complete, Logger: log,
		Rewriter: &rewrite.Rewriter{Plane: c.Bodies, Propose: c.Meta.Rewrite, BirthMS: c.Meta.NowMS, Topology: c.Controller.Topology},
	})
	r.Damage = repair.NewDamageRegistry(repair.DamageRegistryConfig{
		Cluster: cluster, Plane: c.Chunks, Refers: meta, Rewriter: r.Reencoder, Logger: log, Now: c.env.Now, Time: c.Groups.Time,
		File: c.progressFile(damageName, repair.DamageFileBytesMax), Searched: c.searchedRepositories,
	})
	census := repair.CensusConfig{
		Damage: r.Damage, Meta: meta, Cluster: cluster, Rest: c.Controller, Reviewer: r.Reencoder,
		Progress: c.walkFile(censusName), Now: c.env.Now, Every: tune.ScrubEvery,
	}
	if c.node != nil {
		census.Peers = c.node
	}
	r.Census = repair.NewCensus(census)
	r.Relink = c.Relinker.NewWorker(repair.RelinkConfig{
		Bodies: c.Bodies, Crypt: c.Crypt, Logger: log, HeldMax: tune.RelinkHeld, File: c.progressFile(relinkName, repair.RelinkFileBytesMax),
	})
	r.Interrupted = repair.NewInterrupted(repair.InterruptedConfig{
		Meta: meta, Cluster: cluster, Rest: c.Controller, Writes: c.Chunks, Plane: c.Chunks, Complete: complete, Logger: log,
		NowMS: c.Meta.NowMS, File: c.progressFile(openWritesName, repair.InterruptedFileBytesMax),
	})
	plane := r.Damage.ObserveRebuilds(c.Chunks)
	r.Rows = repair.NewRows(repair.RowsConfig{Meta: meta, Plane: plane, Cluster: cluster, Logger: log, ResyncLead: 2 * time.Minute})
	r.Resync = repair.NewResync(repair.ResyncConfig{
		Slots: &repairadapter.Slots{Cluster: cluster}, Plane: plane, Refers: meta, Damage: r.Damage, Logger: log,
		Now: rangeTime, PageMax: tune.PageRows,
	})
	r.Scrub = repair.NewScrub(repair.ScrubConfig{
		Cluster: cluster, Rest: c.Controller, Plane: plane, Refers: meta, Complete: complete, Damage: r.Damage, Logger: log,
		Progress: c.walkFile(scrubName), Now: rangeTime, PageMax: tune.PageRows, PassEvery: tune.ScrubEvery, StartDelay: 2 * time.Minute,
	})
	r.Sweep = repair.NewSweep(repair.SweepConfig{
		Cluster: cluster, Rest: c.Controller, Refers: meta, Complete: complete, Logger: log, PageMax: tune.PageRows,
	})
	r.Healer = repair.NewHealer(repair.HealerConfig{Plane: plane, Damage: r.Damage, Logger: log, Wake: func() {
		if h := c.Runner.Handle(r.Healer.Name()); h != nil {
			h.Wake()
		}
	}})
	c.Checker.Damage, c.Checker.RemoveOrphan = r.Damage, r.Interrupted.RemoveOrphan
}

// forsaken implements controller.Config.Forsaken.
func (c *Core) forsaken(ctx context.Context, t *topology.Topology, pg *topology.PG) bool {
	return c.made.Load() && repair.HoldsOnlyUncommitted(ctx, t, pg, c.repairCluster(), c.repairMeta())
}

// pauseLift pauses or resumes the worker that rewrites the data of placement groups that the store has outgrown.
func (c *Core) pauseLift(paused bool) {
	h := c.Runner.Handle(c.Repair.Reencoder.Name())
	switch {
	case h == nil:
	case paused:
		h.Pause()
	default:
		h.Resume()
	}
}
