package controller

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// start brings the store up without any loop running.
func (c *Controller) start(ctx context.Context) error {
	if err := vfsx.MakeDir(c.cfg.FS, c.cfg.DataDir); err != nil {
		return errs.Wrap(errs.AccessDenied, "start", c.cfg.DataDir, err)
	}
	if err := c.lockDataDir(); err != nil {
		return err
	}
	if c.cfg.Cluster == nil && c.cfg.StandsInFor == "" {
		c.dataDirMount = vfsx.MountOf(c.cfg.FS, c.cfg.DataDir).Point
	}
	repairExisting(c.cfg.FS, c.log, c.cfg.DataDir, registryName, nodeName, restoreName)
	c.hardwareReporter.detectNodeHardware()
	if err := checkRestored(&c.cfg); err != nil {
		return err
	}
	if err := c.localDrives.checkLabelsAtStart(); err != nil {
		return err
	}
	c.restManager.awaitSpinUp(ctx)
	if c.cfg.Cluster != nil {
		return c.startNode(ctx)
	}
	if c.cfg.ReadGeneration {
		return errs.New(errs.InvalidArgument, "start", "", "--read-generation is for nodes of a cluster, so leave it out")
	}
	if _, err := inspectNode(&c.cfg); err != nil {
		return err
	}
	return c.startStore(ctx)
}

// startStore makes or opens a store all of which is in this process.
func (c *Controller) startStore(ctx context.Context) error {
	state, err := c.openQuorum(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StartTimeout)
	defer cancel()
	if state.intent != nil {
		if err := c.createFirstGroups(state.intent); err != nil {
			return err
		}
	}
	c.replicaManager.allowPairs()
	if err := c.waitLeaders(ctx, state.hasWaited); err != nil {
		return err
	}
	if err := c.verifySystemReplicas(ctx); err != nil {
		return err
	}
	t, err := c.clusterView.readTopology(ctx)
	if err != nil {
		return cmp.Or(c.onlyCopyError(), err)
	}
	if c.cfg.Cluster == nil {
		if err := checkNotAdopted(t); err != nil {
			return err
		}
	}
	if state.Kind == ExistingStore {
		// The registry may have been lost or be older than the last changes.
		state.checkRecords(&c.cfg, c.localDrives.recordsOf(t))
		if err := state.Err(); err != nil {
			return err
		}
		c.localDrives.markLostWithDataDir(state, t)
		for i, s := range c.localDrives.slots {
			if why := state.Slots[i].HoldReason; why != "" && s.drv != nil {
				c.localDrives.failSlot(s, s.drv, errs.New(errs.Foreign, "start", s.Path, why))
			}
		}
	}
	if err := c.clusterView.convert(ctx, t); err != nil {
		return err
	}
	c.mu.Lock()
	c.localDrives.bootstrapping = false
	c.mu.Unlock()
	for _, s := range c.localDrives.slots {
		if err := c.reconciler.recordStart(ctx, s); err != nil && !refused(err) { // a rejected drive is dropped, and the others continue
			c.reconciler.logRecordError(ctx, s, err) // recordLoop retries it
		}
	}
	c.localDrives.refresh(ctx)
	_ = c.localDrives.flushRegistry() // before the intent goes
	c.localDrives.warnOfConfiguredZones()
	if c.clusterView.Topology().Version == 0 {
		return errs.New(errs.Unavailable, "start", "", "the topology cannot be read")
	}
	if c.cfg.Cluster != nil {
		if err := c.putCA(ctx); err != nil {
			return err
		}
		if err := c.clusterView.saveFirstNode(t.StoreID); err != nil {
			return err
		}
	}
	if state.intent != nil {
		c.log.Info("new store", "store", state.intent.StoreID, "drives", len(state.intent.Drives))
		return errs.Wrap(errs.DriveFailed, "start", c.cfg.DataDir, removeFile(c.cfg.FS, c.intentPath()))
	}
	c.dropIntent(state)
	return nil
}

