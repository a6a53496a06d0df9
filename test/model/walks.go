package model

import (
	"fmt"
	"slices"

	"cairn/server/status"
)

// checkWalks requires that scrub and census end their passes, whatever restarts, splits and new drives they have met.
func (s *site) checkWalks() {
	st, err := s.status()
	waits := err != nil || st.Redundancy.DirtySlots > 0 || slices.ContainsFunc(st.Drives, func(d status.Drive) bool { return d.State == "down" })
	if s.world.excused(StuckWalk, "a drive is down or incomplete", waits) {
		return
	}
	s.require(StuckWalk, func() error {
		st, err := s.status()
		for _, w := range st.Redundancy.Walks {
			if w.Name == "scrub" || w.Name == "census" {
				return fmt.Errorf("the %s", w.Progress())
			}
		}
		return err
	})
}
