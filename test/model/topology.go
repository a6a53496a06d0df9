package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// mayReshape reports whether a careful operator would add or remove hardware now.
func (s *site) mayReshape() bool { return s.faultless() && !s.damage.permanent }

// drivesMax and machinesMax keep runs cheap.
const drivesMax, machinesMax = 9, 4

func addDrives(c *call) error {
	if !c.site.mayReshape() || len(c.site.drives()) >= drivesMax {
		return errSkip
	}
	return c.onMachine(func(m *machine) {
		m.stop()
		for range oneOf(c, 1, 1, 2, 3) {
			m.addDrive()
		}
		c.site.reshape()
		c.site.startAndWait()
	})
}

func retireDrive(c *call) error {
	staying := filter(c.site.drives(), func(d *disk) bool { return !d.retiring })
	d, ok := pick(c, staying[:min(2, len(staying))]) // old drives go first
	if !ok || len(filter(d.machine.drives, func(d *disk) bool { return !d.retiring })) < 2 {
		return errSkip
	}
	outage := d.present() && c.site.servesWithoutOneDrive()
	if !outage && !c.site.mayReshape() {
		return errSkip
	}
	c.site.reshape()
	err := c.do("drive retire", d.argument())
	if d.retiring = err == nil; d.retiring && outage {
		time.Sleep(30 * time.Second) // until the voters have moved
		c.count(RemovalOutage)
		if !eventually(30*time.Second, func() bool { return c.site.serves() && c.site.audit() == nil }) {
			c.refute(RemovalOutage, "%s served without one drive, but not after it has accepted the removal of %s", c.site.name, d.argument())
		}
	}
	return err
}

// giveUpDrive destroys a drive whose loss the store has promised to survive, and removes it with --lost. That must cost
// no data, and must be refused until the drive is both down and retiring.
func giveUpDrive(c *call) error {
	s := c.site
	d, ok := c.pickDrive()
	if !ok || len(d.machine.drives) < 2 || !s.calm() || !s.allowDamage(d) {
		return errSkip
	}
	giveUp := func() error { return c.do("drive retire", d.argument(), "--lost") }
	if giveUp() == nil {
		c.refute(WrongGiveUp, "--lost has given up %s, which works", d.argument())
	}
	d.destroy()
	time.Sleep(takeoverTime)
	if giveUp() == nil {
		c.refute(WrongGiveUp, "--lost has given up %s, which is not being removed", d.argument())
	}
	s.reshape()
	err := c.do("drive retire", d.argument())
	if d.retiring = err == nil; !d.retiring {
		return err
	}
	c.count(WrongGiveUp)
	var plan status.RemovalPlan
	if !eventually(repairTimeout, func() bool {
		plan, err = s.runRemoval("drive retire", d.argument(), "--lost", "--plan")
		return err == nil && (plan.Done || (plan.Lost && len(plan.Refused) == 0))
	}) {
		c.refute(WrongGiveUp, "want a plan to give up the dead drive %s, got %+v and %v", d.argument(), plan, err)
	}
	if !eventually(repairTimeout, func() bool { err = giveUp(); return err == nil }) {
		c.refute(WrongGiveUp, "want --lost to give up the dead drive %s, got %v", d.argument(), err)
	}
	return err
}

// servesWithoutOneDrive reports whether an unplugged drive is the only trouble of a site, and the site serves.
func (s *site) servesWithoutOneDrive() bool {
	troubled := filter(s.drives(), func(d *disk) bool { return !d.present() || len(d.faults) > 0 })
	return len(troubled) == 1 && troubled[0].unplugged && !s.cutOff && !s.interrupted() && len(s.clones) == 0 &&
		len(s.running()) == len(s.machines) && !s.damage.permanent && !s.damage.reshaped && !s.mayStayDegraded() &&
		s.serves() && s.audit() == nil
}

func addNode(c *call) error {
	s := c.site
	if !s.layout.cluster || !s.mayReshape() || len(s.machines) >= machinesMax {
		return errSkip
	}
	s.reshape()
	return s.join(s.newMachine(oneOf(c, "a", "b", "c"), s.layout.drives))
}

