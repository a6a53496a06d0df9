package controller

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster/upgrade"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

const identityFile = "drive.json" // of package drive, for people

// StartKind is the kind of a start.
type StartKind uint8

// Kinds of start.
const (
	NewStore      StartKind = 1 // nothing exists yet: a store is created
	ResumeStore   StartKind = 2 // the interrupted creation of a store continues
	ExistingStore StartKind = 3
)

// SlotState describes the contents of a slot.
type SlotState struct {
	Slot
	State      drive.State
	Identity   drive.Identity // if State is drive.Formatted
	Err        error          // the directory or its identity cannot be read: the drive starts as failed
	Unmounted  bool           // the directory is empty, but its disk may be unmounted: it counts as missing
	HoldReason string         // why the drive is not opened at the start, for operators; the store continues without it
	superseded bool           // by another generation; known once the drive was to be opened

	name string // as recorded, see Config.slotName
	why  string // Unmounted

	problem string // why the drive did not open, with advice; known once that was tried
}

// StartupState is the state that a start finds before it writes anything.
type StartupState struct {
	Kind    StartKind
	StoreID string // of an existing or interrupted store
	Slots   []SlotState
	// Refusals are why the start is refused, each with what to do; none means it is not.
	Refusals []string
	// Waits returns why an existing store cannot start yet, with advice, or "" if it can.
	Waits string

	node     *NodeIdentity // of a node of a cluster that has joined or made its store
	intent   *bootstrapIntent
	stale    bool      // there is an intent, but its store was complete before it could be removed
	registry *registry // nil if there is none
	damaged  error     // there is one, but it cannot be read

	hasWaited bool // an earlier round of this start lacked drives
}

// Err is the refusals as one error, or nil.
func (s *StartupState) Err() error {
	if len(s.Refusals) == 0 {
		return nil
	}
	return errs.New(errs.InvalidArgument, "start", "", strings.Join(s.Refusals, "\n"))
}

// canStart is Err, and an error for a store that has to wait.
func (s *StartupState) canStart() error {
	if err := s.Err(); err != nil || s.Waits == "" {
		return err
	}
	return errs.New(errs.Unavailable, "start", "", s.Waits)
}

// MustExist is canStart, and an error for every start that would make a store, finish the
// making of one, or make a drive: of a complete store only recorded drives may be missing.
func (s *StartupState) MustExist() error {
	if err := s.canStart(); err != nil {
		return err
	}
	bad := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "open", "", format, args...)
	}
	switch s.Kind {
	case NewStore:
		var where []string
		for _, f := range s.Slots {
			where = append(where, f.Path)
		}
		return bad("there is no store here: none of the drives exists (%s). Specify the server's data directory and drives", strings.Join(where, ", "))
	case ResumeStore:
		return bad("the creation of store %s was interrupted, and nothing is stored yet: start the server to continue", s.StoreID)
	}
	if err := upgrade.CheckStopped(s.namedFormat()); err != nil {
		return err
	}
	for _, f := range s.Slots {
		if f.HoldReason != "" {
			return bad("drive %s: %s", f.Path, f.HoldReason)
		}
		if f.Err == nil && (f.State == drive.Empty || f.State == drive.Missing && !s.recorded(f.name)) {
			return bad("drive %s: the directory is empty, or has never held a drive of this store: opening it would create a new drive. Specify the server's drives, or move the empty directory away", f.Path)
		}
	}
	return nil
}

// namedFormat returns the highest format that drives.json or a drive names, because either may be lost or outdated.
func (s *StartupState) namedFormat() topology.Format {
	format := 0
	if s.registry != nil {
		format = s.registry.Format
	}
	for _, f := range s.Slots {
		format = max(format, f.Identity.Format)
	}
	return topology.Format(format)
}

// recorded reports whether the registry exists and has a drive in that slot.
func (s *StartupState) recorded(name string) bool {
	return s.registry != nil && slices.ContainsFunc(s.registry.Drives, func(r driveRecord) bool {
		return r.Path == name && r.State != topology.DriveRemoved
	})
}

func (s *StartupState) refuse(format string, args ...any) {
	s.Refusals = append(s.Refusals, fmt.Sprintf(format, args...))
}

// Inspect examines the data directory and all slots, and returns what a start would do. It writes nothing and takes no
// lock. An error means that cfg is invalid or that the data directory cannot be read.
func Inspect(cfg Config) (*StartupState, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	return inspect(&cfg)
}

