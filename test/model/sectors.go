package model

import (
	"path"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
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
	if ok && s.calm() && len(s.drives()) == 1 {
		return loseOnlyMetadataSector(c, x, d)
	}
	if !ok || !s.calm() || !s.allowDamage(d) {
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

// loseOnlyMetadataSector damages the metadata of a store's only drive, which has it twice. So this excuses no loss.
func loseOnlyMetadataSector(c *call, x *exactClient, d *disk) error {
	s := c.site
	if draw(c, true, false) {
		d.machine.stop()
	} else {
		d.machine.kill((*memfs.Mem).KillClone)
	}
	name, offset := d.drawMetadataSector(c)
	var err error
	if draw(c, true, false) {
		err = d.mem.ZeroSector(name, offset)
	} else {
		_, err = d.mem.BreakSector(name, offset)
	}
	s.startAndWait()
	if err != nil {
		return err
	}
	if x.auditVersions(); x.err != nil {
		c.refute(FalseTolerance, "only the sector at %d of %s is lost, but a read fails with %v", offset, name, x.err)
	}
	var report status.Report
	if err := s.runJSON(&report, "verify"); err != nil { // which repairs what no read has met
		return err
	}
	if report.Found > 0 {
		c.refute(FalseTolerance, "only the sector at %d of %s was lost, but verify finds %v", offset, name, report.Problems)
	}
	return nil
}

// drawMetadataSector returns a sector of a table, or of the newest log. That is the last one of the original or of its
// copy, whose loss would look like an interrupted write.
func (d *disk) drawMetadataSector(c *call) (name string, offset int64) {
	files := slices.Concat(d.files(path.Join(d.mountPoint, "state")), d.files(path.Join(d.mountPoint, "raftlog")))
	sizes := map[string]int64{}
	for _, name := range files {
		if info, err := d.mem.Stat(name); err == nil {
			sizes[name] = info.Size()
		}
	}
	if draw(c, true, false) {
		name = draw(c, filter(files, func(name string) bool { return path.Ext(name) == ".sst" && sizes[name] > 0 })...)
		return name, c.random.Int64N(sizes[name])
	}
	const copyOffset = 16 << 20 // see vfsx.Duplicate
	name = slices.Max(filter(files, func(name string) bool { return path.Ext(name) == ".log" && strings.Contains(name, "/raftlog/") }))
	return name, max(0, sizes[name]-1-draw[int64](c, 0, copyOffset))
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
