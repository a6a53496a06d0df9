package controller

import (
	"fmt"
	"path/filepath"
	"slices"

	"cairn/storage/drive"
	"cairn/storage/topology"
)

// copiesName is a file in the data directory in which earlier releases recorded the drives that may continue alone.
const copiesName = "copies.json"

// allowsPairs reports whether groups with two voters can continue with one, in a store of this format.
func allowsPairs(f topology.Format) bool { return f >= topology.Format3 }

// allowPairs has groups with two voters continue with one, once files name a format that keeps earlier releases from
// opening the store. It is called by the start and then by the group loop.
func (rm *replicaManager) allowPairs(named topology.Format) {
	if rm.paired || !allowsPairs(named) {
		return
	}
	// After a rollback, the previous release would trust the file, and continue with a drive that is outdated by then.
	if path := filepath.Join(rm.cfg.DataDir, copiesName); named == topology.Format3 {
		if err := removeFile(rm.cfg.FS, path); err != nil {
			rm.logErrorOnce(copiesName, fmt.Sprintf("cannot remove %s: %v. Until it is removed, the store stops if one of two drives fails", path, err))
			return
		}
	}
	rm.paired = true
	rm.cfg.Groups.ContinueAlone()
}

// usableDrives are the drives that a start opens, by their IDs.
func (s *StartupState) usableDrives() map[string]bool {
	here := map[string]bool{}
	for _, f := range s.Slots {
		if f.Err == nil && f.State == drive.Formatted && f.HoldReason == "" {
			here[f.Identity.DriveID.String()] = true
		}
	}
	return here
}

// mayLackNewerDrive reports whether the store would start without one of its drives, and with a group that may have
// only one voter. drives.json may be as old as that voter.
func (s *StartupState) mayLackNewerDrive() bool {
	if s.Kind != ExistingStore || s.Waits != "" || len(s.Refusals) > 0 {
		return false
	}
	if r := s.registry; r != nil && (r.Format < int(topology.Format3) || !slices.ContainsFunc(r.Groups, func(g groupRecord) bool { return len(g.Voters) == 1 })) {
		return false
	}
	return slices.ContainsFunc(s.Slots, func(f SlotState) bool {
		return (f.Err != nil || f.State != drive.Formatted) && (s.registry == nil || s.recorded(f.name) || f.Named && f.State == drive.Missing)
	})
}
