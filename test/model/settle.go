package model

import (
	"errors"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// Simulated time that a store gets after its faults have ended.
const (
	repairTimeout   = 15 * time.Minute
	degradedTimeout = 90 * time.Second // for repairs that may never end
	catchUpTime     = 75 * time.Second // a sender notices a restored destination within a minute
)

func settle(c *call) error {
	c.world.settle()
	return nil
}

// settle ends all faults except full drives, does what the manual asks of an operator, and waits until background work
// has ended. Then every site must serve all that it has acknowledged, and its claims must be exact.
func (w *world) settle() {
	w.setRules(nil)
	for _, s := range w.sites {
		s.endFaults()
	}
	for _, s := range w.sites {
		s.awaitService()
	}
	statuses := map[*site]*status.Status{}
	for _, s := range w.stores() {
		_ = s.confirmAccess() // the audit tries again
		statuses[s] = s.awaitRepair()
	}
	if len(w.ref.flows) > 0 {
		time.Sleep(catchUpTime)
		w.confirmHolds()
		w.learnSecondaryAccess()
		w.checkOldStoreUnchanged()
	}
	for _, s := range w.stores() {
		var err error
		if !eventually(3*time.Minute, func() bool { err = s.audit(); return err == nil }) {
			if _, ok := errors.AsType[*readError](err); ok {
				w.violate(Unreadable, "%s has settled, but %v", s.name, err)
			}
			w.violate(NoService, "%s has settled, but a listing fails with %v", s.name, err)
		}
		if len(w.ref.flows) > 0 {
			_ = s.checkUpToDate(NeverCaughtUp) // a store in an older format has no replication
		}
		s.checkSettledStatus(statuses[s])
		s.disturbed = s.mayStayDegraded()
	}
	clear(w.ref.unanswered)
}

func (s *site) endFaults() {
	s.stopClones()
	s.cutOff = false
	for _, m := range s.machines {
		m.clock.Set(0)
		if m.running() {
			m.process.changesLeft.Store(-1)
		}
		for _, d := range m.drives {
			d.cure()
			if d.destroyed { // the operator mounts a new disk
				s.world.devices++
				d.destroyed, d.full, d.device, d.image = false, false, s.world.devices, nil
				d.format()
				d.unplugged = true
			}
			if d.unplugged {
				d.plug()
			}
		}
	}
	s.startAll()
}

func (s *site) startAll() {
	for _, m := range s.machines {
		if !m.lost {
			m.start()
		}
	}
}

func (s *site) serves() bool {
	return slices.ContainsFunc(s.machines, (*machine).ready)
}

// awaitService waits until the site serves. If it does not, the operator tries 'cairn recover'.
func (s *site) awaitService() {
	serves := func() bool {
		s.startAll() // as a service manager does
		return s.serves()
	}
	if eventually(startTimeout, serves) {
		return
	}
	_, oldDataDir := s.succeeded["revert-data-dir"]
	if !s.restorePending && !s.damage.permanent && !s.damage.dataLost && !s.hasFullDrive() && !oldDataDir {
		s.world.refute(NeedlessRecovery, "%s has lost nothing, but does not serve. %s", s.name, s.lastExit)
	}
	for _, d := range s.drives() { // a recovery needs space
		d.full = false
		d.mem.SetCapacity(-1)
	}
	err := s.recoverMetadata(false)
	if !eventually(2*startTimeout, serves) {
		s.world.violate(NoService, "%s does not serve, and 'cairn recover' returns %v. %s", s.name, err, s.lastExit)
	}
}

func (s *site) hasFullDrive() bool {
	return slices.ContainsFunc(s.drives(), func(d *disk) bool { return d.full || d.nearlyFull() })
}

func (d *disk) nearlyFull() bool { return d.hasLessFree(reserveBytes + 2<<20) }

func (d *disk) hasLessFree(bytes uint64) bool {
	usage, err := d.mem.GetDiskUsage(d.mountPoint)
	return err == nil && usage.AvailBytes < bytes
}

// awaitRepair follows the advice of status until that says "healthy", and returns the last status.
func (s *site) awaitRepair() *status.Status {
	began, limit := time.Now(), repairTimeout
	if s.mayStayDegraded() {
		limit = degradedTimeout
	}
	var st *status.Status
	done := func() bool {
		var err error
		s.startAll()
		if st, err = s.status(); err != nil {
			return false
		}
		if s.restored && !healthy(st) {
			s.rejoinWaiting()
		}
		s.followAdvice(st, time.Since(began))
		return healthy(st) && !moving(st) && !lacksVoter(st) && s.claimsExpectedTolerance(st) && s.faultless() &&
			!slices.ContainsFunc(s.machines, func(m *machine) bool { return !m.ready() })
	}
	if eventually(limit, done) && s.damage.reshaped {
		time.Sleep(catchUpTime) // rewriting begins a minute after the last change
		s.damage.reshaped = !eventually(limit, done)
	}
	return st
}

// lacksVoter reports whether a status lists a voter that does not work. The data can be healthy meanwhile: a cluster
// waits five minutes before it replaces a replica that has vanished from a working drive.
func lacksVoter(st *status.Status) bool {
	return slices.ContainsFunc(st.Groups, func(g status.Group) bool {
		return slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Voter && r.State != "leader" && r.State != "follower" })
	})
}

