package controller

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/aside"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// After a restore or a recovery, the metadata is older than the epochs that the drives have received. So the node that
// begins an era asks the drives of all reachable nodes for their epochs. Drives that could not be asked may remember
// later epochs and would reject writes. Therefore each drive that is opened is compared with the table in each era,
// and the placement groups advance beyond its epochs (advanceEpochs).

// storedMemory returns the state of the store in which this node's drives have taken part.
func (ld *localDrives) storedMemory() (m cluster.Memory) {
	for _, d := range ld.Drives() {
		if epochs, bornMS, err := d.Memory(); err == nil {
			m = m.Join(cluster.MemoryOf(epochs, bornMS))
		}
	}
	return m
}

// readEpochHistory opens drives whose server does not run, and returns what they remember. The caller holds their
// locks. A drive that does not open remembers nothing; it is an error if none does.
func readEpochHistory(cfg *Config, found []SlotState) (m cluster.Memory, err error) {
	opened := false
	for _, f := range found {
		epochs, bornMS, derr := readDriveEpochs(cfg, &f)
		if derr != nil {
			cfg.Logger.Warn("cannot read the epochs of the drive", "path", f.Path, "err", derr)
			err = derr
			continue
		}
		m, opened = m.Join(cluster.MemoryOf(epochs, bornMS)), true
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

// eraOf is the latest era that began with a restore, as far as drives know.
func eraOf(found []SlotState) (era uint64) {
	for _, f := range found {
		era = max(era, f.Identity.Era)
	}
	return era
}

// checkNoAbandonedRestore refuses drives of which some have restored metadata, while the store has continued on others:
// these were recovered after the restore, or the data directory has not seen the restore and relies on them. Only the
// operator knows which of the two histories counts.
func checkNoAbandonedRestore(cfg *Config, state *StartupState) error {
	era := eraOf(state.Slots)
	missed := func(f SlotState) bool { return f.State == drive.Formatted && f.Identity.Era < era }
	if !slices.ContainsFunc(state.Slots, missed) {
		return nil
	}
	recorded, err := checkRestored(cfg)
	if err != nil {
		return err
	}
	last, paths := map[bool]uint64{}, map[bool][]string{} // by missed; the ID of a recovery begins with its time
	for _, f := range state.Slots {
		if m := missed(f); f.Err == nil && f.State == drive.Formatted {
			last[m], paths[m] = max(last[m], multiraft.Lineages(cfg.FS, f.Path)[cluster.SystemGroup].Last()), append(paths[m], f.Path)
		}
	}
	reliedOn := recorded < era && state.registry != nil && slices.ContainsFunc(state.Slots, func(f SlotState) bool {
		votes := func(g groupRecord) bool { return slices.Contains(g.Voters, f.Identity.DriveID.String()) }
		return missed(f) && f.HoldReason == "" && slices.ContainsFunc(state.registry.Groups, votes)
	})
	if !reliedOn && (last[false] == 0 || last[true] <= last[false]) {
		return nil
	}
	advice := "Disconnect the drives of the history that you give up, and empty them before they return"
	if recorded >= era { // the file alone would set the other history aside
		advice += ". If you give up the restore, also delete " + filepath.Join(cfg.DataDir, restoreName)
	}
	return errs.Newf(errs.InvalidArgument, "start", "", "the store has two histories: a backup was restored on %s, and the store has continued without it on %s. %s",
		strings.Join(paths[false], ", "), strings.Join(paths[true], ", "), advice)
}

// enterEra sets aside the metadata of a drive that was down when the store's metadata was restored from a backup,
// because such drives could form a majority of the replaced groups. The drive's data stays, and its groups create new
// replicas there.
func (ld *localDrives) enterEra(fsys vfsx.FS, s *slot, ident *drive.Identity) error {
	ld.mu.Lock()
	era := ld.era
	ld.mu.Unlock()
	if ident.Era > era { // the start has not seen this drive
		return errs.New(errs.Conflict, "open", s.Path, "the drive has metadata from a restore, and the server has started without it. To keep the present metadata, empty the drive. To use the restored metadata instead, restart the server with only the restored drives")
	}
	if ident.Era == era {
		return nil
	}
	entry := aside.Name(aside.Outdated, ld.cfg.Now())
	moved, err := aside.Move(fsys, s.Path, entry, metadataDirs()...)
	if err != nil {
		return err
	}
	if moved {
		ld.log.Warn("metadata set aside: a backup was restored while this drive was down", "drive", ident.DriveID.Short(), "path", s.Path, "directory", entry)
	}
	ident.Era = era
	return nil
}

// epochCheck is a drive whose memory was compared with the table, and the era of then.
type epochCheck struct {
	drv    *drive.Drive
	era    cluster.Era
	lastPG storage.PGID // a recovery that knew nothing of another one issues its IDs again
}

// advanceEpochs advances placement groups beyond the epochs that this node's drives remember. It returns false if not
// everything could be recorded.
func (rc *reconciler) advanceEpochs(ctx context.Context) bool {
	era := cluster.EraOf(rc.view.Topology().Version)
	var lastPG storage.PGID
	if era > 0 {
		for id := range rc.view.Topology().PGs {
			lastPG = max(lastPG, id)
		}
	}
	var table *cluster.Topology // read linearizably: this node's topology may be older than the drives' epochs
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

func (rc *reconciler) advanceEpochsFor(ctx context.Context, t *cluster.Topology, d *drive.Drive) error {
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
	if t.Format < cluster.Format3 {
		return errs.Newf(errs.Unavailable, "record", d.Dir(), "the drive remembers later epochs of %d placement groups than the metadata, and takes no writes there until the upgrade is final ('cairn cluster finalize')", len(op.Pgs))
	}
	if _, err := rc.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_OutdoEpochs{OutdoEpochs: op}}); err != nil {
		return err
	}
	rc.logOnce("outdo "+d.Dir(), slog.LevelWarn, fmt.Sprintf("%d placement groups were advanced beyond the epochs that the drive at %s remembers from before the restore", len(op.Pgs), d.Dir()))
	rc.drives.refresh(ctx)
	return nil
}
