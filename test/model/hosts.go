package model

import (
	"fmt"
	"net/http"
	"syscall"
	"time"

	"cairn/storage"
	"cairn/test/testkit/memfs"
)

// restartWithReadOnlyDrive requires that a site starts without a drive that it has promised to survive.
func restartWithReadOnlyDrive(c *call) error {
	s := c.site
	d, ok := c.pickDrive()
	st, err := s.status()
	if !ok || err != nil || !s.calm() || len(s.drives()) < 3 || !s.claimedTolerance(st, "STANDARD").covers([]*disk{d}) {
		return errSkip
	}
	s.affect(d)
	d.machine.stop()
	d.inject(memfs.Fault{Ops: memfs.OpMutate | memfs.OpLock, Err: syscall.EROFS})
	defer d.cure()
	if d.machine.start(); !eventually(startTimeout, d.machine.ready) {
		c.refute(FalseTolerance, "only %v is read-only, but its machine does not start. %s", d, s.lastExit)
	}
	return s.audit()
}

// exceedHiddenQuota fills a drive to a limit that statfs does not show. One machine with three drives or more
// must still accept uploads. Other sites may say that they are full, but must still start, read and delete, even with markers.
func exceedHiddenQuota(c *call) error {
	s := c.site
	d, ok := c.pickDrive()
	if !ok || !s.calm() {
		return errSkip
	}
	bucket, err := s.createScratchBucket()
	if err != nil {
		return err
	}
	versioned, err := s.createScratchBucket()
	if err == nil {
		err = s.setVersioning(versioned, "Enabled")
	}
	if err != nil {
		return err
	}
	st, err := s.status()
	hasSpare := err == nil && !s.layout.cluster && !s.rezoned && len(s.drives()) > max(2, 1+s.claimedTolerance(st, "STANDARD").drives)
	s.affect(d)
	d.machine.stop()
	d.machine.ballastBytes = reserveBytes / 2
	s.startAndWait()
	d.mem.SetQuota(d.mem.Used() + 1<<20)
	defer func() { d.mem.SetQuota(0) }()
	const uploads = 12
	for i := range uploads {
		_, err := s.send(request{method: http.MethodPut, bucket: bucket, key: fmt.Sprint(i), body: content(300_000)})
		if err != nil && hasSpare {
			c.refute(NoService, "only %v is over its quota, but an upload fails with %v", d, err)
		}
	}
	d.machine.kill((*memfs.Mem).KillClone)
	s.startAndWait()
	s.checkSpace()
	for i := range uploads {
		for _, name := range []string{versioned, bucket} {
			if _, err := s.send(request{method: http.MethodDelete, bucket: name, key: fmt.Sprint(i)}); err != nil {
				c.refute(NoService, "%v is only over its quota, but a delete in %s fails with %v", d, name, err)
			}
		}
	}
	return s.audit()
}

// reclaimInterruptedUpload requires that the shards of an upload are gone a day after a crash has interrupted it.
func reclaimInterruptedUpload(c *call) error {
	if err := killInUpload(c); err != nil {
		return err
	}
	c.stayOff(storage.OrphanAge + time.Minute)
	c.site.require(SpaceKept, func() error {
		n, err := c.site.countUnusedShards()
		if n.orphans > 0 {
			return fmt.Errorf("it keeps %d shards of an upload that was interrupted a day ago", n.orphans)
		}
		return err
	})
	return nil
}