func inspect(cfg *Config) (*StartupState, error) {
	s := &StartupState{}
	var err error
	if cfg.Cluster != nil {
		if s.node, err = readNode(cfg.FS, cfg.DataDir); err != nil {
			return nil, err
		}
	}
	if s.intent, err = readIntent(cfg.FS, cfg.DataDir); err != nil {
		return nil, errs.Wrap(errs.KindOf(err), "start", cfg.DataDir, err)
	}
	if s.registry, err = readRegistry(cfg.FS, cfg.DataDir); err != nil {
		if !errs.Is(err, errs.Corrupt) {
			return nil, errs.Wrap(errs.KindOf(err), "start", cfg.DataDir, err)
		}
		// It is only a copy. But it proves that there is a store.
		s.registry, s.damaged = nil, err
	}
	if s.registry != nil || s.damaged != nil {
		s.intent, s.stale = nil, s.intent != nil
	}
	if s.node != nil && s.registry != nil { // which may be that of the store of one process that the node was (see Adopt)
		for i := range s.registry.Drives {
			s.registry.Drives[i].Zone = s.node.Zone
		}
	}
	for _, slot := range cfg.Slots {
		s.Slots = append(s.Slots, inspectSlot(cfg, slot, s.registry))
	}
	s.determineKind(cfg)
	s.checkSlots(cfg)
	switch {
	case len(s.Refusals) > 0:
	case s.Kind == ResumeStore:
		s.checkIntent(cfg)
	case s.Kind == ExistingStore && s.registry != nil:
		s.checkRecords(cfg, s.registry.Drives)
		if s.Waits == "" {
			s.checkQuorum(cfg, s.usableDrives())
		}
	}
	return s, nil
}

// inspectSlot reads one slot.
func inspectSlot(cfg *Config, slot Slot, reg *registry) SlotState {
	f := SlotState{Slot: slot, name: cfg.slotName(slot.Path)}
	f.State, f.Identity, f.Err = drive.Inspect(cfg.FS, slot.Path)
	if id := &f.Identity; cfg.Cluster != nil && reg != nil && id.Node == string(singleNodeID) && reg.has(id.DriveID) { // likewise
		id.Node, id.Zone = string(cfg.Node), string(cfg.Cluster.Zone)
	}
	if f.Err == nil && f.State == drive.Empty && reg != nil {
		if f.why, _ = reg.unmounted(cfg, f.name, slot.Path); f.why != "" {
			f.State, f.Unmounted = drive.Missing, true
		}
	}
	if f.Err == nil && f.State == drive.Empty && (reg == nil || !reg.hasSlot(f.name)) {
		if f.why = unmountedByFstab(cfg.FS, slot.Path); f.why != "" {
			f.State, f.Unmounted = drive.Missing, true
		}
	}
	return f
}

// driveDirs are the directories of the store's drives.
func (r *registry) driveDirs(cfg *Config) (where []string) {
	for _, d := range r.Drives {
		if d.isUsed() {
			where = append(where, cfg.slotPath(d.Path))
		}
	}
	return where
}

// isUsed reports whether the store counts on the drive.
func (r *driveRecord) isUsed() bool {
	return r.State != topology.DriveRemoved && !r.Retired && !r.Unrecorded
}

// hasSlot reports whether a drive is or was in that slot.
func (r *registry) hasSlot(slot string) bool {
	return slices.ContainsFunc(r.Drives, func(d driveRecord) bool { return d.Path == slot })
}

// determineKind finds the kind of start and the store.
func (s *StartupState) determineKind(cfg *Config) {
	stores := map[string][]string{}
	for _, f := range s.Slots {
		if f.Err == nil && f.State == drive.Formatted {
			stores[f.Identity.StoreID] = append(stores[f.Identity.StoreID], f.Path)
		}
	}
	switch {
	case s.intent != nil:
		s.Kind, s.StoreID = ResumeStore, s.intent.StoreID
	case s.registry != nil:
		s.Kind, s.StoreID = ExistingStore, s.registry.StoreID
		if len(stores) == 0 && s.node == nil {
			s.Waits = fmt.Sprintf("store %s waits for its drives: %s. Mount them, or correct their paths in the configuration. To create another store, choose another data directory",
				s.StoreID, strings.Join(s.registry.driveDirs(cfg), ", "))
			for _, f := range s.Slots {
				if f.Err != nil {
					s.Waits += fmt.Sprintf(". Drive %s cannot be read (%s)", f.Path, innermostCause(f.Err))
				}
			}
		}
	case len(stores) == 0 && s.damaged != nil && s.node == nil:
		s.Kind = ExistingStore
		s.Waits = fmt.Sprintf("the store in %s waits for its drives, and the record of where they are is damaged (%v): mount them, and configure all of them. To create another store, choose another data directory",
			cfg.DataDir, s.damaged)
	case s.node != nil:
		s.Kind, s.StoreID = ExistingStore, s.node.StoreID // its drives are made, or known, by the others
	case len(stores) == 0:
		s.Kind = NewStore
		for _, f := range s.Slots {
			if f.Err != nil {
				s.refuse("drive %s: cannot be read: %v", f.Path, f.Err)
			}
		}
	default:
		s.Kind = ExistingStore
		ids := make([]string, 0, len(stores))
		for id := range stores {
			ids = append(ids, id)
		}
		slices.Sort(ids)
		s.StoreID = ids[0]
		if len(ids) > 1 {
			var lines []string
			for _, id := range ids {
				lines = append(lines, fmt.Sprintf("store %s: %s", id, strings.Join(stores[id], ", ")))
			}
			s.refuse("the drives belong to different stores; configure those of one store only:\n  %s", strings.Join(lines, "\n  "))
		}
	}
}

