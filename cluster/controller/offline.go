package controller

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"cairn/cluster/controller/generation"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/upgrade"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// OfflineStore is the metadata of a store of one process that does not run: it cannot, without a majority. Everything
// that is open is held as a running server holds it.
type OfflineStore struct {
	Host     *multiraft.Host
	Topology *topology.Topology // by a copy that may not be the newest
	Memory   topology.Memory    // of the drives

	Generation generation.Record // of the open drives
	Drives     []DriveGeneration // all that could be read

	cfg          Config
	from         string      // the generation that the operator has chosen, or ""
	taking       []SlotState // the drives that take part in a recovery
	reg          *registry
	usableDrives map[string]bool // see StartupState.usableDrives
	present      map[string]bool // the same, in any generation
	locks        []io.Closer

	rejected, images []SlotState // see Rejected and Images
	witnesses        []SlotState // drives without replicas, which are closed so that they do not reject the images
}

// OpenOffline opens the remains of a store. It changes no more than a start of the metadata plane does. Errors:
// InvalidArgument (there is no such store here, or a start would be rejected for a reason other than a missing
// majority), Busy (a server uses it). host is closed with the store, and after an error.
//
// It opens the drives of the generation from, or with "" of the latest one that has a copy of the system group. For a node
// of a cluster, it only fills in Drives.
func OpenOffline(cfg Config, host *multiraft.Host, from string) (*OfflineStore, error) {
	s := &OfflineStore{Host: host, cfg: cfg, from: from}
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
	if err := checkRestored(&s.cfg); err != nil {
		return err
	}
	slots, failed, err := s.chooseGeneration(state)
	if err != nil || s.cfg.Cluster != nil {
		return err
	}
	var open, held []SlotState
	for _, f := range slots {
		image := s.isHeldImage(f)
		if image {
			held = append(held, f)
			continue
		}
		switch err := s.add(f, false); {
		case s.countsAsMissing(f, err):
			failed = err
		case err != nil:
			return err
		default:
			open = append(open, f)
		}
	}
	s.rejected = slices.Concat(held, slices.DeleteFunc(slices.Clone(open), func(f SlotState) bool { return !s.isRejected(f) }))
	if s.readTopology() != nil {
		if err := s.openImages(open); err != nil {
			return err
		}
		open = append(open, held...)
	}
	s.taking = open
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
	if s.Generation.Heard.Number != 0 {
		advice = "a backup has its data, and so may drives that an earlier recovery has given up. Connect these, and repeat the command"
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
	d := multiraft.Drive{ID: f.Identity.DriveID, FS: fsys, Dir: f.Path, IgnoreRefusal: ignoreRefusal, Pair: s.cfg.isPair()}
	if !ignoreRefusal {
		d.Witnessed = s.reg.witnessedOf(d.ID)
	}
	return s.Host.AddDrive(d)
}

// countsAsMissing reports whether an error keeps only a drive from being used, as in a server.
func (s *OfflineStore) countsAsMissing(f SlotState, err error) bool {
	if !errs.Is(err, errs.DriveFailed) || isPermission(err) || vfsx.IsShortage(err) {
		return false
	}
	s.cfg.Logger.Warn("drive does not open, and counts as missing", "path", f.Path, "err", err)
	delete(s.usableDrives, f.Identity.DriveID.String())
	delete(s.present, f.Identity.DriveID.String())
	return true
}

// chooseGeneration locks and reads all drives, and returns those of one generation. failed is the error of a drive that
// counts as missing.
func (s *OfflineStore) chooseGeneration(state *StartupState) (slots []SlotState, failed, err error) {
	found, err := findGenerations(&s.cfg, state.StoreID, state.Slots, state.registry)
	if err != nil {
		return nil, nil, err
	}
	s.present = state.usableDrives()
	eligible, repeats := map[string]bool{}, false
	for _, f := range state.Slots {
		if f.Err != nil || f.State != drive.Formatted || (f.HoldReason != "" && !s.isHeldImage(f)) {
			continue
		}
		own, readable := found.drives[f.Path]
		var replicas []generation.Replica
		if err = s.lock(f.Path); err == nil && !readable && f.Identity.Starts > 0 {
			err = errs.New(errs.DriveFailed, "recover", f.Path, generationName+" cannot be read")
		}
		if err == nil {
			replicas, err = inspectDrive(&s.cfg, s.Host, f)
		}
		if s.countsAsMissing(f, err) {
			failed = err
			continue
		} else if err != nil && !errs.Is(err, errs.Corrupt) { // its opening sets that aside
			return nil, nil, err
		}
		slots, s.Drives = append(slots, f), append(s.Drives, DriveGeneration{Name: f.Path, Generation: own.ID, Replicas: replicas})
		hasSystem := slices.ContainsFunc(replicas, func(r generation.Replica) bool { return r.Group == topology.SystemGroup })
		eligible[f.Path] = (s.from == "" && hasSystem) || s.from == own.ID.String()
		// The command may be a repetition, after its generation has begun.
		isFrom := func(a generation.Ancestor) bool { return a.ID.String() == s.from }
		repeats = repeats || (own.Era != 0 && slices.ContainsFunc(own.Ancestors, isFrom))
	}
	if !slices.ContainsFunc(slots, func(f SlotState) bool { return eligible[f.Path] }) {
		if s.from != "" && !repeats {
			return nil, nil, errs.Newf(errs.InvalidArgument, "recover", "", "no drive has generation %q. 'cairn recover' lists them", s.from)
		}
		for _, f := range slots {
			eligible[f.Path] = true
		}
	}
	s.Generation = found.latest(slots, func(f SlotState) bool { return eligible[f.Path] }).Record
	return slices.DeleteFunc(slots, func(f SlotState) bool {
		other := found.drives[f.Path].ID != s.Generation.ID && f.Identity.Starts > 0
		if other {
			delete(s.usableDrives, f.Identity.DriveID.String())
		}
		return other
	}), failed, nil
}

// inspectDrive returns the replicas on a drive whose lock the caller holds.
func inspectDrive(cfg *Config, host *multiraft.Host, f SlotState) ([]generation.Replica, error) {
	fsys, err := vfsx.Hold(cfg.FS, f.Path)
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "recover", f.Path, err)
	}
	defer vfsx.Release(fsys)
	return host.Inspect(multiraft.Drive{ID: f.Identity.DriveID, FS: fsys, Dir: f.Path, Pair: cfg.isPair()}, stateReader{})
}

