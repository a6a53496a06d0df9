package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

func (m *machine) clusterAddress() string {
	return fmt.Sprint(m.host, ":", cmp.Or(m.clusterPort, 9002))
}

// changeAddresses gives one node or all of them another cluster address. If all have moved, status must name the former
// addresses and the remedy, and one known address must be enough.
func changeAddresses(c *call) error {
	s := c.site
	if !s.layout.cluster {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	known, moved := oneOf(c, s.machines...), s.machines
	if c.Variant%2 == 0 {
		moved = []*machine{known}
	}
	former := known.clusterAddress()
	for _, m := range moved {
		m.stop()
		m.clusterPort = max(m.clusterPort, 9100) + 1
	}
	s.startAndWait()
	if len(moved) > 1 {
		var warnings []string
		for _, m := range s.machines {
			if st := (status.Status{}); m != known && m.runJSON(&st, "status") == nil {
				warnings = st.Warnings
			}
			m.stop()
			m.join = known.clusterAddress()
		}
		if !slices.ContainsFunc(warnings, func(w string) bool { return strings.Contains(w, former) && strings.Contains(w, "--join") }) {
			c.refute(NeedlessRecovery, "all nodes have moved: want status to name %s and --join, got %q", former, warnings)
		}
		s.startAndWait()
	}
	time.Sleep(takeoverTime)
	c.count(NeedlessRecovery)
	if _, failures := s.probeAll(bucket); len(failures) > 0 {
		c.refute(NeedlessRecovery, "%d nodes have new addresses, and requests fail: %v", len(moved), failures)
	}
	for _, m := range s.machines {
		m.join = ""
	}
	return nil
}
