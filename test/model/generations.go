package model

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// recoverAgain recovers two machines without their primary, loses the recovered copy, and goes back to the primary as
// docs/failures/recovery.md describes.
func recoverAgain(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	primary.kill((*memfs.Mem).KillClone)
	time.Sleep(takeoverTime)
	primary.lost = true
	err = s.recoverMetadata(false)
	if primary.lost = false; err != nil {
		return err
	}
	other.stop()
	other.removeMetadata()
	other.start()
	primary.start()
	if time.Sleep(takeoverTime); primary.ready() {
		c.violate(Forked, "%s serves although %s knows of a recovery without it", primary.name, other.name)
	}
	if _, err := primary.run("recover", "--lost", other.name); err == nil || !strings.Contains(err.Error(), "add --from") {
		c.violate(Forked, "a recovery of a superseded generation must ask for --from, but it returns %v", err)
	}
	other.stop()
	if err := c.recoverWithout(other, primary, bucket, true, true); err != nil {
		return err
	}
	s.checkRulesHeld(versionedBucket)
	return s.confirmAccess()
}

// recoverLagging recovers two machines on a secondary that lacks a write. The primary then returns, and must keep that
// write until the operator chooses a side.
func recoverLagging(c *call) error {
	s := c.site
	primary, other, bucket, err := c.prepareTwoMachines()
	if err != nil {
		return err
	}
	const key = "only-on-the-primary"
	other.stop()
	time.Sleep(takeoverTime)
	if _, err := s.send(request{method: http.MethodPut, via: primary, bucket: bucket, key: key, body: content(100)}); err != nil {
		return err
	}
	primary.kill((*memfs.Mem).KillClone)
	other.start()
	time.Sleep(takeoverTime)
	primary.lost, s.snapshot = true, savepoint{}
	err = s.recoverMetadata(false)
	if primary.lost = false; err != nil {
		return err
	}
	primary.start()
	time.Sleep(time.Minute)
	var plan status.RecoverPlan
	if err := primary.runJSON(&plan, "recover"); err != nil || primary.ready() || !plan.Second {
		c.violate(Forked, "%s has a write that the recovery lacks, but does not wait for the operator: %+v (%v)", primary.name, plan, err)
	}
	c.checkChangesPreventRemoval(primary, other)
	winner, loser := other, primary
	if c.Variant%2 == 0 {
		if _, err := primary.run("recover", "--from", plan.From); err != nil {
			c.violate(Forked, "the command in the plan of %s returns %v", primary.name, err)
		}
		if winner, loser = primary, other; !eventually(startTimeout, func() bool {
			err = primary.readAndDelete(bucket, key, 100)
			return err == nil
		}) {
			c.violate(Forked, "the operator has chosen the generation of %s, but %v", primary.name, err)
		}
	}
	c.checkFollows(loser, winner, bucket, true)
	if loser == primary {
		c.checkUnnamedDataKept()
	}
	return s.confirmAccess()
}

// checkChangesPreventRemoval checks that a machine cannot leave while it has the only copy of a write. The operator would
// wipe it afterwards.
func (c *call) checkChangesPreventRemoval(diverged, other *machine) {
	_, err := other.run("cluster leave", diverged.name, "--force")
	if c.count(Forked); err == nil || !strings.Contains(err.Error(), "'cairn rejoin "+diverged.name+"'") {
		c.violate(Forked, "%s has a write that the recovery lacks, but its removal returns %v", diverged.name, err)
	}
}

// checkUnnamedDataKept checks that a store that has given up a write does not release the data without objects by itself.
func (c *call) checkUnnamedDataKept() {
	time.Sleep(3 * time.Minute)
	st, err := c.site.status()
	if err != nil {
		return
	}
	c.count(FalseRelease)
	if !slices.ContainsFunc(st.Warnings, func(w string) bool { return strings.Contains(w, "cairn salvage release") }) {
		c.refute(FalseRelease, "%s has given up a write, but keeps no data for salvage: its warnings are %q", c.site.name, st.Warnings)
	}
}

