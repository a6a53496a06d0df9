package collect

import (
	"context"
	"maps"
	"slices"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Status returns the state of the whole store, and what its protection was calculated from. What cannot be read now is
// reported as unknown.
func (c *Collector) Status(ctx context.Context) (status.Status, overview.Evidence) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer time.AfterFunc(leaderlessMax, func() {
		if c.Controller.NotReady() != "" {
			stop()
		}
	}).Stop()
	asking, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	t := c.Controller.Latest(asking)
	cancel()
	if c.Controller.GenerationState() != generation.Current { // it never applies the rest of its log
		t = c.Controller.LoggedTopology()
	}
	t = c.Controller.WithHardware(t)
	s := status.Status{StoreID: c.Controller.StoreID(), Node: string(c.Self), Topology: t.Version, Version: c.Version}
	s.Unsure, s.Paused = c.Unsure(), t.Paused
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
	var looks map[topology.NodeID]*overview.NodeReport
	fit, old := overview.WithoutOutdatedGroups(t)
	evidence := overview.Evidence{SeenEmpty: c.Moves.SeenEmpty()}
	within(func(ctx context.Context) {
		looks = c.Looks(ctx, t)
		s.Secrets = escrow.Secrets(looks)
		s.Unsure = c.Unsure() // it may have been noticed meanwhile
		if c.InCluster {
			s.Nodes = overview.Nodes(t, looks, s.Unsure != "")
		}
		s.Drives = c.Drives(t, looks, s.Unsure != "")
		s.Zones = overview.Zones(t, s.Drives)
		s.Groups = overview.Groups(t, looks)
		s.Load = overview.Load(t, looks, s.Nodes)
		used := c.withoutVacant(ctx, t)
		evidence.Topology = used
		s.PGs = overview.PGs(used)
		s.Keys = c.Keys(ctx)
		s.Proof = c.proof(fit, func(pg *topology.PG) bool { return c.HoldsNothing(ctx, pg) })
		s.Redundancy, evidence.MissedShards = c.Redundancy(ctx, used)
	})
	overview.AddMoves(t, looks, &s)
	s.Encrypting = overview.Encrypting(looks)
	s.ClearMetadata = overview.ClearMetadata(t, looks)
	s.SetAside = overview.SetAside(looks, c.InCluster)
	within(func(ctx context.Context) {
		evidence.Unrewritten = overview.Unrewritten(t, old, looks, func(pg *topology.PG) bool { return c.HoldsNothing(ctx, pg) })
	})
	addUnfinishedWork(&evidence, t, old, looks)
	evidence.DiscountMissedShards(looks)
	if !slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Silent && n.State != "down" }) { // else nothing is promised
		within(func(ctx context.Context) {
			evidence.AddLoad(t, c.Load(ctx, t, s.Drives))
		})
	}
	s.Plans = overview.Plans(t)
	overview.AddReencoding(t, evidence.Unrewritten, looks, &s)
	within(func(ctx context.Context) { s.Events = c.Events.WaitingHere(ctx) })
	within(func(ctx context.Context) { s.Usage = c.Reports.Totals(ctx) })
	within(func(ctx context.Context) { c.markLostInHistory(ctx, looks, &s.Usage) })
	within(func(ctx context.Context) { overview.AddDamage(t, looks, c.Meta.BucketNames(ctx), &s) })
	within(func(ctx context.Context) { evidence.AlarmsUnread = c.addUnconfirmedDamage(ctx, &s) != nil })
	within(func(ctx context.Context) { overview.AddStuck(looks, c.Meta.BucketNames(ctx), &s) })
	within(func(ctx context.Context) { c.AddRemovals(ctx, t, &s) })
	within(func(ctx context.Context) { s.Import = c.importStatus(ctx) })
	c.AddLocal(&s)
	overview.AddClocks(looks, &s)
	overview.AddCertificates(t, looks, &s)
	s.NotReady, s.NotReadyCause = looks[c.Self].NotReady, looks[c.Self].NotReadyCause
	s.Ready = s.NotReady == ""
	for i := range s.Plans {
		s.Plans[i].Matters = overview.IsClassRelevant(&s.Plans[i], &s.Usage)
	}
	if s.Redundancy.LostObjects > 0 {
		within(func(ctx context.Context) { s.Redundancy.DoubtOfLoss = c.Offsite.DoubtOfLoss(ctx) })
	}
	overview.AddProtection(evidence, &s)
	within(func(ctx context.Context) { c.addOffsite(ctx, &s) })
	if spaces := c.Controller.Spaces(); spaces != nil {
		s.Level = overview.Level(t, &s, *spaces)
		s.Space = overview.Space(t, *spaces, s.Drives, c.Chunks.Full(storage.Standard))
		s.Media = overview.Media(t, *spaces, s.Drives, c.Chunks.Full)
		overview.AddMovesToAdvice(&s)
	}
	within(func(ctx context.Context) { c.markRetirable(ctx, t, &s) })
	if c.IsDrill { // the states of the backup and of replication are the original's, and nothing continues them
		s.Offsite, s.OffsiteMoves = nil, nil
		s.Backup = &status.Backup{Text: "This store is a drill: it serves a round of a backup for reading, and changes nothing."}
	} else {
		addReplication(&s)
	}
	c.addConditions(looks, &s)
	return s, evidence
}