// checkLoggedQuorum is checkOpenQuorum for a single-node store that has lost drives.json. The groups decide whether the
// start waits, because their logs know the voters. The topology may be older, so it only provides the names.
func (c *Controller) checkLoggedQuorum(state *StartupState) {
	if c.cfg.Cluster != nil || (state.registry != nil && len(state.registry.Groups) > 0) {
		return
	}
	c.replicaManager.allowPairs()
	t, err := readLoggedTopology(c.cfg.Groups)
	if err != nil {
		return // waitLeaders reports the cause
	}
	logged := *state
	logged.registry = &registry{Drives: c.localDrives.recordsOf(t)}
	for _, id := range []topology.GroupID{topology.SystemGroup, topology.FirstRange} {
		if c.cfg.Groups.Waiting(id).Why == "" {
			continue
		}
		g := groupRecord{ID: id}
		for _, r := range t.Groups[id].Replicas {
			if r.Voter {
				g.Voters = append(g.Voters, r.Drive.String())
			}
		}
		logged.registry.Groups = append(logged.registry.Groups, g)
	}
	c.localDrives.checkOpenQuorum(&logged)
	state.Waits = logged.Waits
}

// startNode starts a node of a cluster from its own disks, without waiting for other nodes. Steps that need the others
// follow when they are up.
func (c *Controller) startNode(ctx context.Context) error {
	id, err := inspectNode(&c.cfg)
	if err != nil {
		return err
	}
	if id == nil {
		if !c.cfg.Cluster.Init {
			return errs.Newf(errs.InvalidArgument, "start", c.cfg.DataDir, "node %s belongs to no cluster yet: join one with a join token (--join with --join-token), or create a new one (--cluster-init)", c.cfg.Node)
		}
		return c.startStore(ctx)
	}
	if err := checkNotRejected(&c.cfg); err != nil {
		return err
	}
	state, err := inspect(&c.cfg)
	if err != nil {
		return err
	}
	if err := state.canStart(); err != nil {
		return err
	}
	if state.intent != nil { // the store was complete
		if err := removeFile(c.cfg.FS, c.intentPath()); err != nil {
			return errs.Wrap(errs.DriveFailed, "start", c.intentPath(), err)
		}
		state.intent = nil
	}
	c.dropIntent(state)
	c.histories.updateHold(func() {}) // holds writes until historyLoop has asked
	c.clusterView.peers.addSaved(id.Peers)
	c.clusterView.identity = *id
	c.clusterView.startZone.Store(&id.Zone)
	c.clusterView.joinedMS.Store(id.JoinedMS)
	for _, f := range state.Slots {
		if f.Err == nil && f.State == drive.Formatted {
			c.sessions.foundDrives = append(c.sessions.foundDrives, f.Identity.DriveID[:])
		}
	}
	if id.Zone != c.cfg.Cluster.Zone {
		c.log.Warn("configured zone ignored, because the node is recorded in another one: update or remove --zone, or run 'cairn cluster set-zone NODE ZONE'",
			"configured", c.cfg.Cluster.Zone, "zone", id.Zone)
	}
	if err := c.localDrives.openFound(state); err != nil {
		return err
	}
	c.localDrives.refresh(ctx)
	_ = c.localDrives.flushRegistry()
	return nil
}

// openQuorum opens the drives of a store. An existing store waits until a majority of its metadata is available,
// because disks may be mounted late or respond late.
func (c *Controller) openQuorum(ctx context.Context) (*StartupState, error) {
	for waits := ""; ; {
		state, err := c.inspectAfterLateMounts(ctx)
		if err != nil && ctx.Err() != nil && waits != "" {
			return nil, errs.New(errs.Unavailable, "start", "", waits)
		}
		if err != nil {
			return nil, err
		}
		if err := state.Err(); err != nil {
			return nil, err
		}
		if state.Kind != ExistingStore {
			if err := c.formatFirstDrives(state); err != nil {
				return nil, err
			}
			return state, c.localDrives.openFound(state)
		}
		if err := c.checkNotSuperseded(state); err != nil {
			return nil, err
		}
		if state.Waits == "" {
			if err := c.localDrives.openFound(state); err != nil {
				return nil, err
			}
			openSuperseded(ctx, c.localDrives, state)
			if err := c.onlyCopyError(); err != nil {
				return nil, err
			}
			if c.localDrives.checkOpenQuorum(state); state.Waits == "" {
				c.checkLoggedQuorum(state)
			}
			if state.Waits == "" {
				state.hasWaited = waits != ""
				return state, nil
			}
		}
		waits = state.Waits
		c.logOnce("start", slog.LevelWarn, state.Waits)
		if c.cfg.Waiting != nil {
			c.cfg.Waiting(state.Waits)
		}
		if !retry.Sleep(ctx, c.cfg.Tick) {
			return nil, errs.New(errs.Unavailable, "start", "", state.Waits)
		}
	}
}