// checkSlots rejects slots that are invalid regardless of the store's records. An existing store continues without an
// invalid drive.
func (s *StartupState) checkSlots(cfg *Config) {
	readable := slices.ContainsFunc(s.Slots, func(f SlotState) bool { return f.Err == nil && f.State == drive.Formatted })
	where := map[storage.DriveID]*SlotState{}
	for i := range s.Slots {
		f := &s.Slots[i]
		if isPermission(f.Err) && !readable {
			s.refuse("drive %s: no permission to read it: check owner and mode, and the user that cairn runs as (%v)", f.Path, f.Err)
			continue
		}
		if f.Err != nil {
			continue
		}
		switch f.State {
		case drive.Missing:
			if s.Kind == NewStore && f.Unmounted {
				s.refuse("drive %s: %s: mount the disk, or the drive fills the file system that contains the directory", f.Path, f.why)
			} else if s.Kind == NewStore {
				s.checkParent(cfg, f)
			}
		case drive.ForeignFiles:
			if s.Kind == ExistingStore {
				f.HoldReason = cfg.describe(topology.Situation{Kind: topology.SituationOtherFiles})
				continue
			}
			s.refuse("drive %s: the directory holds files that are not cairn's: choose an empty directory", f.Path)
		case drive.Formatted:
			if first := where[f.Identity.DriveID]; first != nil {
				s.checkCopy(cfg, first, f)
				continue
			}
			where[f.Identity.DriveID] = f
			s.checkIdentity(cfg, f)
		}
	}
}

// checkCopy says which of two slots with the same drive is not used.
func (s *StartupState) checkCopy(cfg *Config, a, b *SlotState) {
	if a.Identity.Starts < b.Identity.Starts || a.Identity.Starts == b.Identity.Starts && a.Identity.Path != a.name && b.Identity.Path == b.name {
		a, b = b, a
	}
	why := fmt.Sprintf("holds a copy of drive %s, which is at %s: empty the directory of the copy", b.Identity.DriveID.Short(), a.Path)
	if sameDir(cfg, a.Path, b.Path) {
		why = fmt.Sprintf("is the same directory as %s: configure it once", a.Path)
	}
	if s.Kind != ExistingStore {
		s.refuse("drive %s: %s", b.Path, why)
		return
	}
	if a.HoldReason == "" {
		s.checkIdentity(cfg, a)
	}
	b.HoldReason = why
}

// checkIdentity says why a drive cannot be used in its slot.
func (s *StartupState) checkIdentity(cfg *Config, f *SlotState) {
	id := f.Identity
	if s.Kind != ExistingStore {
		if id.StoreID != s.StoreID {
			s.refuse("drive %s belongs to another store (%s, this one is %s): configure the right directory, or empty this one to use it here", f.Path, id.StoreID, s.StoreID)
		} else if why := otherNodeText(cfg, f.Path, id); why != "" {
			s.refuse("drive %s %s", f.Path, why)
		}
		return
	}
	switch {
	case id.StoreID != s.StoreID && (s.registry != nil || s.node != nil):
		f.HoldReason = cfg.describe(topology.Situation{Kind: topology.SituationOtherStore})
	case otherNodeText(cfg, f.Path, id) != "":
		f.HoldReason = otherNodeText(cfg, f.Path, id)
	case (s.registry == nil || !s.registry.has(id.DriveID)) && movedToOtherZone(cfg, f.Slot, id.Path, topology.Zone(id.Zone), nil):
		f.HoldReason = otherZoneText(cfg, f.Zone, topology.Zone(id.Zone), id.Path)
	}
}

