// Package checker runs the checks of package verify on a running store: on request, and periodically for the metadata.
// It adds the checks that need the store's services: of buckets, identities and keys.
package checker

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/metarpc"
	"cairn/cluster/net/rpc"
	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/s3api/objects"
	"cairn/server/recovery/backup/export"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/drive"
	"cairn/storage/repair"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// Checker checks one store.
type Checker struct {
	Node
	Meta     *metaclient.Client
	Chunks   *chunkio.Plane
	Objects  *objects.Store
	Offsite  *offsite.Service
	Damage   *repair.DamageRegistry
	Findings *overview.Findings
	Secrets  Secrets
	Now      func() time.Time

	DataDir    string      // for scratch data: see verify.Config
	SortBytes  int         // see verify.Config
	Checkpoint walker.File // of Verify
	Voters     int         // as configured for each metadata group; 0: as many as the drives allow

	Exporter     export.Exporter
	Refers       repair.Referrer
	Store        func(storage.DriveID) storage.ShardStore
	ReadSystem   func(context.Context, func(pebble.Reader) error) error // reads the system group on any node
	InHistory    func(context.Context, storage.Owner) bool
	IsEmpty      func(context.Context, *topology.PG) bool
	Status       func(context.Context) status.Status
	NodeReports  func(context.Context, *topology.Topology) map[topology.NodeID]*overview.NodeReport
	RemoveOrphan func(context.Context, storage.PGID, storage.ChunkID) (bool, error)
	VerifyImport func(context.Context, *status.Report)
}

// Node is this node's access to the drives and metadata replicas of all nodes.
type Node struct {
	Self       topology.NodeID
	Controller *controller.Controller
	Groups     *multiraft.Host
	Peers      *rpc.Client     // nil in a single-node store
	Router     *metarpc.Router // nil in a single-node store
	KeyFiles   KeyFiles
	Recorded   *DamageRecord
	Logger     *slog.Logger
}

// KeyFiles is the part of escrow.Keeper that checks this node's key files.
type KeyFiles interface {
	CheckFiles() (dataDir bool, drives []storage.DriveID)
	DamagedFiles() []error
}

// Verify is VerifyWith without a sample of off-site data.
func (c *Checker) Verify(ctx context.Context, repairs bool, progress func(status.Progress)) (status.Report, error) {
	return c.VerifyWith(ctx, status.VerifyOptions{Repair: repairs}, progress)
}

// VerifyWith runs the checker over the whole store, see package verify. Its findings are remembered until they are
// repaired. With opts.Repair, missing and corrupt shards are rebuilt immediately; without it, nothing else is changed.
// The repositories come last, so that a provider cannot delay the findings about drives.
func (c *Checker) VerifyWith(ctx context.Context, opts status.VerifyOptions, progress func(status.Progress)) (status.Report, error) {
	c.Controller.WakeAllDrives(ctx) // the verification reports those that fail
	ctx = chunkio.Background(ctx)
	meta := c.newVerifier(opts.Repair)
	meta.offsite = &offsite.Verification{Service: c.Offsite, Sample: opts.Sample}
	var reached status.Progress
	track := func(p status.Progress) {
		if reached = p; progress != nil {
			progress(p)
		}
	}
	cfg := verify.Config{
		Topology: c.Controller.Topology, Renew: c.Controller.Renew, Meta: meta, Others: meta.checkSystem,
		Now: c.Now, Progress: track, BucketName: meta.bucketNames(ctx), Lead: meta.transferLeader,
		Empty: func(pg *topology.PG) bool { return c.IsEmpty(ctx, pg) }, Outgrown: plan.NeedReencoding, Keeps: c.Meta.Keeps,
		Drives: c.drives(ctx), Checkpoint: c.Checkpoint, CheckFiles: c.checkFiles, Voters: c.wantedVoters,
		DataDir: c.DataDir, SortBytes: c.SortBytes,
	}
	known, drives := c.Damage, repair.DrivesOf(c.Controller.Topology())
	cfg.OnBad = func(owner storage.Owner, ref *metapb.ChunkRef, _, index int, drive storage.DriveID, err error) {
		known.Found(repair.Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), Shards: 1 << index, Why: err.Error()})
		if errs.Is(err, errs.Corrupt) {
			known.RecordCorruption(drive, storage.ChunkID(ref.Id), index)
		}
	}
	cfg.KnowsDamage = func() bool {
		r := c.Status(ctx).Redundancy // of all nodes
		return r.DamagedShards > 0 || r.LostObjects > 0
	}
	cfg.InHistory = c.InHistory
	cfg.DoubtOfLoss = sync.OnceValue(func() string { return c.Offsite.DoubtOfLoss(ctx) })
	cfg.OnLost = func(owner storage.Owner, ref *metapb.ChunkRef, why string) {
		known.Found(repair.Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), Lost: true, Why: why})
	}
	if opts.Repair {
		plane := known.ObserveRebuilds(c.Chunks)
		cfg.Mend = func(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, index int) error {
			err := plane.Rebuild(ctx, owner, ref, []int{index})
			if errs.Is(err, errs.Gone) { // it was deleted, or its data has moved to a new chunk
				return nil
			}
			if errs.Is(err, errs.DriveFull) { // the shards that were replaced so far free their space only later
				known.Found(repair.Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), Shards: 1 << index, Repair: true, Why: err.Error()})
				return fmt.Errorf("%w; cairn tries again in the background", err)
			}
			return err
		}
		cfg.Replace, cfg.RemoveOrphan = meta.replaceReplica, c.RemoveOrphan
	}
	began := c.Now()
	report, err := verify.Run(ctx, cfg)
	if report == nil {
		report = &status.Report{}
	}
	if err == nil && !slices.ContainsFunc(report.Problems, verify.LeavesShardsUnchecked) {
		known.Verified(report.Started, drives)
	}
	known.Save(true)
	if err == nil {
		c.Findings.Update(began, report)
		limited, cancel := meta.limit(ctx)
		defer cancel()
		c.VerifyImport(limited, report) // an import has its own alarms, and so have the repositories
		reached.Phase, reached.Examined = "off-site data", 0
		err = meta.checkOffsite(ctx, report, func() { track(reached) })
	}
	return *report, err
}

// setReplicaAside has the node of a replica set a copy of it aside.
func (c *Checker) setReplicaAside(ctx context.Context, r verify.Replica) error {
	node := c.Controller.Topology().Drives[r.Drive].Node
	if c.Peers == nil || node == c.Self {
		return c.Groups.SetAside(r.ID)
	}
	conn, err := c.Peers.Conn(node, rpc.Meta)
	if err == nil {
		_, err = nodepb.NewStatusClient(conn).SetAside(ctx, &nodepb.SetAsideRequest{Replica: string(r.ID)})
	}
	return err
}

// scanner returns a function that reads a drive's frames as the checker needs them.
func scanner(d *drive.Drive) func(context.Context, uint64, func(verify.Frame) error) error {
	return func(ctx context.Context, from uint64, fn func(verify.Frame) error) error {
		return d.ScanFrom(ctx, from, func(f drive.FrameInfo) error {
			return fn(verify.Frame{
				Header: f.Header, Bytes: f.Payload, Where: fmt.Sprintf("extent %d offset %d", f.Extent, f.Off), Next: f.Next(), Err: f.Err,
			})
		})
	}
}
