package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/storage"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// refresh publishes the topology if there is a newer one.
func (ld *localDrives) refresh(ctx context.Context) {
	t := ld.view.Topology()
	err := ld.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) error {
		st, err := sysstate.Store(r)
		if err == nil && st.Version > t.Version {
			t, err = ld.view.localCache.Read(r)
		}
		return err
	})
	if ld.cfg.Cluster != nil {
		t, err = ld.view.catchUp(ctx, t, err, ld.lease.isReady())
	}
	if err != nil {
		if ctx.Err() == nil {
			worker.Fail(ctx, err)
			ld.logOnce("topology", slog.LevelWarn, fmt.Sprintf("the topology cannot be read: %v", err))
		}
		return
	}
	ld.logOnce("topology", slog.LevelInfo, "")
	if t.Version == 0 {
		return // a node that knows no other node yet
	}
	ld.publish(t) // also what drives did not take the last time
	ld.updateRegistry()
	ld.duplicateOnlyDrive(t)
	if ld.cfg.Cluster != nil {
		ld.lease.markReady()
	}
}

// Renew publishes the current topology. It is called when something refers to a part that the local topology lacks.
// Errors: Unavailable.
func (ld *localDrives) Renew(ctx context.Context) error {
	t, err := ld.view.sharedTopology(ctx)
	if err == nil {
		ld.publish(t)
	}
	return err
}

// Latest returns the topology with every change that was recorded before the call, for answers to operators. Topology
// lags by up to a session's interval on a node without a copy of the system group, so it may lack a node that is ready
// already. If the leader does not respond within a second, Latest returns the same as Topology.
func (ld *localDrives) Latest(ctx context.Context) *topology.Topology {
	if ld.cfg.Cluster != nil && ld.lease.connected() {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if t, err := ld.view.sharedTopology(ctx); err == nil && t.Version > ld.view.Topology().Version {
			ld.publish(t)
		}
	}
	return ld.view.Topology()
}

// publish makes a topology the current one, if it is newer. It first sends the epochs to the drives, all at the same
// time, because they accept appends only with exactly their epoch: in between, writers are rejected and wait for the
// new topology. So publish does not wait for a slow drive, which gets the epochs again at the next tick. Until a drive
// has persisted an epoch, workers that move or compare shards must not rely on it.
func (ld *localDrives) publish(t *topology.Topology) {
	ld.publishing <- struct{}{}
	defer func() { <-ld.publishing }()
	wait := ld.cfg.EpochWait
	if ld.view.Topology().Version == 0 {
		wait = firstEpochTimeout // no client writes yet
	}
	ld.pushEpochs(t, ld.slots, wait)
	ld.view.setTopology(t)
}

// pushEpochs sends the drives in the slots the epochs that they have not persisted yet, and waits at most for wait.
func (ld *localDrives) pushEpochs(t *topology.Topology, slots []*slot, wait time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	var wg sync.WaitGroup
	local := ld.localPartOf(t)
	for _, s := range slots {
		ld.mu.Lock()
		d, id, known := s.drv, s.id, s.epochs
		ld.mu.Unlock()
		if d == nil {
			continue
		}
		news := map[storage.PGID]storage.Epoch{}
		for pg, epoch := range local.epochsOf(id) {
			if known[pg] < epoch {
				news[pg] = epoch
			}
		}
		if len(news) == 0 {
			continue
		}
		if d.Resting() {
			d.BeginWake(storage.WakeTopology)
		}
		wg.Go(func() {
			if err := d.SetEpochs(ctx, news); err != nil {
				if d.Failed() == nil && !d.Resting() {
					ld.logOnce("epochs "+s.name, slog.LevelWarn, fmt.Sprintf("the drive %s does not take epochs: %v", s.Path, err))
				}
				return
			}
			ld.logOnce("epochs "+s.name, slog.LevelInfo, "")
			ld.mu.Lock()
			defer ld.mu.Unlock()
			if s.drv == d {
				// A new map: readers may hold the old one.
				s.epochs = maps.Clone(s.epochs)
				maps.Copy(s.epochs, news)
			}
		})
	}
	wg.Wait() // SetEpochs ends with ctx
}
