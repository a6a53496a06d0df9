package model

import (
	"errors"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit/memfs"
)

// startMachines starts the machines of all sites that are off, and waits a moment for them.
func startMachines(c *call) error {
	off := filter(c.sites, func(s *site) bool {
		return slices.ContainsFunc(s.machines, func(m *machine) bool { return !m.lost && !m.running() })
	})
	if len(off) == 0 {
		return errSkip
	}
	for _, s := range off {
		s.startAndWait()
	}
	return nil
}

func (s *site) startAndWait() {
	s.startAll()
	eventually(20*time.Second, func() bool {
		return !slices.ContainsFunc(s.running(), func(m *machine) bool { return !m.ready() })
	})
}

// onMachine applies a fault to a machine that runs.
func (c *call) onMachine(fault func(*machine)) error {
	m, ok := pick(c, c.site.running())
	if !ok {
		return errSkip
	}
	fault(m)
	return nil
}

func restart(c *call) error {
	return c.onMachine(func(m *machine) {
		m.stop()
		m.start()
		eventually(20*time.Second, m.ready)
	})
}

func stopMachine(c *call) error { return c.onMachine((*machine).stop) }

func killMachine(c *call) error {
	return c.onMachine(func(m *machine) { m.kill((*memfs.Mem).KillClone) })
}

// cutPower cuts the power of all machines of the site.
func cutPower(c *call) error {
	for _, m := range c.site.machines {
		m.kill(func(mem *memfs.Mem) *memfs.Mem { return mem.CrashClone(uint64(c.Variant)) })
	}
	return nil
}

// planPowerCut cuts the power of a machine after some more changes of its disks, in the middle of its work.
func planPowerCut(c *call) error {
	return c.onMachine(func(m *machine) { m.process.changesLeft.Store(int64(1 + c.choose(60))) })
}

// cutPowerInUpload uploads an object that goes to hard disks in several bursts. One machine loses its power between two
// changes of its disks, such as a write and its sync, or right after the response.
func cutPowerInUpload(c *call) error {
	if !slices.ContainsFunc(c.site.drives(), func(d *disk) bool { return d.label != "" }) {
		if err := relabel(c.site, 0); err != nil {
			return err
		}
	}
	err := errSkip
	_ = c.onMachine(func(m *machine) {
		m.process.changesLeft.Store(int64(1 + c.choose(10*len(m.drives))))
		err = c.putObject(&version{size: c.ref.uniqueSize(9_000_000)}, nil)
		m.kill(func(mem *memfs.Mem) *memfs.Mem { return mem.CrashClone(uint64(c.Variant)) })
		c.site.startAndWait()
	})
	return err
}

func (w *world) setRules(rules []netsim.Rule) {
	w.rules = rules
	must(w.sim.Set(netsim.Rules{Rules: rules}))
}

func isolateNode(c *call) error {
	if !c.site.layout.cluster {
		return errSkip
	}
	return c.onMachine(func(m *machine) {
		silent := c.choose(2) == 0
		c.site.cutOff = true
		c.site.affect(m.drives...)
		c.setRules(append(c.rules, netsim.Rule{From: "node:" + m.host, To: "zone:" + c.site.name, Partition: !silent, BlackHole: silent}))
	})
}

// disturbLink applies a rule to the traffic between the step's site and another one.
func (c *call) disturbLink(rule netsim.Rule) error {
	other, ok := pick(c, filter(c.sites, func(s *site) bool { return s != c.site }))
	if !ok || len(c.rules) > 0 || len(c.ref.flows) == 0 {
		return errSkip
	}
	c.site.disturb()
	rule.From, rule.To = "zone:"+c.site.name, "zone:"+other.name
	c.setRules(append(c.rules, rule))
	return nil
}

func cutLink(c *call) error { return c.disturbLink(netsim.Rule{Partition: true}) }

func slowLink(c *call) error {
	return c.disturbLink(netsim.Rule{Latency: netsim.Duration(50 * time.Millisecond), Bandwidth: 30_000})
}

func healNetwork(c *call) error {
	if len(c.rules) == 0 {
		return errSkip
	}
	c.setRules(nil)
	for _, s := range c.sites {
		s.cutOff = false
	}
	if c.choose(3) > 0 { // look at the result before lifecycle rules may change it
		time.Sleep(15 * time.Second)
		for _, s := range c.stores() {
			_ = s.audit() // other faults may still be there
		}
	}
	return nil
}

// setClock sets the clock of a machine, or corrects it.
func setClock(c *call) error {
	return c.onMachine(func(m *machine) {
		if m.clock.Ahead() != 0 {
			m.clock.Set(0)
			return
		}
		c.ref.clocksWrong = true
		m.clock.Set(oneOf(c, 30*time.Minute, 23*time.Hour, 400*24*time.Hour))
		c.ref.clockFarAhead = c.ref.clockFarAhead || m.clock.Ahead() > 24*time.Hour
	})
}

// pickDrive chooses a drive that is present.
func (c *call) pickDrive() (*disk, bool) {
	all := filter(c.site.drives(), func(d *disk) bool { return d.present() && !d.machine.lost })
	return pick(c, all)
}

func (c *call) onDrive(fault func(*disk)) error {
	d, ok := c.pickDrive()
	if !ok {
		return errSkip
	}
	c.site.affect(d)
	fault(d)
	return nil
}

