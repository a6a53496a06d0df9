package controller

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
)

// againName is a file with which an operator abandons the recoveries that have given up this node or its drives. The
// node then serves nothing until it is recovered itself, even if it has a majority.
const againName = "recover.again"

// secondRecovery is how far that recovery has come.
type secondRecovery struct {
	again     atomic.Bool // the data directory had againName at the start, and no recovery has ended since
	resumed   atomic.Bool // the system group has had that recovery
	onGivenUp bool        // that recovery uses given-up drives; set by findMarker

	checked []storage.DriveID // by findMarker; any other drive might ban their replicas
}

// findMarker looks for againName. last may be nil. Errors: InvalidArgument (with the solution), DriveFailed.
func (s *secondRecovery) findMarker(cfg *Config, state *StartupState, last *recoveryRecord) error {
	_, err := cfg.FS.Stat(filepath.Join(cfg.DataDir, againName))
	if s.again.Store(err == nil); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return errs.Wrap(errs.DriveFailed, "start", againName, err)
	}
	paths := map[bool][]string{} // by whether the drive was given up
	for _, f := range state.Slots {
		if givenUp, err := last.hasGivenUp(cfg, cfg.FS, f.Path, f.Identity); err == nil && f.Err == nil && f.State == drive.Formatted {
			paths[givenUp] = append(paths[givenUp], f.Path)
			s.checked = append(s.checked, f.Identity.DriveID)
		}
	}
	if s.onGivenUp = paths[true] != nil; len(paths) > 1 { // the others would ban their replicas
		return errs.Newf(errs.InvalidArgument, "start", "", "a second recovery can use either the given-up drives (%s) or the others (%s). Disconnect those that it must not use until it has finished",
			strings.Join(paths[true], ", "), strings.Join(paths[false], ", "))
	}
	return nil
}

// holdsForRecovery reports whether the replicas must stay as they are until a second recovery.
func (s *secondRecovery) holdsForRecovery() bool { return s.again.Load() && !s.resumed.Load() }

// AwaitsSecondRecovery reports whether the operator has chosen the metadata of this node over a recovery without it.
func (s *secondRecovery) AwaitsSecondRecovery() bool { return s.again.Load() }

// recordForDrives returns the record that drives must follow when they open, or nil. Before a second recovery, a
// given-up drive opens as it is, and stays given up unless that recovery takes place.
func (s *secondRecovery) recordForDrives(last *recoveryRecord) *recoveryRecord {
	if s.holdsForRecovery() && s.onGivenUp {
		return nil
	}
	return last
}
