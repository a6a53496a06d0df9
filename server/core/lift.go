package core

import (
	"cmp"
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// makeLift creates the worker that rewrites the data in placement groups that the store has outgrown.
func (c *Core) makeLift(m ranges, complete repair.Complete) *repair.Reencoder {
	return repair.NewReencoder(repair.ReencoderConfig{
		Meta: m, Plane: c.Chunks, Topology: c.Controller.Topology, NeedReencoding: plan.NeedReencoding, Stores: c.store, Complete: complete, Local: c.Controller.Local, Logger: c.env.Logger,
		AwaitsSpace: func(pg *topology.PG) bool {
			return plan.RewriteAwaitsSpace(c.Controller.Topology(), *cmp.Or(c.Controller.Spaces(), &placement.Spaces{}), pg)
		},
		Misplaced: func() placement.Misplaced {
			return plan.MisplacedIn(c.Controller.Topology(), *cmp.Or(c.Controller.Spaces(), &placement.Spaces{}))
		},
		Rewriter: &rewrite.Rewriter{Plane: c.Bodies, Propose: m.Rewrite, BirthMS: c.Meta.NowMS, Topology: c.Controller.Topology},
	})
}

// Holder implements repair.ReencoderMeta.
func (m ranges) Holder(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (holder *metapb.RepairRow, err error) {
	err = m.meta.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) (err error) {
		var ref *metapb.ChunkRef
		ref, holder, err = v.FindHolder(owner, chunk)
		if err == nil && ref != nil && holder == nil {
			err = errs.New(errs.Unavailable, "lift", string(owner.Key), "the range is led by a node of an older release")
		}
		return err
	})
	return holder, err
}

// forsaken implements controller.Config.Forsaken.
func (c *Core) forsaken(ctx context.Context, t *topology.Topology, pg *topology.PG) bool {
	return c.made.Load() && repair.HoldsOnlyUncommitted(ctx, t, pg, c.store, ranges{c.Meta, c.Groups})
}

func (c *Core) liftHere() *overview.ReencodeReport {
	l := &overview.ReencodeReport{Groups: c.Repair.Reencoder.Status()}
	for _, w := range c.Runner.Status() {
		if w.Name == c.Repair.Reencoder.Name() && w.ETAOK {
			l.Seconds = w.ETA.Seconds()
		}
	}
	return l
}