// otherZoneText says what to do with a drive that was made for another zone than that of its slot.
func otherZoneText(cfg *Config, here, zone topology.Zone, path string) string {
	return fmt.Sprintf("is in zone %q, but holds a drive of zone %q (slot %s): put it back, or configure it with zone=%s",
		here, zone, cfg.slotPath(path), zone)
}

// sameDir reports whether two paths lead to the same directory. In that case, the advice to empty the copy would
// destroy the drive.
func sameDir(cfg *Config, a, b string) bool {
	x, err1 := cfg.FS.StatID(a)
	y, err2 := cfg.FS.StatID(b)
	return err1 == nil && err2 == nil && x.Same(y)
}

// replaceCommand returns the command that creates a new drive in the directory of a slot.
func replaceCommand(cfg *Config, path string, flags ...string) string {
	return "'" + strings.Join(append([]string{"cairn drive replace " + topology.ShellArgument(string(cfg.Node)+":"+path)}, flags...),
		" ") + "'"
}

// missingDirText returns advice for a drive directory that an operator configured and that does not exist.
func missingDirText(path string) string {
	if strings.Contains(path, "/~") {
		return "directory does not exist, and cairn does not expand ~. Write the whole path in the configuration"
	}
	return fmt.Sprintf("directory does not exist. Mount the missing disk, create the directory (mkdir -p '%s'), or correct the configuration", path)
}

// checkParent rejects a missing directory that must not be created.
func (s *StartupState) checkParent(cfg *Config, f *SlotState) {
	if f.Named && !f.Unmounted {
		s.refuse("drive %s: %s", f.Path, missingDirText(f.Path))
		return
	}
	if f.Unmounted || isBelow(f.Path, cfg.DataDir) {
		return
	}
	if _, err := cfg.FS.Stat(filepath.Dir(f.Path)); errors.Is(err, fs.ErrNotExist) {
		s.refuse("drive %s: neither the directory nor its parent exists: mount the disk, create the directory, or correct the path", f.Path)
	}
}

// checkIntent refuses to continue the creation of a store with a different configuration.
func (s *StartupState) checkIntent(cfg *Config) {
	giveUp := fmt.Sprintf("Nothing was stored yet: to start over, remove %s and empty the drives", filepath.Join(cfg.DataDir, intentName))
	byPath := map[string]intentDrive{}
	for _, d := range s.intent.Drives {
		byPath[cfg.slotPath(d.Path)] = d
	}
	for _, f := range s.Slots {
		d, ok := byPath[f.Path]
		delete(byPath, f.Path)
		switch {
		case !ok:
			s.refuse("drive %s: the creation of store %s was interrupted, and this drive was not configured then: start with the same drives. %s", f.Path, s.StoreID, giveUp)
		case d.Zone != f.Zone:
			s.refuse("drive %s: the creation of store %s was interrupted, and the drive was in zone %q then, not %q. %s", f.Path, s.StoreID, d.Zone, f.Zone, giveUp)
		case f.Err != nil:
			s.refuse("drive %s: cannot be read: %v", f.Path, f.Err)
		case f.State == drive.Formatted && f.Identity.DriveID.String() != d.ID:
			s.refuse("drive %s: holds a different drive from the one that was being created there. %s", f.Path, giveUp)
		case f.State != drive.Formatted && s.intent.Formatted:
			s.refuse("drive %s: has lost its data while the store was being created. %s", f.Path, giveUp)
		}
	}
	for path := range byPath {
		s.refuse("drive %s: the creation of store %s was interrupted and needs this drive: configure it. %s", path, s.StoreID, giveUp)
	}
	slices.Sort(s.Refusals)
}

// checkRecords compares the drives found with those that the store has recorded.
func (s *StartupState) checkRecords(cfg *Config, recs []driveRecord) {
	byID := map[storage.DriveID]*driveRecord{}
	for i := range recs {
		byID[recs[i].ID] = &recs[i]
	}
	for i := range s.Slots {
		f := &s.Slots[i]
		if f.Err != nil || f.State != drive.Formatted || f.HoldReason != "" {
			continue
		}
		id := f.Identity
		r := byID[id.DriveID]
		switch {
		case r != nil && r.Unrecorded && id.Starts >= r.Starts:
			delete(byID, id.DriveID) // nothing else is known of it
		case r != nil && !r.Retired && r.State != topology.DriveRemoved && movedToOtherZone(cfg, f.Slot, r.Path, r.Zone, recs):
			f.HoldReason = otherZoneText(cfg, slotZone(cfg, f.Slot, recs), r.Zone, r.Path)
		default:
			f.HoldReason = r.holdReason(id)
		}
	}
}

