package model

import (
	"fmt"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// labelDrives restarts the machines with other labels. The last drives of each become SSDs, and the rest hard disks.
func labelDrives(c *call) error { return relabel(c.site, oneOf(c, 1, 3, 2, 0)) }

func relabel(s *site, ssds int) error {
	if !s.mayReshape() {
		return errSkip
	}
	s.reshape()
	for _, m := range s.machines {
		m.stop()
		for i, d := range m.drives {
			if d.label = topology.HDDLabel; len(m.drives)-i <= ssds {
				d.label = topology.SSDLabel
			}
		}
	}
	s.startAndWait()
	return nil
}

// assignMedia moves storage classes to other media. The drills check the sentence of status meanwhile.
func assignMedia(c *call) error {
	if !c.site.mayReshape() {
		return errSkip
	}
	media := oneOf(c, "hdd,STANDARD=ssd", "hdd", "ssd", "any", "STANDARD=ssd", "GLACIER=hdd")
	if !slices.ContainsFunc(c.site.drives(), func(d *disk) bool { return d.label != "" }) {
		if err := labelDrives(c); err != nil {
			return err
		}
		c.site.awaitRepair()
	}
	c.site.reshape() // even without a response, the media may have been recorded
	return c.do("media", media)
}

// checkMetadataOnSSDs checks that the metadata of a settled site uses its SSDs.
func (s *site) checkMetadataOnSSDs(st *status.Status) {
	err := slowMetadata(st)
	if err != nil && !eventually(3*time.Minute, func() bool {
		if st, err = s.status(); err == nil {
			err = slowMetadata(st)
		}
		return err == nil
	}) {
		s.world.refute(SlowMetadata, "%s has settled, but %v", s.name, err)
	}
}

// slowMetadata returns an error if a hard disk leads although an SSD votes, or votes although an SSD of the same node
// and zone does not.
func slowMetadata(st *status.Status) error {
	labeled := func(label string) []status.Drive {
		return filter(st.Drives, func(d status.Drive) bool { return d.Label == label && d.State == "active" && !d.Slow })
	}
	for _, g := range st.Groups {
		voters := map[string]string{} // by drive
		for _, r := range filter(g.Replicas, func(r status.Replica) bool { return r.Voter }) {
			voters[r.Drive] = r.State
		}
		for _, hdd := range labeled(topology.HDDLabel) {
			for _, ssd := range labeled(topology.SSDLabel) {
				if voters[hdd.ID] == "leader" && voters[ssd.ID] != "" ||
					voters[hdd.ID] != "" && voters[ssd.ID] == "" && hdd.Node == ssd.Node && hdd.Zone == ssd.Zone {
					return fmt.Errorf("group %d has a %s on the hard disk %s instead of the SSD %s", g.ID, voters[hdd.ID], hdd.Path, ssd.Path)
				}
			}
		}
	}
	return nil
}
