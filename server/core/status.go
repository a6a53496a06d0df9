package core

import (
	"context"
	"maps"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/server/keys/escrow"
	"cairn/server/monitoring/overview"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
)

// Status returns the state of the whole store. The caller adds the state of its network interfaces. What cannot be read
// now (no leader) is reported as unknown.
func (c *Core) Status(ctx context.Context) status.Status {
	s, _ := c.statusWithEvidence(ctx)
	return s
}

// statusWithEvidence also returns what the protection in the status was calculated from.
func (c *Core) statusWithEvidence(ctx context.Context) (status.Status, overview.Evidence) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer time.AfterFunc(leaderlessMax, func() {
		if c.Controller.NotReady() != "" {
			stop()
		}
	}).Stop()
	asking, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	t := c.Controller.WithHardware(c.Controller.Latest(asking))
	cancel()
	s := status.Status{StoreID: c.Controller.StoreID(), Node: string(c.nodeID()), Topology: t.Version, Version: c.env.Version, Unsure: c.unsure(), Paused: t.Paused}
	part := statusPart
	if s.Unsure != "" {
		part /= 4 // most requests will get no response
	}
	within := func(fn func(context.Context)) {
		ctx, cancel := context.WithTimeout(ctx, part)
		defer cancel()
		fn(ctx)
	}
	f := c.Controller.Format()
	s.Format = status.Format{Store: uint32(t.Format), Newest: uint32(f.Newest), Waits: f.Waits}
	addReplication := c.replicationStatus(ctx, part)
	var looks map[cluster.NodeID]*overview.NodeReport
	fit, old := overview.WithoutOutdatedGroups(t)
	evidence := overview.Evidence{SeenEmpty: c.moves.SeenEmpty()}
	within(func(ctx context.Context) {
		looks = c.looks(ctx, t)
		s.Secrets = escrow.Secrets(looks)
		s.Unsure = c.unsure() // it may have been noticed meanwhile
		if c.node != nil {
			s.Nodes = overview.Nodes(t, looks, s.Unsure != "")
		}
		s.Drives = c.driveStatus(t, looks, s.Unsure != "")
		s.Zones = overview.Zones(t, s.Drives)
		s.Groups = overview.Groups(t, looks)
		s.Load = overview.Load(t, looks, s.Nodes)
		s.Load.Writes, s.Load.Reads = c.meter.Totals()
		used := c.withoutVacant(ctx, t)
		evidence.Topology = used
		s.PGs = overview.PGs(used)
		s.Keys = c.keysStatus(ctx)
		s.Proof = c.proof(fit, func(pg *cluster.PG) bool { return c.holdsNothing(ctx, pg) })
		s.Redundancy, evidence.MissedShards = c.redundancy(ctx, used)
	})
	overview.AddMoves(t, looks, &s)
	s.Encrypting = overview.Encrypting(looks)
	s.SetAside = overview.SetAside(looks, c.node != nil)
	within(func(ctx context.Context) {
		evidence.Unrewritten = overview.Unrewritten(t, old, looks, func(pg *cluster.PG) bool { return c.holdsNothing(ctx, pg) })
	})
	addUnfinishedWork(&evidence, t, old, looks)
	evidence.DiscountMissedShards(looks)
	if !slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Silent && n.State != "down" }) { // else nothing is promised
		within(func(ctx context.Context) {
			evidence.AddLoad(t, c.loads.Get(t, s.Drives, func() placement.Load { return c.Controller.Load(ctx, t) }))
		})
	}
	s.Plans = overview.Plans(t)
	overview.AddReencoding(t, evidence.Unrewritten, looks, &s)
	within(func(ctx context.Context) { s.Removals = c.leaving(ctx, t, s.Moves) })
	within(func(ctx context.Context) { s.Events = c.Events.WaitingHere(ctx) })
	within(func(ctx context.Context) { s.Usage = c.Reports.Totals(ctx) })
	within(func(ctx context.Context) { c.markLostInHistory(ctx, looks, &s.Usage) })
	within(func(ctx context.Context) { overview.AddDamage(t, looks, c.Meta.BucketNames(ctx), &s) })
	within(func(ctx context.Context) { overview.AddStuck(looks, c.Meta.BucketNames(ctx), &s) })
	within(func(ctx context.Context) { s.Import = c.importStatus(ctx) })
	lc := c.lifecycleHere()
	s.Lifecycle, s.Audit = &lc, c.Audit.Here()
	s.Retrieved = map[string]int64{}
	for class, n := range c.Objects.Retrieved() {
		s.Retrieved[string(class)] = n
	}
	s.Assembly = c.assemblyInUse()
	s.Forecast = c.room.TimeToFull()
	s.Clocks = overview.ClockWarnings(looks)
	s.Warnings = c.Relinker.Warnings(c.Controller.Topology())
	overview.AddCertificates(t, looks, &s)
	s.NotReady = looks[c.nodeID()].NotReady
	s.Ready = s.NotReady == ""
	for i := range s.Plans {
		s.Plans[i].Matters = overview.IsClassRelevant(&s.Plans[i], &s.Usage)
	}
	overview.AddProtection(evidence, &s)
	if spaces := c.Controller.Spaces(); spaces != nil {
		s.Level = overview.Level(t, &s, *spaces)
		s.Space = overview.Space(t, *spaces, s.Drives, c.Chunks.Full(storage.Standard))
		s.Media = overview.Media(t, *spaces, s.Drives, c.Chunks.Full)
		overview.AddMovesToAdvice(&s)
	}
	within(func(ctx context.Context) { c.markRetirable(ctx, t, &s) })
	addReplication(&s)
	c.addConditions(looks, &s)
	return s, evidence
}

