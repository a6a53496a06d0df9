package controller

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/storage"
	"cairn/storage/aside"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// OfflineStore is the metadata of a store of one process that does not run: it cannot, without a majority. Everything
// that is open is held as a running server holds it.
type OfflineStore struct {
	Host     *multiraft.Host
	Topology *cluster.Topology // by a copy that may not be the newest
	Memory   cluster.Memory    // of the drives

	cfg          Config
	reg          *registry
	usableDrives map[string]bool // see StartupState.usableDrives
	locks        []io.Closer

	rejected, images []SlotState // see Rejected and Images
	witnesses        []SlotState // drives without replicas, which are closed so that they do not reject the images
}

// OpenOffline opens the remains of a store. It changes no more than a start of the metadata plane does. Errors:
// InvalidArgument (there is no such store here, or a start would be rejected for a reason other than a missing
// majority), Busy (a server uses it). host is closed with the store, and after an error.
func OpenOffline(cfg Config, host *multiraft.Host) (*OfflineStore, error) {
	s := &OfflineStore{Host: host, cfg: cfg}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *OfflineStore) open() error {
	if err := s.cfg.complete(); err != nil {
		return err
	}
	s.cfg.offline = true
	if _, err := inspectNode(&s.cfg); err != nil {
		return err
	}
	state, err := inspect(&s.cfg)
	if err != nil {
		return err
	}
	if err := state.canStart(); err != nil {
		return err
	}
	if state.Kind != ExistingStore {
		return errs.Newf(errs.InvalidArgument, "recover", s.cfg.DataDir, "there is no store here: specify the server's data directory and drives")
	}
	s.reg, s.usableDrives = state.registry, state.usableDrives()
	if err := vfsx.MakeDir(s.cfg.FS, s.cfg.DataDir); err != nil { // a new system disk has none
		return errs.Wrap(errs.AccessDenied, "recover", s.cfg.DataDir, err)
	}
	if err := s.lock(s.cfg.DataDir); err != nil {
		return err
	}
	era, err := checkRestored(&s.cfg)
	if err != nil {
		return err
	}
	if err := checkNoAbandonedRestore(&s.cfg, state); err != nil {
		return err
	}
	era = max(era, eraOf(state.Slots))
	var open, held, givenUp []SlotState
	var failed error // of a drive that does not open
	for _, f := range state.Slots {
		image := s.isHeldImage(f)
		if f.Err != nil || f.State != drive.Formatted || f.HoldReason != "" && !image {
			continue
		}
		f.givenUp, err = s.lastRecovery().hasGivenUp(&s.cfg, s.cfg.FS, f.Path, f.Identity)
		switch err = cmp.Or(s.lock(f.Path), err); {
		case err != nil:
		case f.Identity.Era < era: // its metadata was replaced while it was down
		case image:
			held = append(held, f)
		case f.givenUp:
			givenUp = append(givenUp, f)
			delete(s.usableDrives, f.Identity.DriveID.String())
		default:
			err = s.add(f, false)
		}
		switch {
		case errs.Is(err, errs.DriveFailed) && !isPermission(err) && !vfsx.IsShortage(err): // as in a server
			s.cfg.Logger.Warn("drive does not open, and counts as missing", "path", f.Path, "err", err)
			delete(s.usableDrives, f.Identity.DriveID.String())
			failed = err
		case err != nil:
			return err
		case !image:
			open = append(open, f)
		}
	}
	s.rejected = slices.Concat(held, slices.DeleteFunc(slices.Clone(open), func(f SlotState) bool { return !s.isRejected(f) }))
	if s.readTopology() != nil {
		s.rejected = append(s.rejected, givenUp...) // they are as outdated as old images
		if err := s.openImages(open); err != nil {
			return err
		}
		open = append(open, held...)
	}
	if s.Memory, err = readEpochHistory(&s.cfg, open); err != nil {
		return err
	}
	if err = s.readTopology(); err == nil {
		return nil
	}
	if failed != nil {
		return failed
	}
	advice := "only a backup has its data"
	if s.lastRecovery() != nil {
		advice = "a backup has its data, and so may drives that an earlier recovery has given up. To continue with these, connect only them, and repeat the command"
	}
	if len(s.rejected) > 0 {
		advice = fmt.Sprintf("other drives reject the old images in %s. To continue with these images, disconnect the drives with metadata that were not put back, and repeat the command", strings.Join(s.Rejected(), ", "))
	}
	return errs.Newf(errs.Unavailable, "recover", s.cfg.DataDir, "no replica of the system group is left on the remaining drives (%v): %s", err, advice)
}

