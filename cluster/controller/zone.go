package controller

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// The configuration chooses the zone of a new node or drive only. From then on, the system group's record counts.
// node.json and drives.json follow it when the topology is published, and drive.json when the drive is next opened. A
// start accepts any of them out of date, so a crash between these steps is harmless.

// zoneOfDrive returns the zone that a drive in a slot has, or gets if it is new. It returns "" if the
// operator must choose one.
func (ld *localDrives) zoneOfDrive(s *slot, id storage.DriveID) topology.Zone {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return ld.zoneOfDriveLocked(s, id)
}

func (ld *localDrives) zoneOfDriveLocked(s *slot, id storage.DriveID) topology.Zone {
	if ld.cfg.Cluster != nil {
		return ld.view.Zone()
	}
	if ld.reg.has(id) {
		return ld.reg.find(id).Zone
	}
	recs := ld.reg.Drives
	if !s.DefaultZone {
		return slotZone(&ld.cfg, s.Slot, recs)
	}
	return cmp.Or(recordedZone(&ld.cfg, s.Slot, recs), impliedZone(&ld.cfg, s.Zone, recs))
}

// impliedZone returns the zone of an additional drive for which none is configured, or "" if several are possible. A
// guess could create a zone, which changes the schemes of all data.
func impliedZone(cfg *Config, defaultZone topology.Zone, recs []driveRecord) topology.Zone {
	var all, unconfigured []topology.Zone
	for _, r := range recs {
		if r.isUsed() {
			all = append(all, r.Zone)
		}
	}
	if len(all) == 0 { // a new store
		return defaultZone
	}
	for _, s := range cfg.Slots {
		switch zone := recordedZone(cfg, s, recs); {
		case s.DefaultZone && zone != "":
			unconfigured = append(unconfigured, zone)
		case !s.DefaultZone && zone == "": // the result must not depend on which new drive is recorded first
			all = append(all, s.Zone)
		}
	}
	if slices.Equal(slices.Compact(unconfigured), []topology.Zone{defaultZone}) { // the configuration relies on the default
		return defaultZone
	}
	if all = slices.Compact(all); len(all) == 1 {
		return all[0]
	}
	return ""
}

// needsZoneText is the reason why no drive is created in a slot for which zoneOfDrive returns "".
const needsZoneText = "the store has several zones, so a new drive needs one: add zone=NAME to its --drive setting and restart cairn"

// recordedZone returns the zone of the drive that is recorded in a slot, or "" if there is none.
func recordedZone(cfg *Config, s Slot, recs []driveRecord) topology.Zone {
	if i := slices.IndexFunc(recs, func(r driveRecord) bool { return r.isUsed() && r.Path == cfg.slotName(s.Path) }); i >= 0 {
		return recs[i].Zone
	}
	return ""
}

// slotZone returns the recorded zone of a slot of a single-node store, or else the configured one.
func slotZone(cfg *Config, s Slot, recs []driveRecord) topology.Zone {
	return cmp.Or(recordedZone(cfg, s, recs), s.Zone)
}

// movedToOtherZone reports whether a drive that belongs to a path and a zone was put into a slot of another zone. It
// would then fail with other drives than its shards were placed for.
func movedToOtherZone(cfg *Config, s Slot, path string, zone topology.Zone, recs []driveRecord) bool {
	if cfg.Cluster != nil || path == cfg.slotName(s.Path) || zone == s.Zone {
		return false
	}
	if here := recordedZone(cfg, s, recs); here != "" {
		return here != zone
	}
	return !s.DefaultZone
}

// warnOfConfiguredZones logs the drives of a single-node store whose configured zone has no effect.
func (ld *localDrives) warnOfConfiguredZones() {
	recs := ld.recordsOf(ld.view.Topology())
	ld.mu.Lock()
	defer ld.mu.Unlock()
	for _, s := range ld.slots {
		if zone := slotZone(&ld.cfg, s.Slot, recs); s.Named && !s.DefaultZone && zone != s.Zone {
			ld.log.Warn("configured zone ignored, because the drive is recorded in another one: update or remove zone= of --drive, or run 'cairn drive set-zone DRIVE ZONE'",
				"path", s.Path, "configured", s.Zone, "zone", zone)
		}
	}
}

// LocalZone returns the zone that the files in a data directory name: that of its node, or the only one of its
// single-node store or of a store whose creation was interrupted. It returns "" if there is none, and if the files
// cannot be read, which the start reports.
func LocalZone(fsys vfsx.FS, dataDir string) topology.Zone {
	if id, err := readNode(fsys, dataDir); err == nil && id != nil {
		return id.Zone
	}
	var zones []topology.Zone
	if reg, err := readRegistry(fsys, dataDir); err == nil && reg != nil {
		for _, r := range reg.Drives {
			if r.isUsed() {
				zones = append(zones, r.Zone)
			}
		}
	} else if in, err := readIntent(fsys, dataDir); err == nil && in != nil {
		for _, d := range in.Drives {
			zones = append(zones, d.Zone)
		}
	}
	if zones = slices.Compact(zones); len(zones) == 1 {
		return zones[0]
	}
	return ""
}

// DirectoryZones returns each NAME for which a node has a drive at zone-NAME/drive-1 in its data directory. Such
// directories keep their names when the zone changes.
func DirectoryZones(fsys vfsx.FS, dataDir string, node topology.NodeID) (names []string) {
	add := func(path string) {
		if name, ok := strings.CutPrefix(filepath.Dir(path), "zone-"); ok && filepath.Base(path) == "drive-1" {
			names = append(names, name)
		}
	}
	if id, err := readNode(fsys, dataDir); err == nil && id != nil {
		if reg, err := readRegistry(fsys, dataDir); err == nil && reg != nil {
			for _, r := range reg.Drives { // the directory of a lost drive may be missing
				add(r.Path)
			}
		}
	}
	var entries []string
	if len(names) == 0 { // otherwise, the start must not wait for a drive that hangs
		entries, _ = fsys.List(dataDir) // the start reports a data directory that cannot be read
	}
	for _, entry := range entries {
		if path := filepath.Join(entry, "drive-1"); strings.HasPrefix(entry, "zone-") {
			if id, err := drive.ReadIdentity(fsys, filepath.Join(dataDir, path)); err == nil && id.Node == string(node) {
				add(path)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
