package controller

import (
	"slices"

	"cairn/storage/drive"
)

// allowPairs has groups with two voters continue with one. The drives must have been opened. It is called by the start, and
// then by the group loop.
func (rm *replicaManager) allowPairs() {
	if rm.paired {
		return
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
	if r := s.registry; r != nil && !slices.ContainsFunc(r.Groups, func(g groupRecord) bool { return len(g.Voters) == 1 }) {
		return false
	}
	return slices.ContainsFunc(s.Slots, func(f SlotState) bool {
		return (f.Err != nil || f.State != drive.Formatted) && (s.registry == nil || s.recorded(f.name) || f.Named && f.State == drive.Missing)
	})
}
