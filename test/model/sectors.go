package model

import (
	"path"
	"time"
)

// loseSector makes one sector of a large file unreadable or zeroes it, while its machine runs or is stopped. Clients
// must not notice, and the site must heal with that drive.
func loseSector(c *call) error {
	s := c.site
	x, err := c.newExactClient()
	if err != nil {
		return err
	}
	d, ok := c.pickDrive()
	if !ok || !s.calm() || len(s.drives()) < 2 || !s.allowDamage(d) {
		return errSkip
	}
	stopped := draw(c, true, false)
	if stopped {
		d.machine.stop()
	}
	if err = d.loseSector(c); stopped {
		s.startAndWait()
	}
	if err != nil {
		return err
	}
	if x.auditVersions(); x.err != nil {
		c.refute(FalseTolerance, "only one sector of %v is lost, but a read fails with %v", d, x.err)
	}
	for range 2 { // the first one may end early, at damaged metadata
		_ = c.do("verify", "--repair")
		time.Sleep(10 * time.Minute) // until the drive has replaced the damaged file
	}
	if !eventually(repairTimeout, func() bool { st, err := s.status(); return err == nil && healthy(st) }) {
		c.violate(NoProgress, "%s does not heal after the loss of one sector of %v", s.name, d)
	}
	return nil
}

func (d *disk) loseSector(c *call) error {
	names := filter(d.files(path.Join(d.mountPoint, draw(c, "extents", "index", "state", "raftlog"))), func(name string) bool {
		return path.Ext(name) == ".sst" || path.Ext(name) == ".extent"
	})
	if len(names) == 0 {
		return errSkip
	}
	name := draw(c, names...)
	info, err := d.mem.Stat(name)
	if err != nil || info.Size() == 0 {
		return errSkip // it is just being replaced
	}
	offset := c.random.Int64N(info.Size())
	if draw(c, true, false, false) {
		return d.mem.ZeroSector(name, offset)
	}
	_, err = d.mem.BreakSector(name, offset)
	return err
}
