package model

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// takeoverTime is three times the 5 s in which the other nodes must continue (docs/start/cluster.md).
const takeoverTime = 15 * time.Second

// disturbNode begins a fault in the network of a cluster that lasts until a later step ends it.
func disturbNode(c *call) error {
	s := c.site
	if len(s.running()) < 2 || s.cutOff || s.damage.permanent {
		return errSkip
	}
	begin, _ := s.prepareFault(nodeFaults()[oneOf(c, "slow-links", "slow-links", "no-output", "no-input", "one-link", "no-calls-in", "no-calls-out", "mtu", "loss")], c.choose(len(s.machines)))
	begin()
	s.cutOff, c.rules = true, c.sim.Rules().Rules
	s.affect(s.drives()...)
	return nil
}

// prepareOutage lets the only site settle, and returns its status and a new bucket.
func (c *call) prepareOutage() (st *status.Status, bucket string, err error) {
	s := c.site
	if len(c.sites) > 1 || s.damage.changes > 0 || s.damage.permanent || s.hasFullDrive() || c.ref.clocksWrong {
		return nil, "", errSkip
	}
	c.setRules(nil)
	s.endFaults()
	s.awaitService()
	if st = s.awaitRepair(); !healthy(st) || lacksVoter(st) {
		return nil, "", errors.New("the store is not healthy")
	}
	bucket, err = s.createScratchBucket()
	return st, bucket, err
}

