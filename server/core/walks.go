package core

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// walkFileBytesMax is enough for the positions in all drives of a node, or in all parts of a census.
const walkFileBytesMax = 1 << 20

// walkFile returns the file in the data directory that keeps the position of a walk.
func (c *Core) walkFile(name string) walker.File {
	return progressFile{c.env.FS, filepath.Join(c.cfg.DataDir, name), walkFileBytesMax}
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

func (c *Core) makeScrub(m ranges, complete repair.Complete, now func() time.Time, tune *Tuning) *repair.Scrub {
	return repair.NewScrub(repair.ScrubConfig{
		StartDelay: 2 * time.Minute, Topology: c.Controller.Topology, Stores: c.store, Local: c.Controller.Local, Plane: c.Repair.Damage.ObserveRebuilds(c.Chunks), Refers: m,
		Complete: complete, Damage: c.Repair.Damage, Progress: c.walkFile(scrubName), Held: c.heldBy, Logger: c.env.Logger, Now: now, PageMax: tune.PageRows,
		PassEvery: tune.ScrubEvery, Rest: c.Controller,
	})
}

// heldBy returns the bytes and shards on a drive of this node.
func (c *Core) heldBy(id storage.DriveID) (bytes, shards int64) {
	for _, d := range c.Controller.Drives() {
		if d.ID() == id {
			return d.Held()
		}
	}
	return 0, 0
}

// estimateChunks returns about how many chunks the rows name. It leaves out ranges that do not respond.
func (c *Core) estimateChunks(ctx context.Context) (n int64) {
	for _, g := range c.Meta.AllRanges() {
		var counters []rangestate.Counter
		_ = c.Meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
			counters, err = v.Counters()
			return err
		})
		for _, k := range counters {
			n += k.Row.Objects + k.Row.Versions + k.Row.Hidden + (k.Row.Bytes+k.Row.HiddenBytes+k.Row.UploadBytes)/storage.ChunkBytesMax
		}
	}
	return max(n, 0)
}

// censusSnapshots returns the positions of the census that the nodes know, if this node may have to continue it.
func (c *Core) censusSnapshots(ctx context.Context) (all [][]byte) {
	t := c.Controller.Topology()
	if !slices.ContainsFunc(t.Groups[topology.SystemGroup].Replicas, func(r topology.Replica) bool { return r.Voter && c.Controller.Local(r.Drive) }) {
		return nil
	}
	for _, l := range c.looks(ctx, t) {
		if l.Damage != nil {
			all = append(all, l.Damage.Census)
		}
	}
	return all
}