// checkFollows checks that a machine that has returned sees the writes of another one. It may need 'cairn rejoin' for that
// only if it can have changes of its own.
func (c *call) checkFollows(returned, other *machine, bucket string, mayWait bool) {
	var err error
	follows := func() bool {
		if mayWait {
			c.site.rejoinWaiting()
		}
		err = returned.seesWriteOf(other, bucket)
		return err == nil
	}
	if c.count(Forked); !eventually(startTimeout, follows) {
		c.violate(Forked, "%s has returned after a recovery or restore without it, but %v", returned.name, err)
	}
}

// rejoinWaiting gives up the changes of all nodes and drives that wait for that. The reference has done so at the recovery.
func (s *site) rejoinWaiting() {
	ready := filter(s.machines, (*machine).ready)
	if len(ready) == 0 {
		return
	}
	var plan status.RecoverPlan
	_ = ready[0].runJSON(&plan, "recover") // the caller tries again
	for _, g := range plan.Generations {
		for _, name := range g.Rejoin {
			_, _ = ready[0].run("rejoin", name)
		}
	}
}

// restoreAlone restores a new backup on the primary of two machines, and names the other one as lost. That returns
// anyway, and must rejoin.
func restoreAlone(c *call) error {
	primary, other, bucket, err := c.prepareRestore()
	if err != nil {
		return err
	}
	if err := c.restoreWithout(other, primary, bucket); err != nil {
		return err
	}
	other.start()
	c.checkFollows(other, primary, bucket, true)
	c.checkWriteAfterRestore(other, bucket)
	return c.site.confirmAccess()
}

// restoreBehindRecovery restores a backup on the primary of two machines, after the other one has recovered without it
// and lost its copy. The restore is later, so the store must keep its writes when that returns.
func restoreBehindRecovery(c *call) error {
	primary, other, bucket, err := c.prepareRestore()
	if err != nil {
		return err
	}
	c.startForSecondRecovery(other) // its era is later than that of the restore
	if _, err := other.run("recover", "--lost", primary.name); err != nil {
		return err
	}
	time.Sleep(takeoverTime)
	other.stop()
	other.removeMetadata()
	if err := c.restoreWithout(other, primary, bucket); err != nil {
		return err
	}
	other.start()
	c.checkFollows(other, primary, bucket, true)
	c.checkWriteAfterRestore(other, bucket)
	return c.site.confirmAccess()
}

// prepareRestore is prepareTwoMachines, followed by a backup and the stop of both machines.
func (c *call) prepareRestore() (primary, other *machine, bucket string, err error) {
	s := c.site
	if primary, other, bucket, err = c.prepareTwoMachines(); err == nil {
		err = s.backUp()
	}
	if err != nil {
		return nil, nil, "", err
	}
	c.beforeRollBack()
	other.stop()
	primary.stop()
	c.ref.rollBack(s.name, s.backup.at, false)
	s.damage.dataLost, s.snapshot = true, savepoint{}
	return primary, other, bucket, nil
}

const keyAfterRestore = "after-the-restore"

// restoreWithout restores the last backup on m, starts it, and writes keyAfterRestore.
func (c *call) restoreWithout(lost, m *machine, bucket string) error {
	s := c.site
	if _, err := m.run("restore metadata", "--from", s.backupDir(), "--replace", "--lost", lost.name); err != nil {
		return err
	}
	s.restored = true
	m.start()
	if !eventually(startTimeout, m.ready) {
		c.violate(Forked, "%s was restored without %s, but does not serve alone", m.name, lost.name)
	}
	_, err := s.send(request{method: http.MethodPut, via: m, bucket: bucket, key: keyAfterRestore, body: content(100)})
	return err
}

func (c *call) checkWriteAfterRestore(returned *machine, bucket string) {
	if err := returned.readAndDelete(bucket, keyAfterRestore, 100); err != nil {
		c.violate(Forked, "the restored store has acknowledged a write, but after the return of %s %v", returned.name, err)
	}
}

func (c *call) startForSecondRecovery(m *machine) {
	marker, err := m.system.mem.Create(m.dataDir()+"/recover.again", vfs.WriteCategoryUnspecified)
	must(err)
	must(marker.Close())
	m.start()
	if time.Sleep(takeoverTime); m.ready() {
		c.violate(Forked, "%s serves before its second recovery", m.name)
	}
}

func (m *machine) removeMetadata() {
	for _, d := range m.drives {
		must(errors.Join(d.mem.RemoveTree(d.mountPoint+"/state"), d.mem.RemoveTree(d.mountPoint+"/raftlog")))
	}
}