// Begin moves the drives that take part into a new generation. It must precede all changes of their metadata. Error:
// DriveFailed.
func (s *OfflineStore) Begin(era topology.Era, from generation.Ancestor) error {
	for _, f := range s.rejected {
		from.Images = append(from.Images, f.Identity.DriveID.String())
	}
	id, err := s.cfg.nextGeneration(s.Generation.Heard)
	if err != nil {
		return err
	}
	from.Era = upgrade.RecordedEra(s.Topology)
	promised, _ := s.Generation.Promise(s.Generation.ID, id) // id is after all that it has heard of
	for _, r := range []generation.Record{promised, generation.Entered(s.Generation.Recovered(id, era, from))} {
		for _, f := range s.taking {
			if !s.usableDrives[f.Identity.DriveID.String()] || s.isRejected(f) {
				continue
			}
			if err := writeGeneration(s.cfg.FS, f.Path, r); err != nil {
				return err
			}
		}
		s.Generation = r
	}
	if s.reg == nil { // the next start adds the rest
		s.reg = &registry{Format: int(s.Topology.Format), StoreID: s.Topology.StoreID}
	}
	s.reg.Heard = id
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
func (s *OfflineStore) Images() []string { return pathsOf(s.images) }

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
	return errs.Wrap(errs.DriveFailed, "recover", s.cfg.DataDir, writeRegistry(s.cfg.FS, s.cfg.DataDir, *s.reg))
}

func (s *OfflineStore) readTopology() (err error) {
	s.Topology, err = readLoggedTopology(s.Host)
	return err
}

// IsPresent reports whether the shards of a drive can be used after a recovery.
func (s *OfflineStore) IsPresent(id storage.DriveID) bool {
	return s.present[id.String()] || s.usableDrives[id.String()]
}

func (s *OfflineStore) lock(dir string) error {
	l, err := lockDir(s.cfg.FS, dir)
	if err == nil {
		s.locks = append(s.locks, l)
	}
	return err
}

// DriveDir returns the directory of a drive, even if the drive is lost.
func (s *OfflineStore) DriveDir(d topology.Drive) string { return s.cfg.slotPath(d.Path) }

// Recovered notes, for the next start, on which drive a group has its only voter.
func (s *OfflineStore) Recovered(g topology.GroupID, sole storage.DriveID) error {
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
func (s *OfflineStore) Awaited() map[topology.GroupID][]topology.Drive {
	awaited := map[topology.GroupID][]topology.Drive{}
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
				awaited[g.ID] = append(awaited[g.ID], topology.Drive{ID: d.ID, Path: d.Path})
			}
		}
	}
	return awaited
}

// CouldCommitWithout reports whether drives.json shows that a group had a majority without a drive.
func (s *OfflineStore) CouldCommitWithout(id topology.GroupID, d storage.DriveID) bool {
	return s.reg != nil && slices.ContainsFunc(s.reg.Groups, func(g groupRecord) bool {
		isOutside := len(g.Voters) > 0 && !slices.Contains(g.Voters, d.String())
		return g.ID == id && (isOutside || len(g.Voters) > 2)
	})
}

// Forget removes the voters of a group from drives.json, because the drives have shown that they are outdated. The next
// start records them again.
func (s *OfflineStore) Forget(g topology.GroupID) error {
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