// checkNotSuperseded makes the start of a single-node store wait if the drives of its latest generation are missing.
func (c *Controller) checkNotSuperseded(state *StartupState) error {
	if err := c.localDrives.loadGeneration(state); err != nil || c.GenerationState() == generation.Current {
		return err
	}
	switch {
	case len(*c.localDrives.stores.Load()) > 0:
		return errs.New(errs.Unavailable, "start", "", c.histories.supersededText())
	case c.GenerationState() == generation.Promised:
		state.Waits = "a recovery was interrupted. Stop the server, and repeat 'cairn recover'"
	case state.Waits == "":
		state.Waits = "the store waits for the drives of its last recovery or restore. If they are permanently lost, " +
			"'cairn recover' shows how to continue without them"
	}
	return nil
}

// openSuperseded lets drives of earlier generations rejoin. The start may need them for an unrecovered range.
func openSuperseded(ctx context.Context, ld *localDrives, state *StartupState) {
	if !slices.ContainsFunc(state.Slots, func(f SlotState) bool { return f.superseded }) || ld.prover.ProveRecovery(ctx) != nil {
		return
	}
	for i, f := range state.Slots {
		if f.superseded {
			_ = ld.openSlot(ld.slots[i], f.Identity) // the slot's loop retries, and reports an error
		}
	}
}

// dropIntent removes an intent that outlived the creation of its store. Otherwise, if drives.json were lost, a later
// start would recreate replicas that a drive has lost (design rule 1).
func (c *Controller) dropIntent(state *StartupState) {
	if !state.stale {
		return
	}
	if err := removeFile(c.cfg.FS, c.intentPath()); err != nil {
		c.logErrorOnce("intent", fmt.Sprintf("%s in the data directory is left over and cannot be removed: remove it (%v)", intentName, err))
	}
}

// inspectAfterLateMounts is inspect, but gives a disk that is mounted late some time. It may be newer than one that was
// put back from a snapshot, and a group does not change its history once it serves.
func (c *Controller) inspectAfterLateMounts(ctx context.Context) (*StartupState, error) {
	for end := time.Now().Add(c.cfg.PairWait); ; {
		state, err := inspect(&c.cfg)
		// Once pairs may continue, an earlier round of openQuorum has waited.
		if err != nil || c.replicaManager.paired || !state.mayLackNewerDrive() || !time.Now().Before(end) {
			return state, err
		}
		if !retry.Sleep(ctx, c.cfg.Tick) {
			return nil, errs.Wrap(errs.Unavailable, "start", "", ctx.Err())
		}
	}
}

// waitLeaders waits until the first two groups have leaders. If a drive came late, they may not have noticed it yet.
func (c *Controller) waitLeaders(ctx context.Context, driveCameLate bool) error {
	for _, g := range []topology.GroupID{topology.SystemGroup, topology.FirstRange} {
		var err error
		waits := c.cfg.Groups.Waiting(g)
		if !waits.Drive || driveCameLate {
			if err = c.awaitLeader(ctx, g); err == nil {
				continue
			}
			waits = c.cfg.Groups.Waiting(g)
		}
		return cmp.Or(c.onlyCopyError(), c.noLeaderError(g, waits.Why, err))
	}
	return nil
}

// noLeaderError says why a group has no leader at the start, and what to do.
func (c *Controller) noLeaderError(g topology.GroupID, why string, err error) error {
	var bad []string
	for _, s := range c.localDrives.slots {
		if s.drv == nil {
			bad = append(bad, s.Path)
		}
	}
	why = cmp.Or(why, "too few of its copies can be reached")
	text := fmt.Sprintf("metadata group %d cannot start: %s. All configured drives are present. If the store has another one, configure it. Otherwise, 'cairn recover' shows how to continue with the newest copy", g, why)
	if len(bad) > 0 {
		text = fmt.Sprintf("metadata group %d cannot start: %s. Bring back the drive at %s. If it is permanently lost, 'cairn recover' shows how to continue without it", g, why, strings.Join(bad, ", "))
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "start", Err: err, Detail: text}
}

// putCA records the certificate authority of a new store.
func (c *Controller) putCA(ctx context.Context) error {
	if len(c.cfg.Cluster.SealedCA) == 0 {
		return nil
	}
	return c.membership.ReplaceCA(ctx, c.cfg.Cluster.SealedCA, nil)
}
