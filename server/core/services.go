package core

import (
	"context"
	"log/slog"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/lifecycle/reports"
	"cairn/server/limits/quota"
	"cairn/server/recovery"
	"cairn/server/recovery/checker"
	"cairn/server/recovery/history"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// makeReports creates the service for usage, inventories and simulations.
func (c *Core) makeReports() {
	c.Reports = &reports.Reporter{Meta: c.Meta, Controller: c.Controller, Nodes: c, Day: c.LifecycleDay(), Now: c.env.Now}
}

// AllDrives implements reports.Nodes.
func (c *Core) AllDrives(ctx context.Context) []status.Drive {
	t := c.Controller.Topology()
	return c.driveStatus(t, c.looks(ctx, t), false)
}

// makeHistoryKeeper creates the service for the periods of history, and returns its worker.
func (c *Core) makeHistoryKeeper(day time.Duration) *history.Expirer {
	c.History = &history.Keeper{
		MayExpire: func(ctx context.Context) error { return c.Failover.MayExpire(ctx) },
		Meta:      c.Meta, Objects: c.Objects, Sums: quota.Counters{Client: c.Meta}.Sums, Day: day,
		FS: c.env.FS, DataDir: c.cfg.DataDir, Rand: c.env.Rand, Logger: c.env.Logger, Self: c.nodeID(), Topology: c.Controller.Topology,
	}
	c.KeyGuard = &history.KeyGuard{Keeper: c.History, Keys: c.Keys, LeadsSystem: c.Groups.LeadsSystem}
	return &history.Expirer{Keeper: c.History, Clock: c.Groups, LeadsSystem: c.Groups.LeadsSystem, Resting: c.Controller.MetadataRests}
}

// Files in the data directory with the positions of interrupted walks. Each is used only with the same drives.
const verifyName, relinkName = "verify.checkpoint", "relink.json"

// makeRecovery creates the services that check the store and recover its metadata.
func (c *Core) makeRecovery() {
	n := checker.Node{Self: c.nodeID(), Controller: c.Controller, Groups: c.Groups, KeyFiles: c.Escrow, Logger: c.env.Logger}
	n.Recorded = checker.LoadDamageRecord(c.progressFile(metadataDamageName, checker.DamageRecordBytesMax))
	if c.node != nil {
		n.Peers, n.Router = c.node.client, c.node.router
	}
	region, now, quiet := c.cfg.Region, c.env.Now, slog.New(slog.DiscardHandler)
	verify.Cleanup(c.cfg.DataDir)
	c.Checker = &checker.Checker{
		Node: n, Meta: c.Meta, Chunks: c.Chunks, Objects: c.Objects, Offsite: c.Offsite, Findings: &c.found, Now: now,
		Voters: c.cfg.MetaVoters, DataDir: c.cfg.DataDir, SortBytes: int(c.Memory.Sorter),
		Refers: c.repairMeta(), Store: c.store, ReadSystem: c.readSystemCopy, Exporter: c.exporter(),
		IsEmpty: c.holdsNothing, InHistory: c.inHistory, VerifyImport: c.Imports.Verify, Status: c.Status, NodeReports: c.looks,
		Checkpoint: c.progressFile(verifyName, verify.CheckpointBytesMax),
		Secrets: checker.Secrets{
			IAM:    iam.Config{Region: region, Accounts: Accounts(&c.cfg), Seal: c.presentKeys, Now: now, Logger: quiet},
			KMS:    kms.Config{Region: region, Root: c.operatorSealKeys, Seal: c.presentKeys, Open: c.openKeyService, Now: now, Logger: quiet},
			Bodies: c.Bodies, ForeignKeys: c.foreignKeys, Plaintext: c.cfg.ClusterPlaintext,
			ObjectKeys: func(s *kms.Service) objects.Keys { return objectKeys{s} },
		},
	}
	c.Recovery = &recovery.Coordinator{Node: n, Drives: func(ctx context.Context, t *topology.Topology) []status.Drive {
		return c.driveStatus(t, c.looks(ctx, t), true)
	}}
	c.Aside = &recovery.Aside{
		Node: n, FS: c.encrypted.FS, DataDir: c.cfg.DataDir, Voters: c.cfg.MetaVoters, Status: c.Status, Replicas: c.Checker.Replicas,
	}
	c.Relinker = &recovery.Relinker{
		Controller: c.Controller, Meta: c.Meta, Objects: c.Objects, Keys: c.Keys,
		Rows: c.repairMeta(), Cluster: c.repairCluster(), NodeReports: c.looks,
		LostOffsite: func(ctx context.Context) (int64, error) { return c.Offsite.CountLostFiles(ctx) },
	}
}

func (c *Core) makeMetadataCheck() *checker.MetadataCheck {
	return checker.NewMetadataCheck(checker.MetadataCheckConfig{
		Checker: c.Checker, Keys: c.Keys, KeysMissing: c.keysMissing, LeadsSystem: c.Groups.LeadsSystem, File: c.walkFile(metadataCheckName),
	})
}

// unreferenced is Checker.Unreferenced for the controller, which starts before the checker exists.
func (c *Core) unreferenced(ctx context.Context, pgs []storage.PGID) bool {
	return c.made.Load() && c.Checker.Unreferenced(ctx, pgs)
}