func (s *OfflineStore) add(f SlotState, ignoreRefusal bool) error {
	fsys, err := vfsx.Hold(s.cfg.FS, f.Path)
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "recover", f.Path, err)
	}
	return s.Host.AddDrive(multiraft.Drive{ID: f.Identity.DriveID, FS: fsys, Dir: f.Path, IgnoreRefusal: ignoreRefusal, Pair: s.cfg.isPair()})
}

func (s *OfflineStore) lastRecovery() *recoveryRecord {
	if s.reg == nil {
		return nil
	}
	return s.reg.Recovery
}

// GiveUpOthers gives up the drives that are not open. It must precede the changes that let the store start.
func (s *OfflineStore) GiveUpOthers() error {
	if s.reg == nil { // the next start adds the rest
		s.reg = &registry{Format: int(s.Topology.Format), StoreID: s.Topology.StoreID}
	}
	s.reg.Recovery = s.reg.Recovery.next(s.cfg.Now(), slices.Collect(maps.Keys(s.usableDrives)))
	return s.writeRegistry()
}

// isHeldImage reports whether only the start counter in drives.json speaks against a drive.
func (s *OfflineStore) isHeldImage(f SlotState) bool {
	if s.reg == nil || f.HoldReason == "" {
		return false
	}
	r := s.reg.find(f.Identity.DriveID)
	return r != nil && r.isUsed() && f.HoldReason == r.holdReason(f.Identity)
}

func (s *OfflineStore) isRejected(f SlotState) bool {
	return s.Host.Rejected(f.Identity.DriveID) != nil
}

// openImages opens the old images, because nothing newer is left. They may still reject each other.
func (s *OfflineStore) openImages(open []SlotState) error {
	if len(s.rejected) == 0 {
		return nil
	}
	for _, f := range open {
		if !s.cfg.isPair() && s.usableDrives[f.Identity.DriveID.String()] && !s.isRejected(f) && !s.Host.HasReplicas(f.Identity.DriveID) {
			s.witnesses = append(s.witnesses, f)
		}
	}
	for _, f := range slices.Concat(s.rejected, s.witnesses) {
		<-s.Host.DropDrive(f.Identity.DriveID)
	}
	all := s.rejected
	for _, f := range all {
		if err := s.add(f, true); err != nil {
			return err
		}
	}
	s.rejected = nil
	for _, f := range all {
		if s.isRejected(f) {
			s.rejected = append(s.rejected, f)
			continue
		}
		s.images, s.usableDrives[f.Identity.DriveID.String()] = append(s.images, f), true
	}
	return nil
}

// Rejected returns the directories of the old images that a recovery does not use.
func (s *OfflineStore) Rejected() []string { return pathsOf(s.rejected) }

// Images returns the directories of the old images that are open because nothing newer is left.
// Given-up drives are not among them if the operator must name the drives that had replaced them.
func (s *OfflineStore) Images() []string {
	replaced := len(s.Awaited()) > 0
	return pathsOf(slices.DeleteFunc(slices.Clone(s.images), func(f SlotState) bool { return f.givenUp && replaced && f.HoldReason == "" }))
}

// UsesGivenUp reports whether drives are open that an earlier recovery has given up. Their majority does not count.
func (s *OfflineStore) UsesGivenUp() bool {
	return slices.ContainsFunc(s.images, func(f SlotState) bool { return f.givenUp })
}

