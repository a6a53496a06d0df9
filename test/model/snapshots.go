package model

import (
	"slices"
	"time"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
)

// savepoint is when a snapshot or a backup was taken.
type savepoint struct {
	at      time.Time // zero: there is none
	changes int       // damage.changes at that time
	format  int       // of a snapshot: the format of the store
	devices uint64    // disks with higher numbers were added later
	nodes   []string  // of a backup: the machines that it may know
	drives  []uint64  // of a backup: the devices that it certainly knows
}

func (p savepoint) exists() bool { return !p.at.IsZero() }

// takeSnapshot copies all disks while the stores run, as the nightly backup of virtual machines does.
func takeSnapshot(c *call) error {
	if c.site.snapshot.exists() && c.choose(5) > 0 {
		return errSkip
	}
	return c.forStores((*site).takeSnapshot)
}

func (s *site) takeSnapshot() error {
	if !s.faultless() || s.damage.permanent {
		return errSkip
	}
	s.snapshot = savepoint{at: time.Now(), changes: s.damage.changes, format: s.format, devices: s.world.devices}
	s.whileFrozen(func() {
		for _, m := range s.machines {
			for _, d := range m.disks() {
				d.image = d.mem.KillClone()
			}
		}
	})
	return nil
}

// whileFrozen calls fn while no machine of the site can use its disks.
func (s *site) whileFrozen(fn func()) {
	for _, m := range s.running() {
		m.process.gate.Lock()
		defer m.process.gate.Unlock()
	}
	fn()
}

// revert puts the snapshots of some disks of a machine back. The machine is off afterwards.
func (m *machine) revert(disks ...*disk) {
	m.stop()
	for _, d := range disks {
		d.load(d.image.KillClone())
	}
}

// pickSnapshot chooses a machine whose disks all have a snapshot.
func (c *call) pickSnapshot() (*machine, bool) {
	return pick(c, filter(c.site.machines, func(m *machine) bool {
		return c.site.snapshot.exists() && c.site.snapshot.changes == c.site.damage.changes && !m.lost &&
			!slices.ContainsFunc(m.disks(), func(d *disk) bool { return d.image == nil || d.destroyed })
	}))
}

// revertDrive puts an old image on a drive, which counts as the loss of that drive.
func revertDrive(c *call) error {
	m, ok := c.pickSnapshot()
	if !ok {
		return errSkip
	}
	d := oneOf(c, m.drives...)
	if !c.site.allowDamage(d) {
		return errSkip
	}
	m.revert(d)
	c.site.startAndWait()
	return nil
}

// revertDataDir puts an old data directory back. All drives keep their data, so nothing may be lost.
func revertDataDir(c *call) error {
	m, ok := c.pickSnapshot()
	if !ok || c.site.damage.permanent {
		return errSkip
	}
	m.revert(m.system)
	for _, d := range filter(m.drives, func(d *disk) bool { return d.unplugged }) {
		d.plug()
	}
	c.site.startAndWait()
	return nil
}

func revertNode(c *call) error {
	m, ok := c.pickSnapshot()
	if !ok || !c.site.layout.cluster || !c.site.allowDamage(m.drives...) {
		return errSkip
	}
	m.revert(m.disks()...)
	c.site.startAndWait()
	return nil
}

// revertSite puts all disks of a site back. It may lose its later changes, but no other site may.
func revertSite(c *call) error {
	s := c.site
	if _, ok := c.pickSnapshot(); !ok || slices.ContainsFunc(s.drives(), func(d *disk) bool { return d.image == nil || !d.present() || d.machine.lost }) {
		return errSkip
	}
	c.beforeRollBack()
	for _, m := range s.machines {
		m.revert(m.disks()...)
	}
	c.ref.rollBack(s.name, s.snapshot.at, true)
	s.format = s.snapshot.format
	if s.backup.at.After(s.snapshot.at) {
		s.backup = savepoint{}
	}
	s.startAndWait()
	return nil
}

// beforeRollBack learns what the other sites have, because they must keep it.
func (c *call) beforeRollBack() {
	c.learnSecondaryAccess()
	c.auditOtherSites()
	c.site.stopClones()
}

// cloneDrive overwrites a drive with a copy of another one.
func cloneDrive(c *call) error {
	to, ok := c.pickDrive()
	if !ok {
		return errSkip
	}
	from, ok := pick(c, filter(c.site.drives(), func(d *disk) bool { return d != to && d.present() }))
	if !ok || !c.site.allowDamage(to) {
		return errSkip
	}
	to.machine.stop()
	var image *memfs.Mem
	c.site.whileFrozen(func() { image = from.mem.KillClone() })
	must(vfsx.MakeDir(image, to.machine.dir))
	must(image.Rename(from.mountPoint, to.mountPoint))
	must(vfsx.SyncDir(image, to.machine.dir))
	to.load(image)
	c.site.startAndWait()
	return nil
}

// startClones starts copies of machines under other addresses. Clients do not use them.
func (s *site) startClones(machines ...*machine) {
	s.whileFrozen(func() {
		for _, m := range machines {
			s.clones = append(s.clones, m.clone(s.shadow(s.network), m.host+"-clone", (*memfs.Mem).KillClone))
		}
	})
	s.disturb()
	for _, clone := range s.clones {
		clone.start()
	}
}

// shadow returns a site with the settings of s, for copies of its machines.
func (s *site) shadow(network *memnet.Network) *site {
	shadow := s.world.newSite(SiteSetup{s.name, "", s.format, s.encryptedMetadata}, network)
	shadow.layout = s.layout
	return shadow
}

func (s *site) stopClones() {
	for _, clone := range s.clones {
		clone.kill((*memfs.Mem).KillClone)
	}
	s.clones = nil
}

// cloneNode starts a copy of a node. It may take the place of the original, which then counts as lost.
func cloneNode(c *call) error {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.layout.cluster || len(c.site.clones) > 0 || !c.site.allowDamage(m.drives...) {
		return errSkip
	}
	c.site.startClones(m)
	return nil
}

// cloneSite starts a copy of a single-node store, which reaches the other sites as the original does.
func cloneSite(c *call) error {
	if c.site.layout.cluster || len(c.sites) == 1 || !c.site.faultless() {
		return errSkip
	}
	c.site.startClones(c.site.machines...)
	return nil
}

// recoverDriveSnapshot recovers a node on a snapshot of one of its three drives. The others then return anyway, and
// remember a later start of it. docs/failures/recovery.md promises that they rejoin.
func recoverDriveSnapshot(c *call) error {
	s := c.site
	if s.layout.cluster || len(s.drives()) != 3 || !s.calm() {
		return errSkip
	}
	m := s.machines[0]
	time.Sleep(takeoverTime)
	if err := s.takeSnapshot(); err != nil {
		return err
	}
	m.stop()
	s.startAndWait()
	time.Sleep(takeoverTime)
	m.revert(m.drives[0])
	s.snapshot = savepoint{}
	for _, d := range m.drives[1:] {
		d.unplug(0)
	}
	err := s.recoverMetadata(false)
	for _, d := range m.drives[1:] {
		d.plug()
	}
	if s.startAndWait(); err != nil {
		return err
	}
	if c.count(Forked); !eventually(repairTimeout, func() bool {
		s.rejoinWaiting()
		st, err := s.status()
		return err == nil && healthy(st)
	}) {
		c.violate(Forked, "the lost drives of %s have returned after a recovery on a snapshot, but the store does not become healthy", s.name)
	}
	return s.confirmAccess()
}