// failZone checks the claim that a store survives any zone: whatever fault one node has, the others serve.
func failZone(c *call) error {
	s := c.site
	if !s.layout.expected.zone || s.damage.dataLost {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	name := oneOf(c, "power-cut", "isolation", "no-output", "no-input", "one-link", "slow-links", "firewall")
	begin, end := s.prepareFault(nodeFaults()[name], c.choose(len(s.machines)))
	begin()
	time.Sleep(takeoverTime)
	_, failures := s.probeAll(bucket)
	if c.count(ZoneOutage); len(failures) > 1 {
		c.refute(ZoneOutage, "the fault %s of one node stops %d nodes: %v", name, len(failures), failures)
	}
	end()
	return nil
}

// prepareTwoMachines is prepareOutage for a site with a primary and a secondary.
func (c *call) prepareTwoMachines() (primary, other *machine, bucket string, err error) {
	if len(c.site.machines) != 2 {
		return nil, nil, "", errSkip
	}
	if _, bucket, err = c.prepareOutage(); err != nil {
		return nil, nil, "", err
	}
	machines, i := c.site.machines, -1
	if !eventually(repairTimeout, func() bool { // a machine that has just returned may have no copies yet
		st, err := c.site.status()
		i = slices.IndexFunc(machines, func(m *machine) bool { return err == nil && m.leadsAll(st) })
		return i >= 0
	}) {
		return nil, nil, "", errors.New("no machine is the primary")
	}
	return machines[i], machines[1-i], bucket, nil
}

// giveUpPrimary recovers two machines without their primary, which then returns anyway. docs/failures/recovery.md promises
// that cairn replaces its metadata, and docs/reference/guarantees.md that no write is lost.
func giveUpPrimary(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	const lastKey = "before-the-failure"
	endDelay := s.delayNode(other)
	defer endDelay()
	if _, err := s.send(request{method: http.MethodPut, via: primary, bucket: bucket, key: lastKey, body: content(100)}); err != nil {
		return err
	}
	primary.kill((*memfs.Mem).KillClone)
	endDelay()
	time.Sleep(takeoverTime)
	if err := c.recoverWithout(primary, other, bucket, false, false); err != nil {
		return err
	}
	if err := other.readAndDelete(bucket, lastKey, 100); err != nil {
		c.violate(Forked, "%s has acknowledged a write while %s was healthy, but after the recovery %v", primary.name, other.name, err)
	}
	// Only then could the store survive the next failure.
	if !eventually(repairTimeout, func() bool { st, err := s.status(); return err == nil && other.leadsAll(st) }) {
		return fmt.Errorf("%s has not become the primary", other.name)
	}
	return s.confirmAccess()
}

// recoverSnapshot recovers two machines on a snapshot of the secondary that has missed a split. The primary then
// returns anyway, with a range that the recovery does not know, and remembers a later start of the secondary.
func recoverSnapshot(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	for _, key := range []string{"a", "z"} { // a range needs two keys to split
		if _, err := s.send(request{method: http.MethodPut, via: primary, bucket: bucket, key: key, body: content(100)}); err != nil {
			return err
		}
	}
	time.Sleep(takeoverTime)
	if err := s.takeSnapshot(); err != nil {
		return err
	}
	if err := split(c); err != nil {
		return err
	}
	other.stop()
	s.startAndWait()
	time.Sleep(takeoverTime)
	primary.kill((*memfs.Mem).KillClone)
	other.revert(other.disks()...)
	other.start()
	time.Sleep(takeoverTime)
	if err := c.recoverWithout(primary, other, bucket, c.Variant%2 == 1, true); err != nil {
		return err
	}
	if !eventually(repairTimeout, func() bool { st, err := s.status(); return err == nil && other.leadsAll(st) }) {
		c.violate(Forked, "%s has returned after a recovery on a snapshot, but gets no new copies of the metadata", primary.name)
	}
	return errors.Join(other.readAndDelete(bucket, "a", 100), other.readAndDelete(bucket, "z", 100), s.confirmAccess())
}

// recoverWithout recovers two machines without their primary, starts that again, and checks that it follows the other.
// With drivesLate, the primary first returns without its drives. See checkFollows for mayWait.
func (c *call) recoverWithout(primary, other *machine, bucket string, drivesLate, mayWait bool) error {
	s := c.site
	primary.lost, s.snapshot = true, savepoint{}
	err := s.recoverMetadata(draw(c, false, true))
	eventually(startTimeout, other.ready)
	if primary.lost = false; err == nil && !drivesLate && draw(c, false, true) {
		c.returnWithoutProof(primary, other, bucket)
	}
	if drivesLate {
		for _, d := range primary.drives {
			d.unplug(0)
		}
		primary.start()
		time.Sleep(takeoverTime)
		primary.stop()
		for _, d := range primary.drives {
			d.plug()
		}
	}
	s.startAndWait()
	if err != nil {
		return err
	}
	c.checkFollows(primary, other, bucket, mayWait)
	return nil
}

// returnWithoutProof starts a lost primary while the recovered copy is away. Its own copy may then be the last one, so
// it must keep that, but not serve from it, even after a restart alone.
func (c *call) returnWithoutProof(primary, other *machine, bucket string) {
	for _, d := range other.drives {
		d.unplug(0)
	}
	time.Sleep(time.Minute)
	primary.start()
	time.Sleep(takeoverTime)
	other.stop()
	primary.stop()
	primary.start()
	time.Sleep(takeoverTime)
	if _, err := c.site.send(request{method: http.MethodPut, via: primary, bucket: bucket, key: "forked", body: content(100)}); err == nil {
		c.violate(Forked, "%s knows of a recovery without it, but has acknowledged a write", primary.name)
	}
	var st status.Status
	err := primary.runJSON(&st, "status") // it reports an unavailable store as an error
	if !primary.hasRangeReplica(&st, "leader") && !primary.hasRangeReplica(&st, "follower") {
		c.violate(Forked, "%s has given up its metadata although the recovered copy is away (%v)", primary.name, err)
	}
	for _, d := range other.drives {
		d.plug()
	}
}

// leadsAll reports whether a machine leads every metadata group, and another one follows it.
func (m *machine) leadsAll(st *status.Status) bool {
	return !slices.ContainsFunc(st.Groups, func(g status.Group) bool {
		return !slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Node == m.name && r.State == "leader" }) ||
			!slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Node != m.name && r.State == "follower" })
	})
}

func (m *machine) seesWriteOf(other *machine, bucket string) error {
	key := fmt.Sprint(time.Now().UnixMilli())
	if _, err := m.site.send(request{method: http.MethodPut, via: other, bucket: bucket, key: key, body: content(100)}); err != nil {
		return fmt.Errorf("a PUT through %s fails with %w", other.name, err)
	}
	return m.readAndDelete(bucket, key, 100)
}
