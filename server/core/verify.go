package core

import (
	"context"
	"fmt"
	"slices"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/cluster/rpc"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/repair"
)

// Verify runs the checker over the whole store, see package verify. Its findings are remembered until they are
// repaired. With mend, missing and corrupt shards are rebuilt immediately; without it, nothing else is changed.
func (c *Core) Verify(ctx context.Context, mend bool, progress func(status.Progress)) (status.Report, error) {
	ctx = chunkio.Background(ctx)
	meta := c.newVerifier(mend)
	cfg := verify.Config{
		Topology: c.Controller.Topology, Renew: c.Controller.Renew, Meta: meta, Others: meta.others,
		Now: c.env.Now, Progress: progress, BucketName: c.bucketNames(ctx), Lead: meta.lead,
		Empty: func(pg *cluster.PG) bool { return c.holdsNothing(ctx, pg) }, Outgrown: plan.Outgrown, Keeps: c.Meta.Keeps,
	}
	for _, d := range c.Controller.Drives() {
		cfg.Drives = append(cfg.Drives, verify.Drive{ID: d.ID(), Path: d.Dir(), Store: d, Scan: scanner(d)})
	}
	if c.node != nil {
		cfg.Drives = append(cfg.Drives, c.node.drivesElsewhere()...)
	}
	known, drives := c.Repair.Known, repair.DrivesOf(c.Controller.Topology())
	cfg.OnBad = func(owner storage.Owner, ref *metapb.ChunkRef, _, index int, drive storage.DriveID, err error) {
		known.Found(repair.Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), Shards: 1 << index, Why: err.Error()})
		if errs.Is(err, errs.Corrupt) {
			known.RecordCorruption(drive, storage.ChunkID(ref.Id), index)
		}
	}
	cfg.OnLost = func(owner storage.Owner, ref *metapb.ChunkRef, why string) {
		known.Found(repair.Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), Lost: true, Why: why})
	}
	if mend {
		plane := known.ObserveRebuilds(c.Chunks)
		cfg.Mend = func(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, index int) error {
			return plane.Rebuild(ctx, owner, ref, []int{index})
		}
		cfg.Replace = meta.replace
	}
	began := c.env.Now()
	report, err := verify.Run(ctx, cfg)
	if report == nil {
		report = &status.Report{}
	}
	if err == nil && !slices.ContainsFunc(report.Problems, func(p status.Problem) bool { return p.Kind == verify.KindDrive }) {
		known.Verified(began, drives)
	}
	known.Save(true)
	if err == nil {
		c.found.Set(began, report.Problems)
		c.Imports.Verify(ctx, report) // an import has its own alarms
	}
	return *report, err
}

// setReplicaAside has the node of a replica set a copy of it aside.
func (c *Core) setReplicaAside(ctx context.Context, r verify.Replica) error {
	node := c.Controller.Topology().Drives[r.Drive].Node
	if c.node == nil || node == c.nodeID() {
		return c.Groups.SetAside(r.ID)
	}
	conn, err := c.node.client.Conn(node, rpc.Meta)
	if err == nil {
		_, err = nodepb.NewStatusClient(conn).SetAside(ctx, &nodepb.SetAsideRequest{Replica: string(r.ID)})
	}
	return err
}

// SetAside implements nodepb.StatusServer.
func (s lookServer) SetAside(_ context.Context, req *nodepb.SetAsideRequest) (*nodepb.SetAsideResponse, error) {
	return &nodepb.SetAsideResponse{}, s.c.Groups.SetAside(cluster.ReplicaID(req.Replica))
}

// scanner returns a function that reads a drive's frames as the checker needs them.
func scanner(d *drive.Drive) func(context.Context, func(verify.Frame) error) error {
	return func(ctx context.Context, fn func(verify.Frame) error) error {
		return d.Scan(ctx, func(f drive.FrameInfo) error {
			return fn(verify.Frame{
				Header: f.Header, Bytes: f.Payload, Where: fmt.Sprintf("extent %d offset %d", f.Extent, f.Off), Err: f.Err,
			})
		})
	}
}

// bucketNames returns a function that finds the name of a bucket by its ID. Without a name, it returns the ID.
func (c *Core) bucketNames(ctx context.Context) func(storage.BucketID) string {
	return func(id storage.BucketID) string {
		name := fmt.Sprint(uint64(id))
		_ = c.Meta.System(ctx, func(r sysstate.Reader) error {
			row, err := r.BucketByID(id)
			if err == nil {
				name = row.Name
			}
			return err
		})
		return name
	}
}
