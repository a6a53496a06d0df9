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

// exceedHiddenQuota fills a drive to a limit that statfs does not show. The site must say that it is full, and must
// still start, read and delete.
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
	s.affect(d)
	d.machine.stop()
	d.machine.ballastBytes = reserveBytes / 2
	s.startAndWait()
	d.mem.SetQuota(d.mem.Used() + 1<<20)
	defer func() { d.mem.SetQuota(0) }()
	const uploads = 12
	for i := range uploads {
		_, _ = s.send(request{method: http.MethodPut, bucket: bucket, key: fmt.Sprint(i), body: content(300_000)}) // the last ones fail
	}
	d.machine.kill((*memfs.Mem).KillClone)
	s.startAndWait()
	s.checkSpace()
	for i := range uploads {
		if _, err := s.send(request{method: http.MethodDelete, bucket: bucket, key: fmt.Sprint(i)}); err != nil {
			c.refute(NoService, "%v is only over its quota, but a delete fails with %v", d, err)
		}
	}
	return s.audit()
}

// reclaimInterruptedUpload requires that the shards of an upload are gone a day after a crash has interrupted it, or
// outside clusters after a verification with repair.
func reclaimInterruptedUpload(c *call) error {
	if err := killInUpload(c); err != nil {
		return err
	}
	if !c.site.layout.cluster && oneOf(c, false, true) {
		if err := c.do("verify", "--repair"); err != nil {
			return err
		}
	} else {
		c.stayOff(storage.OrphanAge + time.Minute)
	}
	c.site.require(SpaceKept, func() error {
		n, err := c.site.countUnusedShards()
		if n.orphans > 0 {
			return fmt.Errorf("it keeps %d shards of an upload that was interrupted, although they should be freed", n.orphans)
		}
		return err
	})
	return nil
}
