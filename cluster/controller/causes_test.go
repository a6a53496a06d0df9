package controller

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// outage is a way in which a drive goes out of use.
type outage struct {
	cause string      // row of causes
	fault memfs.Fault // as long as the cause lasts
	err   error       // that the drive fails with
}

var outages = []outage{
	{cause: "other copy", err: errs.New(errs.Foreign, "test", "", "an old image was put back")},
	{cause: "files gone", fault: memfs.Fault{Err: fs.ErrNotExist}, err: fs.ErrNotExist},
	{cause: "no space", fault: memfs.Fault{Ops: memfs.OpWrite | memfs.OpCreate, Err: syscall.ENOSPC}, err: syscall.ENOSPC},
	{cause: "no space", fault: memfs.Fault{Ops: memfs.OpSync, Err: syscall.EDQUOT}, err: syscall.EDQUOT},
	{cause: "no descriptors or memory", fault: memfs.Fault{Ops: memfs.OpCreate | memfs.OpOpen, Err: syscall.EMFILE}, err: syscall.EMFILE},
	{cause: "no answer", fault: memfs.Fault{Ops: memfs.OpCreate, Err: syscall.ETIMEDOUT},
		err: errs.New(errs.Timeout, "test", "", "it did not answer")},
	{cause: "read-only", fault: memfs.Fault{Ops: memfs.OpMutate | memfs.OpLock, Err: syscall.EROFS}, err: syscall.EROFS},
	{cause: "read-only", fault: memfs.Fault{Ops: memfs.OpLock, Path: "drive.lock", Err: fs.ErrPermission}, err: fs.ErrPermission},
	{cause: "read-only", fault: memfs.Fault{Ops: memfs.OpLock, Path: "raftlog", Err: fs.ErrPermission}, err: fs.ErrPermission},
	{cause: "read-only", fault: memfs.Fault{Ops: memfs.OpCreate | memfs.OpLock, Err: fs.ErrPermission}, err: fs.ErrPermission},
	{cause: "corrupt metadata or index", err: errs.New(errs.Corrupt, "test", "", "a block of the index is damaged")},
	{cause: "refused by the store", err: errs.New(errs.Conflict, "test", "", "another drive is recorded there")},
	{cause: "I/O error", fault: memfs.Fault{Ops: memfs.OpSync, Err: syscall.EIO}, err: syscall.EIO},
	{cause: "I/O error", fault: memfs.Fault{Ops: memfs.OpRead, Err: syscall.EIO}, err: syscall.EIO},
	{cause: "I/O error", fault: memfs.Fault{Err: syscall.EIO}, err: syscall.EIO}, // XFS after its shutdown
}

// TestDrivesReturnWhenTheCauseEnds takes one drive of three out of use for every cause there is. The store must go on
// without it, must not use it while the cause lasts, and must use it again afterwards, without a restart.
func TestDrivesReturnWhenTheCauseEnds(t *testing.T) {
	t.Parallel()
	for _, c := range failureCauses {
		if !slices.ContainsFunc(outages, func(o outage) bool { return o.cause == c.name }) {
			t.Errorf("no test for %q", c.name)
		}
	}
	for _, o := range outages {
		t.Run(fmt.Sprintf("%s: %v", o.cause, o.err), func(t *testing.T) {
			t.Parallel()
			o.run(t, false)
		})
		if o.fault.Err != nil {
			t.Run(fmt.Sprintf("%s at a start: %v", o.cause, o.err), func(t *testing.T) {
				t.Parallel()
				o.run(t, true)
			})
		}
	}
}

func (o outage) run(t *testing.T, atStart bool) {
	err := o.err
	if !refused(err) { // that is an answer of the system group, not of the drive
		err = errs.Wrap(errs.DriveFailed, "drive", "/d", err)
	}
	if c := causeOf(err); c.name != o.cause {
		t.Fatalf("it counts as %q", c.name)
	}
	n := newNode(t, 1, 1, 1).mustStart()
	before := n.drive(2)
	if err := n.append(2); err != nil {
		t.Fatal(err)
	}
	open := n.ctl.Store(before.ID).(*drive.Drive) // after the fault, the controller may already have closed it
	if atStart {
		n.stop()
	}
	end := func() {}
	if o.fault.Err != nil {
		o.fault.Path = n.path(2) + "/" + o.fault.Path
		end = n.fs.Inject(o.fault)
	}
	if atStart {
		n.mustStart()
	} else {
		n.ctl.failSlot(n.ctl.slots[1], open, err)
	}
	if o.fault.Err != nil {
		n.eventually("out of use", func() string {
			if d := n.drive(2); d.State != topology.DriveDown {
				return fmt.Sprintf("%+v", d)
			}
			return ""
		})
		n.writable()
		time.Sleep(15 * n.ctl.cfg.Tick)
		if s := n.ctl.DriveStatus()[1]; s.Open || s.Trouble == "" {
			t.Errorf("while the cause lasts: %+v", s)
		}
	}
	end()
	n.eventually("in use again", n.settled)
	if n.drive(2).ID != before.ID {
		t.Error("it was replaced by a new drive")
	}
	if image := o.cause == "other copy"; image != (n.drive(2).RolledBackMS != 0) {
		t.Errorf("%+v: want it to be readmitted as an old image: %v", n.drive(2), image)
	}
	n.eventually("taking shards", func() string { // a drive can learn a new epoch before the topology is published
		if err := n.append(2); err != nil {
			return err.Error()
		}
		return ""
	})
}

// TestReopenBackoffGrows checks when a drive is tried again that fails again and again.
func TestReopenBackoffGrows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r reopenBackoff
		pause := func(err error, inUse bool) time.Duration {
			r.recordFailure(err, inUse, time.Second)
			return time.Until(r.at)
		}
		for i, want := range []time.Duration{10, 20, 40, 80, 160, 320, 600, 600} {
			if got := pause(syscall.EIO, false); got != want*time.Second {
				t.Errorf("failure %d: tried again after %v", i+1, got)
			}
		}
		r.opened = time.Now()
		time.Sleep(2 * time.Hour)
		if got := pause(syscall.EIO, true); got != 10*time.Second {
			t.Errorf("after two hours in use, it is tried again after %v", got)
		}
		for range failuresMax {
			r.opened = time.Now()
			time.Sleep(time.Minute)
			pause(syscall.EIO, true)
		}
		if got := time.Until(r.at); got != 6*time.Hour {
			t.Errorf("a drive that fails whenever it is used is tried again after %v", got)
		}
		if r.reset(); r.waiting() {
			t.Error("another disk has to wait")
		}
	})
}

func TestStartServesWithoutADriveThatOpensSlowly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, 1, 1, 1)
		n.cfg.Tick = time.Second
		n.mustStart().stop()
		n.fs.Inject(memfs.Fault{Ops: memfs.OpLock, Path: n.path(2) + "/drive.lock", Times: 1, Delay: 30 * time.Second})
		if n.mustStart(); len(n.ctl.Drives()) != 2 {
			t.Errorf("the store serves with %d drives, want it not to wait for the third", len(n.ctl.Drives()))
		}
		time.Sleep(20 * time.Second)
		n.eventually("in use again", n.settled)
	})
}

func TestWaitingStartNamesTheCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		n.mustStart().stop()
		n.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: n.path(1) + "/", Err: syscall.ENOSPC})
		n.patience = time.Second
		if text := errText(n.start()); !strings.Contains(text, "no space left") || strings.Contains(text, "Bring back") {
			t.Errorf("the start says %q, want the lack of space, and no advice to bring the drive back", text)
		}
	})
}
