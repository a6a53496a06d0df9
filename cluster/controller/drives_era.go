package controller

import (
	"context"
	"fmt"
	"log/slog"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// After a restore or a recovery, the metadata is older than the epochs that the drives have received. So the node that
// begins an era asks the drives of all reachable nodes for their epochs. Drives that could not be asked may remember
// later epochs and would reject writes. Therefore each drive that is opened is compared with the table in each era,
// and the placement groups advance beyond its epochs (advanceEpochs).

// storedMemory returns the state of the store in which this node's drives have taken part.
func (ld *localDrives) storedMemory() (m topology.Memory) {
	for _, d := range ld.Drives() {
		if epochs, bornMS, err := d.Memory(); err == nil {
			m = m.Join(topology.MemoryOf(epochs, bornMS))
		}
	}
	return m
}

// readEpochHistory opens drives whose server does not run, and returns what they remember. The caller holds their
// locks. A drive that does not open remembers nothing; it is an error if none does.
func readEpochHistory(cfg *Config, found []SlotState) (m topology.Memory, err error) {
	opened := false
	for _, f := range found {
		epochs, bornMS, derr := readDriveEpochs(cfg, &f)
		if derr != nil {
			cfg.Logger.Warn("cannot read the epochs of the drive", "path", f.Path, "err", derr)
			err = derr
			continue
		}
		m, opened = m.Join(topology.MemoryOf(epochs, bornMS)), true
	}
	if opened {
		err = nil
	}
	return m, err
}

func readDriveEpochs(cfg *Config, f *SlotState) (map[storage.PGID]storage.Epoch, int64, error) {
	fsys, err := vfsx.Hold(cfg.FS, f.Path)
	if err != nil {
		return nil, 0, err
	}
	dc := drive.Config{FS: fsys, Dir: f.Path, Identity: f.Identity, Logger: cfg.Logger}
	if cfg.Drive != nil {
		cfg.Drive(&dc)
	}
	d, err := drive.Open(dc)
	if err != nil {
		return nil, 0, err
	}
	defer d.Close()
	return d.Memory()
}

// epochCheck is a drive whose memory was compared with the table, and the era of then.
type epochCheck struct {
	drv    *drive.Drive
	era    topology.Era
	lastPG storage.PGID // a recovery that knew nothing of another one issues its IDs again
}

// advanceEpochs advances placement groups beyond the epochs that this node's drives remember. It returns false if not
// everything could be recorded.
func (rc *reconciler) advanceEpochs(ctx context.Context) bool {
	era := topology.EraOf(rc.view.Topology().Version)
	var lastPG storage.PGID
	if era > 0 {
		for id := range rc.view.Topology().PGs {
			lastPG = max(lastPG, id)
		}
	}
	var table *topology.Topology // read linearizably: this node's topology may be older than the drives' epochs
	for _, s := range rc.drives.slots {
		rc.mu.Lock()
		d, done := s.drv, s.epochsChecked
		rc.mu.Unlock()
		if d == nil || done == (epochCheck{d, era, lastPG}) || !rc.drives.isStartRecorded(s) {
			continue
		}
		if table == nil {
			var err error
			if table, err = rc.view.readTopology(ctx); err != nil {
				return false
			}
		}
		if err := rc.advanceEpochsFor(ctx, table, d); err != nil {
			rc.logRecordError(ctx, s, err)
			return false
		}
		rc.mu.Lock()
		s.epochsChecked = epochCheck{d, era, lastPG}
		rc.mu.Unlock()
	}
	return true
}

func (rc *reconciler) advanceEpochsFor(ctx context.Context, t *topology.Topology, d *drive.Drive) error {
	epochs, _, err := d.Memory()
	if err != nil {
		return err
	}
	op := &metapb.OutdoEpochsOp{}
	for id, pg := range t.PGs {
		if known := epochs[id]; known > pg.Epoch {
			op.Pgs = append(op.Pgs, &metapb.PGAt{Id: uint32(id), Epoch: uint64(known)})
		}
	}
	if len(op.Pgs) == 0 {
		return nil
	}
	if _, err := rc.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_OutdoEpochs{OutdoEpochs: op}}); err != nil {
		return err
	}
	rc.logOnce("outdo "+d.Dir(), slog.LevelWarn, fmt.Sprintf("%d placement groups were advanced beyond the epochs that the drive at %s remembers from before the restore", len(op.Pgs), d.Dir()))
	rc.drives.refresh(ctx)
	return nil
}