// addUnfinishedWork records the repairs of open uploads and the outdated groups, and removes those groups that are
// empty and abandoned. evidence.Unrewritten must be complete.
func addUnfinishedWork(evidence *overview.Evidence, t *topology.Topology, outdated []storage.PGID,
	reports map[topology.NodeID]*overview.NodeReport) {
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

// markLostInHistory marks the lost chunks of hidden versions in the reports.
func (c *Collector) markLostInHistory(ctx context.Context, looks map[topology.NodeID]*overview.NodeReport, u *status.Usage) {
	for _, chunk := range overview.LostChunks(looks) {
		chunk.InHistory = u.HistoryBytes > 0 && c.InHistory(ctx, chunk.Owner())
	}
}

// leaderlessMax is when a status stops waiting for metadata that has no leader, and reports the rest as unknown.
const leaderlessMax = 2500 * time.Millisecond

// statusPart is how long one part of status may take, so that a slow part does not take the time of the others.
const statusPart = 2 * time.Second

// withoutVacant returns a copy of the topology without the placement groups that permanently lack a drive, are
// therefore not written to, and contain nothing that is stored.
func (c *Collector) withoutVacant(ctx context.Context, t *topology.Topology) *topology.Topology {
	used := *t
	used.PGs = maps.Clone(t.PGs)
	maps.DeleteFunc(used.PGs, func(_ storage.PGID, pg topology.PG) bool {
		vacant := slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return t.Drives[id].State == topology.DriveRemoved })
		return vacant && (c.HoldsNothing(ctx, &pg) || (pg.Closed && c.Forsaken(ctx, t, &pg)))
	})
	return &used
}

// proof audits the placement groups.
func (c *Collector) proof(t *topology.Topology, empty func(*topology.PG) bool) status.Proof {
	r := placement.AuditExcept(t, empty)
	return c.proofs.Status(&r, c.Now())
}

// addConditions adds the conditions. It needs the rest of the status.
func (c *Collector) addConditions(looks map[topology.NodeID]*overview.NodeReport, s *status.Status) {
	for _, id := range slices.Sorted(maps.Keys(looks)) {
		s.Troubles = append(s.Troubles, looks[id].Problems...)
	}
	s.Troubles = append(s.Troubles, overview.NodesWithOtherRoot(looks)...)
	s.Troubles = append(s.Troubles, overview.DifferingSettings(looks)...)
	s.Troubles = append(s.Troubles, overview.LinkTroubles(c.Controller.Topology(), looks)...)
	now := c.Now()
	all, warnings := conditions.Report(conditions.View{Status: s, Queues: overview.Queues(s, looks, now), Now: now})
	s.Conditions, s.Warnings = all, append(warnings, s.Warnings...)
}