func removeNode(c *call) error {
	s := c.site
	staying := filter(s.machines[1:], func(m *machine) bool { return !m.leaving })
	if len(staying) < 2 || !s.mayReshape() {
		return errSkip
	}
	m := oneOf(c, staying...)
	s.reshape()
	err := c.do("cluster leave", m.name)
	m.leaving = err == nil
	return err
}

// repeatRemoval requires that a removal which has ended is not rejected for its name. Faults may still fail the command.
func (s *site) repeatRemoval(command, name string) {
	if s.restored { // the metadata may not know the name
		return
	}
	s.world.count(RepeatRejected)
	_, err := s.run(command, name)
	for _, unknown := range []string{"is not in this cluster", "has no drive at", "no drive of this store is at"} {
		if err != nil && strings.Contains(err.Error(), unknown) {
			s.world.refute(RepeatRejected, "want a repetition of 'cairn %s %s' to succeed, got %v", command, name, err)
		}
	}
}

// confirmLayout accepts a change of the layout that waits for the operator.
func (s *site) confirmLayout(st *status.Status) {
	if st.Level == nil || st.Level.Held == "" {
		return
	}
	for _, d := range st.Drives {
		hasReplica := func(g status.Group) bool {
			return slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Drive == d.ID })
		}
		if strings.Contains(st.Level.Held, "such as "+d.Node+":"+d.Path+")") && s.damage.changes == 1 && slices.ContainsFunc(st.Groups, hasReplica) {
			s.world.refute(HeldDriveUsed, "%s has metadata on %s, although its status says: %s", s.name, d.Path, st.Level.Held)
		}
	}
	s.reshape()
	_, _ = s.run("protect", cmp.Or(st.Level.Store, "auto"), "--yes") // errors show in the next status
}

// awaitMoves waits until the data fits the hardware, and takes out what has left.
func awaitMoves(c *call) error {
	if !c.site.damage.reshaped || !c.site.faultless() {
		return errSkip
	}
	c.site.awaitRepair()
	return nil
}

// finalize ends the upgrade of all stores that have an older format.
func finalize(c *call) (err error) {
	old := filter(c.stores(), func(s *site) bool { return s.format < newestFormat })
	if len(old) == 0 || c.ref.writes < 4 { // the older format must have written something
		return errSkip
	}
	for _, s := range old {
		err = errors.Join(err, s.finalize())
		s.checkConversion()
	}
	return err
}

func (s *site) finalize() error {
	_, err := s.run("cluster finalize")
	if err == nil {
		s.format = newestFormat
	}
	return err
}

// checkConversion checks that an upgraded store encrypts all metadata that it can without a restart.
func (s *site) checkConversion() {
	if s.format < newestFormat || !s.calm() || s.hasFullDrive() {
		return
	}
	s.require(NoProgress, func() error {
		st, err := s.status()
		if err == nil && slices.ContainsFunc(st.ClearMetadata, func(left string) bool { return !strings.Contains(left, "one restart") }) {
			return fmt.Errorf("%s does not encrypt its metadata after the upgrade: %q", s.name, st.ClearMetadata)
		}
		return err
	})
}

// restartNodes restarts one node after the other, as an upgrade does. docs/start/upgrade.md promises that clients behind a
// load balancer notice nothing. Two machines cannot keep that promise, and docs/reference/guarantees.md says so.
func restartNodes(c *call) error {
	s := c.site
	if len(s.machines) < 3 || !s.faultless() || s.damage.reshaped || s.damage.dataLost || s.hasFullDrive() || c.ref.clocksWrong {
		return errSkip
	}
	for _, m := range slices.Clone(s.machines) {
		st := s.awaitRepair()
		if !healthy(st) || s.audit() != nil || !s.faultless() {
			return errors.New("the store is not ready for an upgrade")
		}
		m.stop()
		var err error
		if !eventually(30*time.Second, func() bool { err = s.audit(); return err == nil }) && len(s.running()) == len(s.machines)-1 {
			c.refute(UpgradeOutage, "while only %s is stopped, %v", m.name, err)
		}
		s.startAndWait()
	}
	return nil
}
