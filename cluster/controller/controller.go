package controller

import (
	"context"
	"errors"
	"io"
	"time"

	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Controller assembles, starts and stops the parts that the package documentation lists. It offers the exported methods
// of the embedded ones, which are safe for concurrent use.
type Controller struct {
	*env
	*clusterView
	*lease
	*localDrives
	*restManager
	*hardwareReporter
	*linkWatcher
	*excluder
	*prover
	*generations
	*histories
	*sessions
	*placer
	*replicaManager
	*membership
	watcher    *slotWatcher
	reconciler *reconciler
	witnesses  *witnesses

	lock   io.Closer          // of the data directory
	lockID vfsx.FileID        // of its file
	cancel context.CancelFunc // stops the loops
}

// New makes a controller that knows nothing yet and does nothing, so that what needs
// it can be put together before Start. Start or Close must follow. After an error cfg.Groups is closed.
func New(cfg Config) (*Controller, error) {
	if err := cfg.complete(); err != nil {
		if cfg.Groups != nil {
			cfg.Groups.Close()
		}
		return nil, err
	}
	e := &env{cfg: cfg, log: cfg.Logger, startedAt: time.Now(), poked: make(chan struct{}, 1), lastLogged: map[string]string{}}
	var incarnation []byte
	if cfg.Cluster != nil {
		id, err := e.newID()
		if err != nil {
			cfg.Groups.Close()
			return nil, err
		}
		incarnation = id[:]
	}
	view := newClusterView(e)
	lease := &lease{env: e, view: view, ready: make(chan struct{})}
	drives := newLocalDrives(e, view, lease)
	sessions := newSessions(e, view, lease, drives, incarnation)
	hardware := &hardwareReporter{env: e, view: view, drives: drives}
	return &Controller{
		env: e, clusterView: view, lease: lease, localDrives: drives, restManager: newRestManager(drives), hardwareReporter: hardware, sessions: sessions,
		prover: drives.prover, generations: drives.generations,
		linkWatcher: sessions.links, excluder: sessions.excluder, histories: sessions.histories,
		placer:         &placer{env: e, view: view, drives: drives},
		replicaManager: newReplicaManager(e, view, lease, drives, sessions.histories),
		membership:     &membership{env: e, view: view, drives: drives, sessions: sessions, successors: map[topology.NodeID]successor{}},
		watcher:        &slotWatcher{env: e, view: view, lease: lease, drives: drives, inheriting: make(chan struct{}, 1)},
		reconciler:     &reconciler{env: e, view: view, lease: lease, drives: drives, hardware: hardware, refreshed: make(chan struct{}, 1)},
		witnesses:      &witnesses{env: e, view: view, lease: lease, sessions: sessions, nodes: map[topology.NodeID]*witness{}},
		cancel:         func() {},
	}, nil
}

// Start makes or opens the store and begins to watch over it.
// It returns when the store is ready: both first groups have leaders and the topology is
// published. A refusal (see StartupState) is InvalidArgument; a second process is
// Busy; a store without a majority is Unavailable. After an error the controller is closed.
// ctx is only for the start.
//
// A node of a cluster does not wait for other nodes: it is open once its own drives are, and ready (Ready, NotReady)
// when the others are up.
func (c *Controller) Start(ctx context.Context) error {
	if err := c.start(ctx); err != nil {
		if cerr := c.Close(); cerr != nil {
			c.log.Warn("giving up the start", "err", cerr)
		}
		return err
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.cancel = cancel
	c.histories.driveEra.Store(uint64(c.localDrives.storedMemory().Era))
	c.localDrives.opened.Store(true)
	for _, s := range c.localDrives.slots {
		c.loops.Go(func() { c.watcher.watchSlot(run, s) })
	}
	c.loops.Go(func() { c.reconciler.topologyLoop(c.cfg.Runner.Service(run, "topology")) })
	c.loops.Go(func() { c.reconciler.recordLoop(c.cfg.Runner.Service(run, "drive records"), c.placer.growPGs) })
	c.loops.Go(func() { c.replicaManager.groupLoop(c.cfg.Runner.Service(run, "metadata replicas")) })
	c.loops.Go(func() { c.localDrives.registryLoop(c.cfg.Runner.Service(run, "drive registry")) })
	c.loops.Go(func() { c.placer.balanceLoop(c.cfg.Runner.Service(run, "balance")) })
	c.loops.Go(func() { c.placer.removalLoop(c.cfg.Runner.Service(run, "removals")) })
	c.loops.Go(func() { c.localDrives.speed.speedLoop(c.cfg.Runner.Service(run, "drive speed")) })
	c.loops.Go(func() { c.witnesses.checkpointLoop(c.cfg.Runner.Service(run, "checkpoints")) })
	c.loops.Go(func() { c.prover.proofLoop(c.cfg.Runner.Service(run, "proof of recovery")) })
	if !c.cfg.ReadGeneration {
		c.loops.Go(func() { c.sessions.formatLoop(c.cfg.Runner.Service(run, "format")) })
	}
	if !c.cfg.KeepFormat {
		c.loops.Go(func() { c.placer.reencodeLoop(c.cfg.Runner.Service(run, "placement groups")) })
	}
	if c.cfg.Cluster == nil {
		c.lease.markReady()
		return nil
	}
	c.loops.Go(func() {
		c.histories.historyLoop(c.cfg.Runner.Service(run, "recoveries"), c.sessions.announceToAll)
	})
	c.loops.Go(func() { c.histories.rejoinLoop(c.cfg.Runner.Service(run, "lost nodes"), c.sessions.announce) })
	c.loops.Go(func() { c.sessions.sessionLoop(c.cfg.Runner.Service(run, "session")) })
	c.loops.Go(func() { c.sessions.livenessLoop(c.cfg.Runner.Service(run, "silent nodes")) })
	if c.cfg.Cluster.Network != nil {
		c.loops.Go(func() { c.linkWatcher.linkLoop(c.cfg.Runner.Service(run, "network links")) })
	}
	return nil
}

// Close stops watching, then the metadata plane, then the drives. It waits for
// a drive that hangs for a bounded time only.
func (c *Controller) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.stopping.Store(true)
	if c.lease.expiry != nil {
		c.lease.expiry.Stop()
	}
	c.mu.Unlock()
	if c.cfg.Cluster != nil {
		c.sessions.sendGoodbye()
	}
	c.cancel()
	done := make(chan struct{})
	go func() { c.loops.Wait(); close(done) }() // ends with the loops; a hung drive may keep one
	c.waitBounded(done, "loops")
	if c.localDrives.opened.Load() {
		c.witnesses.lastCheckpoint()
	}
	err := c.cfg.Groups.Close()
	c.localDrives.closeAll()
	if c.lock != nil {
		err = errors.Join(err, c.lock.Close())
	}
	return err
}
