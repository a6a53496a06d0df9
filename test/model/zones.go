package model

import (
	"cmp"

	"cairn/server/status"
)

// setZone moves a machine to another zone, or a drive of a single machine, whose configuration keeps the old zone.
func setZone(c *call) error {
	s := c.site
	d, ok := pick(c, s.drives())
	if !ok || !s.mayReshape() {
		return errSkip
	}
	command, who := "drive set-zone", d.mountPoint
	if s.layout.cluster {
		command, who = "cluster set-zone", d.machine.name
	}
	s.reshape()
	s.rezoned = true
	err := c.do(command, who, oneOf(c, "a", "b", "c"), "--yes")
	_, _ = s.status() // follows the zones; after a failure, the next one does
	return err
}

// followZones takes the zones from a status once they may have changed. A request may have taken effect without a
// response, and a restored backup brings back older zones.
func (s *site) followZones(st *status.Status) {
	if !s.rezoned {
		return
	}
	for _, row := range st.Drives {
		for _, d := range filter(s.drives(), func(d *disk) bool { return d.mountPoint == row.Path && row.State != "removed" }) {
			if d.zone = row.Zone; s.layout.cluster {
				d.machine.zone = row.Zone
			}
		}
	}
}

func (d *disk) inZone() string { return cmp.Or(d.zone, d.machine.zone) }
