package model

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/test/testkit/memfs"
)

// recoverAgain recovers two machines without their primary, loses the recovered copy, and goes back to the primary as
// docs/recovery.md describes.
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
	c.startForSecondRecovery(primary)
	other.start()
	time.Sleep(takeoverTime)
	if _, err := primary.run("recover", "--lost", other.name); err == nil || !strings.Contains(err.Error(), "stop "+other.name) {
		c.violate(Forked, "a second recovery must ask to stop %s, which runs, but it returns %v", other.name, err)
	}
	other.stop()
	if err := c.recoverWithout(other, primary, bucket, true); err != nil {
		return err
	}
	s.checkRulesHeld(versionedBucket)
	return s.confirmAccess()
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
	if c.count(Forked); !eventually(startTimeout, func() bool { err = other.seesWriteOf(primary, bucket); return err == nil }) {
		c.violate(Forked, "%s has returned after a restore, but %v", other.name, err)
	}
	c.checkWriteAfterRestore(other, bucket)
	return c.site.confirmAccess()
}

// restoreBehindRecovery restores a backup on the primary of two machines, after the other one has recovered without it
// and lost its copy. When that returns, the store must wait for a second recovery, and keep its writes.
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
	if time.Sleep(time.Minute); primary.ready() {
		c.violate(Forked, "%s serves although %s knows of a recovery without it", primary.name, other.name)
	}
	other.stop()
	primary.stop()
	c.startForSecondRecovery(primary)
	if err := c.recoverWithout(other, primary, bucket, true); err != nil {
		return err
	}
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