// addUnfinishedWork records the repairs of open uploads and the outdated groups, and removes those groups that are
// empty and abandoned. evidence.Unrewritten must be complete.
func addUnfinishedWork(evidence *overview.Evidence, t *cluster.Topology, outdated []storage.PGID, reports map[cluster.NodeID]*overview.NodeReport) {
	for _, report := range reports {
		evidence.UploadRepairs = evidence.UploadRepairs || report.UploadRepairs > 0
	}
	evidence.Outdated = outdated
	for _, id := range outdated {
		pg := t.PGs[id]
		if _, hasData := slices.BinarySearch(evidence.Unrewritten, id); !hasData && overview.Abandoned(t, &pg) {
			delete(evidence.Topology.PGs, id)
		}
	}
}

// Verify is Checker.Verify with a note about what may fail, which includes the findings.
func (c *Core) Verify(ctx context.Context, repairs bool, progress func(status.Progress)) (status.Report, error) {
	report, err := c.Checker.Verify(ctx, repairs, progress)
	if err == nil {
		report.Notes = append(report.Notes, c.Status(ctx).Protection.Text)
	}
	return report, err
}

// markLostInHistory marks the lost chunks of hidden versions in the reports.
func (c *Core) markLostInHistory(ctx context.Context, looks map[cluster.NodeID]*overview.NodeReport, u *status.Usage) {
	for _, chunk := range overview.LostChunks(looks) {
		chunk.InHistory = u.HistoryBytes > 0 && c.inHistory(ctx, chunk.Owner())
	}
}

// leaderlessMax is when a status stops waiting for metadata that has no leader, and reports the rest as unknown.
const leaderlessMax = 2500 * time.Millisecond

// statusPart is how long one part of status may take, so that a slow part does not take the time of the others.
const statusPart = 2 * time.Second

// withoutVacant returns a copy of the topology without the placement groups that permanently lack a drive, are
// therefore not written to, and contain nothing that is stored.
func (c *Core) withoutVacant(ctx context.Context, t *cluster.Topology) *cluster.Topology {
	used := *t
	used.PGs = maps.Clone(t.PGs)
	maps.DeleteFunc(used.PGs, func(_ storage.PGID, pg cluster.PG) bool {
		vacant := slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return t.Drives[id].State == cluster.DriveRemoved })
		return vacant && (c.holdsNothing(ctx, &pg) || pg.Closed && c.forsaken(ctx, t, &pg))
	})
	return &used
}

// holdsNothing reports whether no drive of a group has a shard of it. It returns false if a drive cannot be asked.
func (c *Core) holdsNothing(ctx context.Context, pg *cluster.PG) bool {
	ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	defer cancel()
	for _, id := range pg.Drives {
		if c.Controller.Topology().Drives[id].State == cluster.DriveRemoved {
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
		return c.node.store(id)
	}
	return c.Controller.Store(id)
}

// makeMovesWatch creates the worker that follows data movement. In a cluster, the leader of the system group does that.
func (c *Core) makeMovesWatch() *overview.MoveTracker {
	return overview.NewMoveTracker(overview.MovesConfig{
		Here: func() bool { return c.node == nil || c.leadsSystem() }, Topology: c.Controller.Topology, Reports: c.looks, Stores: c.store,
		BytesToBalance: c.Controller.BytesToBalance,
	})
}

// proof audits the placement groups.
func (c *Core) proof(t *cluster.Topology, empty func(*cluster.PG) bool) status.Proof {
	r := placement.AuditExcept(t, empty)
	return c.proofs.Status(&r, c.env.Now())
}