func pathsOf(all []SlotState) (paths []string) {
	for _, f := range all {
		paths = append(paths, f.Path)
	}
	slices.Sort(paths)
	return paths
}

// AcceptImages lets the next start use the drives of Images.
func (s *OfflineStore) AcceptImages() error {
	held := false
	for _, f := range s.images {
		if f.givenUp && f.HoldReason == "" { // it was not rolled back
			continue
		}
		if f.HoldReason != "" {
			s.reg.find(f.Identity.DriveID).Starts, held = f.Identity.Starts, true
		}
		if len(s.cfg.Slots) > 2 { // a pair stores no refusal, and its next start must still notice which image is older
			if err := s.Host.AdoptImage(f.Identity.DriveID); err != nil {
				return err
			}
		}
	}
	if err := s.resetWitnesses(); err != nil || !held {
		return err
	}
	return s.writeRegistry()
}

// resetWitnesses makes the drives without replicas forget the later state of the images. They keep their shards.
func (s *OfflineStore) resetWitnesses() error {
	for _, f := range s.witnesses {
		fsys, err := vfsx.Hold(s.cfg.FS, f.Path)
		if err == nil {
			_, err = aside.Move(fsys, f.Path, aside.Name(aside.Spare, s.cfg.Now()), metadataDirs()...)
		}
		if err != nil {
			return errs.Wrap(errs.DriveFailed, "recover", f.Path, err)
		}
	}
	return nil
}

func (s *OfflineStore) writeRegistry() error {
	return errs.Wrap(errs.DriveFailed, "recover", s.cfg.DataDir, writeJSON(s.cfg.FS, filepath.Join(s.cfg.DataDir, registryName), s.reg))
}

func (s *OfflineStore) readTopology() (err error) {
	s.Topology, err = readLoggedTopology(s.Host)
	return err
}

// IsUsable reports whether a drive is present, and takes part in a recovery.
func (s *OfflineStore) IsUsable(id storage.DriveID) bool { return s.usableDrives[id.String()] }

func (s *OfflineStore) lock(dir string) error {
	l, err := lockDir(s.cfg.FS, dir)
	if err == nil {
		s.locks = append(s.locks, l)
	}
	return err
}

// DriveDir returns the directory of a drive, even if the drive is lost.
func (s *OfflineStore) DriveDir(d cluster.Drive) string { return s.cfg.slotPath(d.Path) }

// Recovered notes, for the next start, on which drive a group has its only voter.
func (s *OfflineStore) Recovered(g cluster.GroupID, sole storage.DriveID) error {
	if s.reg == nil {
		return nil // the start asks the system group alone
	}
	for i := range s.reg.Groups {
		if s.reg.Groups[i].ID == g {
			s.reg.Groups[i].Voters = []string{sole.String()}
		}
	}
	return s.writeRegistry()
}

// Awaited returns the groups for which a start waits, according to drives.json, each with its missing drives.
func (s *OfflineStore) Awaited() map[cluster.GroupID][]cluster.Drive {
	awaited := map[cluster.GroupID][]cluster.Drive{}
	if s.reg == nil {
		return awaited
	}
	for _, g := range s.reg.Groups {
		if !g.lacksMajority(s.usableDrives) {
			continue
		}
		awaited[g.ID] = nil
		for _, d := range s.reg.Drives {
			if slices.Contains(g.Voters, d.IDText) && !s.usableDrives[d.IDText] {
				awaited[g.ID] = append(awaited[g.ID], cluster.Drive{ID: d.ID, Path: d.Path})
			}
		}
	}
	return awaited
}

// Forget removes the voters of a group from drives.json, because the drives have shown that they are outdated. The next
// start records them again.
func (s *OfflineStore) Forget(g cluster.GroupID) error {
	s.reg.Groups = slices.DeleteFunc(s.reg.Groups, func(r groupRecord) bool { return r.ID == g })
	return s.writeRegistry()
}

// Close closes everything.
func (s *OfflineStore) Close() error {
	err := s.Host.Close()
	for _, l := range s.locks {
		err = errors.Join(err, l.Close())
	}
	return err
}