// holdReason returns why a drive that was found in a slot must not be opened, judging by its record; "" if it may be. A
// drive without a record is new, or replaces another one and was not recorded in time.
func (r *driveRecord) holdReason(found drive.Identity) string {
	switch {
	case r == nil || r.Unrecorded && found.Starts >= r.Starts:
		return ""
	case r.Retired:
		return retiredText(found.DriveID)
	case r.State == topology.DriveRemoved:
		return fmt.Sprintf("holds drive %s, which was replaced by another one: it is readmitted once the system group has a leader", found.DriveID.Short())
	case found.Starts < r.Starts:
		return oldImageText(found, r.Starts) + ", so its metadata cannot be trusted"
	}
	return ""
}

// checkQuorum finds out whether the store has to wait for drives, because without them it finds no leader. here are
// those that it can use.
func (s *StartupState) checkQuorum(cfg *Config, here map[string]bool) {
	if cfg.Cluster != nil || cfg.offline || s.registry == nil {
		return // the others may have one; or it is to be recovered without
	}
	if s.registryIsOutdated(here) {
		return // the logs of the drives know the voters
	}
	for _, g := range s.registry.Groups {
		var missing, dirs []string
		for _, v := range g.Voters {
			if here[v] {
				continue
			}
			name := v
			if id, err := storage.ParseDriveID(v); err == nil {
				if r := s.registry.find(id); r != nil {
					name = fmt.Sprintf("%s (zone %q)", cfg.slotPath(r.Path), r.Zone)
					dirs = append(dirs, cfg.slotPath(r.Path))
				}
			}
			missing = append(missing, name)
		}
		if g.lacksMajority(here) {
			s.Waits = fmt.Sprintf("the store waits for drives: %d of %d copies of the metadata are missing. Bring back %s. "+
				"If they are permanently lost, 'cairn recover' shows how to continue without them",
				len(missing), len(g.Voters), strings.Join(missing, ", "))
			if len(missing) == 1 && len(g.Voters) == 2 {
				s.Waits = fmt.Sprintf("the store waits for a drive: one of the two copies of the metadata is missing, "+
					"and the other one may lack the latest changes. Bring back %s. If it is permanently lost, "+
					"'cairn recover' shows how to continue without it", missing[0])
			}
			if text := s.openProblems(g, here); text != "" {
				s.Waits = "the store waits for drives that are present, but do not work" + text +
					". If a drive is permanently broken, 'cairn recover' shows how to continue without it"
				return
			}
			for _, f := range s.Slots {
				if why := cmp.Or(f.HoldReason, errText(f.Err), f.problem); why != "" {
					s.Waits += fmt.Sprintf(". Drive %s: %s", f.Path, why)
				}
			}
			if len(g.Voters) == 2 && len(missing) == 1 && len(dirs) == 1 { // with more drives, other groups may lack other ones
				s.Waits += fmt.Sprintf(". To give up that drive, run 'cairn recover --lost %s'", topology.ShellArgument(dirs[0]))
			}
			return // the other groups say the same
		}
	}
}

// openProblems returns a sentence for each drive that did not open, or "" if the group lacks a majority even with them.
func (s *StartupState) openProblems(g groupRecord, open map[string]bool) (text string) {
	present := maps.Clone(open)
	for _, f := range s.Slots {
		if f.problem != "" && f.Err == nil && f.State == drive.Formatted && f.HoldReason == "" {
			present[f.Identity.DriveID.String()] = true
			text += fmt.Sprintf(". Drive %s %s", f.Path, f.problem)
		}
	}
	if g.lacksMajority(present) {
		return ""
	}
	return text
}

// registryIsOutdated reports whether all configured drives are here, and drives.json is older than one of them. Its
// voters may then be on drives that were replaced long ago. A drive that is merely no longer configured proves nothing.
func (s *StartupState) registryIsOutdated(here map[string]bool) bool {
	return len(here) == len(s.Slots) && slices.ContainsFunc(s.Slots, func(f SlotState) bool { return !s.registry.has(f.Identity.DriveID) })
}

// lacksMajority reports whether too few voters are on the given drives.
func (g *groupRecord) lacksMajority(here map[string]bool) bool {
	missing := len(slices.DeleteFunc(slices.Clone(g.Voters), func(v string) bool { return here[v] }))
	return missing > 0 && missing >= len(g.Voters)-len(g.Voters)/2
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