// removed reports whether a status says that the machine is no longer a node of its cluster.
func (m *machine) removed(st *status.Status) bool {
	return len(st.Nodes) > 0 && !slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.Name == m.name && n.State != "removed" })
}

// followAdvice replaces lost nodes and drives, and takes out those that have left.
func (s *site) followAdvice(st *status.Status, waited time.Duration) {
	s.checkSteps(st)
	if st.Paused {
		_, _ = s.run("cluster resume") // errors show in the next status, here and below
	}
	s.confirmLayout(st)
	for _, m := range slices.Clone(s.machines) {
		switch {
		case (m.lost || m.leaving) && m.removed(st):
			s.repeatRemoval("cluster leave", m.name)
			m.kill((*memfs.Mem).KillClone)
			s.remove(m)
		case m.lost && !m.leaving:
			m.leaving = true
			_ = s.join(s.newMachine(m.zone, len(m.drives)))
			s.reshape()
			fallthrough
		case m.lost:
			_, _ = s.run("cluster leave", m.name, "--force")
		}
	}
	for _, n := range st.Nodes { // a restore has brought back a node that had left
		if n.State == "down" && !n.Leaving && !slices.ContainsFunc(s.machines, func(m *machine) bool { return m.name == n.Name }) {
			_, _ = s.run("cluster leave", n.Name, "--force")
		}
	}
	for _, reported := range st.Drives {
		i := slices.IndexFunc(s.drives(), func(d *disk) bool { return d.mountPoint == reported.Path })
		if i < 0 {
			continue
		}
		switch d := s.drives()[i]; {
		case reported.Retired:
			s.repeatRemoval("drive retire", d.argument())
			d.machine.stop()
			d.machine.drives = filter(d.machine.drives, func(other *disk) bool { return other != d })
			d.machine.start()
		case reported.Fails() && !d.machine.lost && !d.retiring && !d.full && waited > 20*time.Second:
			if _, err := s.run("drive replace", d.argument()); err != nil && waited > 3*time.Minute {
				_, _ = s.run("drive replace", d.argument(), "--force")
			}
		}
	}
}

// mayStayDegraded reports whether the site has a reason not to become healthy.
func (s *site) mayStayDegraded() bool {
	return s.hasFullDrive() || s.damage.dataLost || !s.damage.exceeded.IsZero() || s.world.ref.clocksWrong
}

// claimsExpectedTolerance reports whether status promises what the manual does for the site's hardware.
func (s *site) claimsExpectedTolerance(st *status.Status) bool {
	claim, want := s.claimedTolerance(st, "STANDARD"), s.layout.expected
	if s.layout.capacity != nil {
		want.drives = 1 // three copies on the three large drives would leave less than the 40% that the level auto demands
	}
	return s.damage.changes > 0 || (claim.drives >= want.drives && (claim.zone || !want.zone))
}

// checkSettledStatus checks that the status of a settled site is neither too bold nor too cautious.
func (s *site) checkSettledStatus(st *status.Status) {
	w := s.world
	excused := s.mayStayDegraded()
	if !healthy(st) && !excused {
		w.refute(TooCautious, "%s has all its data and drives, but its status is not healthy: %v %v %v", s.name, st.Redundancy.Faults, st.Redundancy.NotKnown, st.Warnings)
	}
	if healthy(st) && !excused && !s.claimsExpectedTolerance(st) {
		w.refute(TooCautious, "%s says that it survives %q, want %+v: %+v", s.name, st.Plans[0].Survives, s.layout.expected, st.Plans[0])
	}
	if p := st.Protection; healthy(st) && !excused && p.Tolerance != p.Planned && !moving(st) &&
		!strings.Contains(p.Text, "storage class") && !strings.Contains(p.Text, "previous layout") { // shards of a failed upload stay for a day
		w.refute(TooCautious, "%s is healthy and has settled, but says %q, want %+v", s.name, p.Text, p.Planned)
	}
	if healthy(st) && !excused && !moving(st) {
		s.checkMetadataOnSSDs(st)
	}
	if st.Protection != nil { // otherwise, status has failed
		s.drill(st, uint64(w.ref.writes))
	}
	s.trust(st)
	if s.hasFullDrive() {
		s.checkSpace()
		s.checkVotersOnFullDrives()
	}
}

// checkVotersOnFullDrives checks that no voter stays behind on a drive that still has most of its reserve.
func (s *site) checkVotersOnFullDrives() {
	if s.damage.permanent || s.damage.dataLost || !s.damage.exceeded.IsZero() || s.world.ref.clocksWrong {
		return
	}
	var behind []status.Replica
	if !eventually(degradedTimeout, func() bool {
		behind = nil
		st, err := s.status()
		if err != nil || slices.ContainsFunc(s.drives(), func(d *disk) bool { return d.hasLessFree(reserveBytes * 3 / 4) }) {
			return true
		}
		for _, g := range st.Groups {
			behind = append(behind, filter(g.Replicas, func(r status.Replica) bool { return r.Voter && r.State == "catching up" })...)
		}
		return len(behind) == 0
	}) {
		s.world.refute(TooCautious, "the drives of %s have most of their reserve, but these voters do not catch up: %+v", s.name, behind)
	}
}