// unplugDrive disconnects a drive. If that lasts over a start, the drive comes late.
func unplugDrive(c *call) error {
	if slices.ContainsFunc(c.site.drives(), func(d *disk) bool { return d.unplugged }) && c.choose(4) > 0 {
		return errSkip
	}
	return c.onDrive(func(d *disk) {
		d.unplug(uint64(c.Variant))
		time.Sleep(oneOf(c, 0, 5*time.Second, 15*time.Second))
	})
}

func plugDrives(c *call) error {
	unplugged := filter(c.site.drives(), func(d *disk) bool { return d.unplugged && !d.destroyed })
	if len(unplugged) == 0 {
		return errSkip
	}
	for _, d := range unplugged {
		d.plug()
	}
	time.Sleep(oneOf(c, 0, 15*time.Second))
	return nil
}

// injectIOError makes one of the next operations of a kind fail.
func injectIOError(c *call) error {
	return c.onDrive(func(d *disk) {
		ops := oneOf(c, memfs.OpWrite, memfs.OpSync, memfs.OpSyncDir, memfs.OpSyncDir, memfs.OpCreate|memfs.OpRename, memfs.OpRead)
		d.cure()
		d.inject(memfs.Fault{Ops: ops, After: c.choose(12), Times: 1, Err: syscall.EIO})
	})
}

// slowDrive delays only the data. Pebble holds locks during its calls, which would stop the simulated time.
func slowDrive(c *call) error {
	return c.onDrive(func(d *disk) {
		delay := oneOf(c, 20*time.Millisecond, 300*time.Millisecond)
		d.inject(memfs.Fault{Ops: memfs.OpRead, Path: ".extent", Delay: delay})
		d.inject(memfs.Fault{Ops: memfs.OpSync, Path: "/probe", Delay: delay})
	})
}

// fillDrive leaves little or no space above the reserve, as if other files had taken it.
func fillDrive(c *call) error {
	if c.site.hasFullDrive() && c.choose(8) > 0 {
		return errSkip
	}
	return c.onDrive(func(d *disk) {
		d.full = true
		d.mem.SetCapacity(d.mem.Used() + reserveBytes + oneOf[int64](c, -100_000, 100_000, 1<<20))
	})
}

func freeDrives(c *call) error {
	full := filter(c.site.drives(), func(d *disk) bool { return d.full })
	if len(full) == 0 {
		return errSkip
	}
	for _, d := range full {
		d.full = false
		d.mem.SetCapacity(-1)
	}
	return nil
}

// corruptDrive changes one bit in a file of data or metadata.
func corruptDrive(c *call) error {
	d, ok := c.pickDrive()
	if !ok {
		return errSkip
	}
	kind := oneOf(c, "extents", "state", "state", "raftlog", "index")
	name, ok := pick(c, filter(d.files(path.Join(d.mountPoint, kind)), func(name string) bool {
		return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".extent")
	}))
	if !ok || !c.site.allowDamage(d) {
		return errSkip
	}
	c.site.damage.rotten[d] = true
	info, err := d.mem.Stat(name)
	if err != nil || info.Size() == 0 {
		return errors.Join(err, errors.New("the file is gone or empty"))
	}
	return d.mem.XorByte(name, int64(c.Variant)*7919%max(1, info.Size()/2), 1)
}

func destroyDrive(c *call) error {
	d, ok := c.pickDrive()
	if !ok || !c.site.allowDamage(d) {
		return errSkip
	}
	d.destroy()
	return nil
}

func (d *disk) destroy() {
	d.unplug(0)
	d.destroyed = true
	delete(d.machine.site.damage.rotten, d)
}

func loseNode(c *call) error {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.layout.cluster || !c.site.allowDamage(m.drives...) {
		return errSkip
	}
	m.kill((*memfs.Mem).KillClone)
	m.lost = true
	return nil
}

// scrub starts a pass of the scrub, which otherwise comes every two weeks.
func scrub(c *call) error {
	return c.onMachine(func(m *machine) {
		m.stop()
		_ = m.system.mem.Remove(path.Join(m.dataDir(), "scrub.json")) // it exists only after the first pass has begun
		c.site.startAndWait()
	})
}

// destroyDrives destroys as many drives as the store has promised to survive.
func destroyDrives(c *call) error {
	err := errSkip
	for destroyDrive(c) == nil {
		err = nil
	}
	return err
}

// rotDrive damages all data on a drive, as far apart as leaves most headers intact. Clients must not notice, and one
// verification must repair the rest.
func rotDrive(c *call) error {
	const spacing = 3001 // bytes
	s := c.site
	x, err := c.newExactClient()
	if err != nil {
		return err
	}
	d, ok := c.pickDrive()
	if !ok || !s.calm() || !s.allowDamage(d) {
		return errSkip
	}
	for _, name := range d.files(path.Join(d.mountPoint, "extents")) {
		info, err := d.mem.Stat(name)
		for offset := int64(2 * spacing); err == nil && offset < info.Size(); offset += spacing {
			err = d.mem.XorByte(name, offset, 1)
		}
	}
	if x.auditVersions(); x.err != nil {
		c.refute(FalseTolerance, "only %v is corrupt, but a read fails with %v", d, x.err)
	}
	defer time.Sleep(time.Minute) // until the drive rewrites the damaged files
	return c.do("verify", "--repair")
}
