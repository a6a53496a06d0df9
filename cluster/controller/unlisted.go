package controller

import (
	"path/filepath"
	"slices"
	"strings"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// UnlistedSlots returns slots for the drives that the store in a data directory has and slots do not name: a drive has
// data until it is retired, so it stays in use when it is removed from the configuration, or when the first drives are
// configured for a store that began with directories in the data directory. See Config for standsInFor.
func UnlistedSlots(fsys vfsx.FS, dataDir, standsInFor string, slots []Slot) (more []Slot, err error) {
	reg, err := readRegistry(fsys, dataDir)
	if reg == nil && standsInFor != "" {
		more, _ = UnlistedSlots(fsys, standsInFor, "", slots) // that directory may still be readable
		return more, nil
	}
	if errs.Is(err, errs.Corrupt) || err == nil && reg == nil { // the store starts without the record, and writes it again
		return unrecordedSlots(fsys, dataDir, slots), nil
	}
	if err != nil {
		return nil, err
	}
	cfg := &Config{DataDir: dataDir, StandsInFor: standsInFor, Slots: slots}
	node, _ := readNode(fsys, dataDir) // the start reports an error
	for i := range reg.Drives {
		r := &reg.Drives[i]
		path := cfg.slotPath(r.Path)
		if !r.isUsed() || slices.ContainsFunc(slots, func(s Slot) bool {
			if s.Path == path || isBelow(s.Path, path) || isBelow(path, s.Path) {
				return true
			}
			id, err := drive.ReadIdentity(fsys, s.Path)
			return err == nil && id.DriveID == r.ID // it has another place now
		}) {
			continue
		}
		if node != nil && r.Starts == 0 && r.State == topology.DriveDown {
			if _, err := drive.ReadIdentity(fsys, path); err != nil {
				continue // this machine has never had it: it was a drive of its predecessor
			}
		}
		more = append(more, Slot{Path: path, Zone: r.Zone, Label: r.Label, Named: true})
	}
	return more, nil
}

// unrecordedSlots returns slots for the drives in the data directory that slots do not name, and that belong to the
// same store. It is for a store without a record of its drives: a restore removes it.
func unrecordedSlots(fsys vfsx.FS, dataDir string, slots []Slot) (more []Slot) {
	store, seen := "", map[storage.DriveID]bool{}
	for _, s := range slots {
		if id, err := drive.ReadIdentity(fsys, s.Path); err == nil {
			store, seen[id.DriveID] = id.StoreID, true
		}
	}
	zones, err := fsys.List(dataDir)
	if err != nil || store == "" {
		return nil
	}
	for _, zone := range zones {
		if !strings.HasPrefix(zone, "zone-") {
			continue
		}
		names, err := fsys.List(filepath.Join(dataDir, zone))
		if err != nil {
			continue
		}
		for _, name := range names {
			path := filepath.Join(dataDir, zone, name)
			if id, err := drive.ReadIdentity(fsys, path); err == nil && id.StoreID == store && !seen[id.DriveID] {
				more = append(more, Slot{Path: path, Zone: topology.Zone(id.Zone), Named: true})
			}
		}
	}
	return more
}
