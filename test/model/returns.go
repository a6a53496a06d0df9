package model

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// longAbsence is longer than every timeout after which a cluster gives up a node or drive.
const longAbsence = 15 * time.Minute

// startFormerPrimary recovers two machines without their primary, which then starts alone. It must not serve, even if it
// knew the other machine as down, or gets its disks only after its start.
func startFormerPrimary(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	knewAsDown, drivesLate := c.Variant%3 == 1, c.Variant%3 == 2
	if knewAsDown {
		other.stop()
		time.Sleep(takeoverTime)
	}
	primary.kill((*memfs.Mem).KillClone)
	other.start()
	time.Sleep(takeoverTime)
	primary.lost, s.snapshot = true, savepoint{}
	err = s.recoverMetadata(false)
	if primary.lost = false; err != nil {
		return err
	}
	eventually(startTimeout, other.ready)
	other.stop()
	if drivesLate {
		for _, d := range primary.drives {
			d.unplug(0)
		}
		primary.start()
		time.Sleep(takeoverTime)
		for _, d := range primary.drives {
			d.plug()
		}
	}
	c.checkWaitsFor(other, primary, bucket)
	other.start()
	c.checkFollows(primary, other, bucket, knewAsDown)
	return s.confirmAccess()
}

// loseSecondary starts the primary of two machines alone. One command must let it serve all writes, even after another
// start. When the other machine has returned, it must wait for that again.
func loseSecondary(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	const key = "before-the-outage"
	if _, err := s.send(request{method: http.MethodPut, via: primary, bucket: bucket, key: key, body: content(100)}); err != nil {
		return err
	}
	s.disturb()
	s.killAll()
	c.checkWaitsFor(other, primary, bucket)
	if _, err := primary.run("recover", "--lost", primary.name); err == nil || primary.ready() {
		c.violate(Forked, "%s continues alone although the operator has not named %s", primary.name, other.name)
	}
	if _, err := primary.run("recover", "--lost", other.name); err != nil || !primary.ready() {
		c.violate(NoService, "%s does not serve after the command that it has named, which returns %v", primary.name, err)
	}
	primary.kill((*memfs.Mem).KillClone)
	primary.start()
	if !eventually(startTimeout, primary.ready) {
		c.violate(NoService, "%s waits again for %s, which the operator has named as lost", primary.name, other.name)
	}
	if err := primary.readAndDelete(bucket, key, 100); err != nil {
		c.violate(Lost, "%s continues alone, but %v", primary.name, err)
	}
	other.start()
	c.checkFollows(other, primary, bucket, false)
	if !eventually(repairTimeout, func() bool { st, err := s.status(); return err == nil && primary.leadsAll(st) }) {
		c.violate(Forked, "%s has returned, but gets no copies of the metadata", other.name)
	}
	var st *status.Status
	isNeeded := func(n status.Node) bool { return n.Name == primary.name && n.StopEffect != "" }
	if !eventually(repairTimeout, func() bool { st, err = s.status(); return err == nil && slices.ContainsFunc(st.Nodes, isNeeded) }) {
		c.refute(TooCautious, "status never says that waiting will not let %s stop (%v)", primary.name, err)
	}
	s.killAll()
	c.checkWaitsFor(other, primary, bucket)
	s.startAndWait()
	return nil
}

// checkWaitsFor starts a primary while the other machine is off. It must give clients 503, and name the way out.
func (c *call) checkWaitsFor(other, primary *machine, bucket string) {
	primary.start()
	time.Sleep(longAbsence)
	c.count(Forked)
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		_, err := c.site.send(request{method: method, via: primary, bucket: bucket, key: "forked"})
		if statusOf(err) != http.StatusServiceUnavailable || primary.ready() {
			c.violate(Forked, "%s has not heard from %s since its start, but a %s returns %v", primary.name, other.name, method, err)
		}
	}
	if text, _ := primary.run("status"); !strings.Contains(text, "cairn recover --lost "+other.name) { // it fails without a store
		c.refute(RefusedStep, "%s waits for %s, but its status names no command: %s", primary.name, other.name, text)
	}
}

// continueAlone runs the command for a primary that waits for the other machine. It reports whether one did wait.
func (s *site) continueAlone() (waited bool, err error) {
	for _, m := range s.running() {
		var plan status.RecoverPlan
		if m.runJSON(&plan, "recover") == nil && plan.Waits {
			_, err = m.run("recover", "--lost", strings.Join(plan.Lost, ","))
			return true, err
		}
	}
	return false, nil
}

// returnWithoutVoters starts one of three nodes with disks that are empty or not mounted. As soon as it is ready, the next
// node may stop. If nothing can replace its voters, it must still become ready in the end.
func returnWithoutVoters(c *call) error {
	s := c.site
	next, m, bucket, err := c.prepareThreeZones()
	if err != nil {
		return err
	}
	empty, mountedLate := c.Variant%3 == 0, c.Variant%3 == 1
	if empty && !s.allowDamage(m.drives...) {
		return errSkip
	}
	m.stop()
	s.affect(m.drives...)
	for _, d := range m.drives {
		if d.unplug(0); empty {
			d.destroy()
		}
	}
	c.count(FalseReady)
	if !empty {
		if m.start(); eventually(longAbsence/3, m.ready) {
			c.refute(FalseReady, "%s is ready although the disks with its voters are not mounted", m.name)
		}
	}
	if !empty && !mountedLate && !eventually(longAbsence, m.ready) {
		c.refute(FalseReady, "%s is never ready, although nothing can replace its voters", m.name)
	}
	s.endFaults()
	if !empty && !mountedLate {
		return nil
	}
	if !eventually(longAbsence, m.ready) {
		c.refute(FalseReady, "%s has working disks, but is never ready", m.name)
	}
	next.kill((*memfs.Mem).KillClone)
	time.Sleep(takeoverTime)
	if err := m.probe(bucket, m.name, 100); err != nil {
		c.refute(FalseReady, "%s was ready, but without %s, %v", m.name, next.name, err)
	}
	s.startAndWait()
	return nil
}
