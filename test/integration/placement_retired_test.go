//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// busyDisk counts the open handles of one directory, each of which would make umount fail.
type busyDisk struct {
	*memfs.Mem
	dir  string
	open atomic.Int64
}

type busyHandle struct{ disk *busyDisk }

func (h busyHandle) Close() error {
	h.disk.open.Add(-1)
	return nil
}

func (d *busyDisk) Pin(dir string) (string, any, error) {
	alias, handle, err := d.Mem.Pin(dir)
	if err == nil && dir == d.dir {
		d.open.Add(1)
		handle = busyHandle{d}
	}
	return alias, handle, err
}

// requireFinished requires that each command of a removal that has ended succeeds, except its cancellation.
func requireFinished(t *testing.T, c *core.Core, who status.RemovalTarget) {
	t.Helper()
	planned, planErr := c.PlanLeave(t.Context(), who)
	repeated, err := c.Leave(t.Context(), who, true, false)
	if err := errors.Join(planErr, err, c.GiveUp(t.Context(), who)); err != nil || !planned.Done || !repeated.Done {
		t.Errorf("want the removal of %+v to be done, got %+v, %+v, %v", who, planned, repeated, err)
	}
	if _, err := c.Leave(t.Context(), who, false, false); !errs.Is(err, errs.Conflict) {
		t.Errorf("want a refusal to cancel the finished removal of %+v, got %v", who, err)
	}
}

func TestRetiredDriveIsReleasedAndItsZoneIsUp(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		disk := &busyDisk{Mem: memfs.New(), dir: "/data/zone-a/drive-4"}
		c := harness.MustOpen(t, harness.Options{FS: disk, Dir: "/data", Zones: 1, DrivesPerZone: 4, Workers: true})
		defer func() { testkit.Must(t, c.Close()) }()
		if disk.open.Load() == 0 {
			t.Fatal("want an open drive to hold its directory")
		}
		who := status.RemovalTarget{Drive: disk.dir}
		_, err := c.Leave(t.Context(), who, true, false)
		testkit.Must(t, err)
		wait.NoError(t, 30*time.Minute, func() error {
			time.Sleep(5 * time.Second)
			if all := c.Status(t.Context()).Drives; !slices.ContainsFunc(all, func(d status.Drive) bool { return d.Retired }) {
				return fmt.Errorf("want a retired drive, got %+v", all)
			}
			return nil
		})
		time.Sleep(time.Second)
		if open, zones := disk.open.Load(), c.Status(t.Context()).Zones; open != 0 || zones[0].State != "up" || zones[0].Drives != 3 {
			t.Errorf("want no handle of the directory, and a zone with three drives that is up, got %d and %+v", open, zones)
		}
		requireFinished(t, c, who)
	})
}

func TestFinishedRemovalOfANodeCanBeRepeated(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 4, NodesPerZone: 1, Workers: true})
		defer end(t, c)
		awaitSpread(t, c.Nodes...)
		at := coreAt(c.Nodes[0])
		_, err := at.Leave(t.Context(), status.RemovalTarget{Node: "d1"}, true, false)
		testkit.Must(t, err)
		if !wait.Met(30*time.Minute, func() bool { return at.Controller.Topology().Nodes["d1"].State == topology.NodeRemoved }) {
			t.Fatal("want d1 to be removed")
		}
		requireFinished(t, at, status.RemovalTarget{Node: "d1"})
		requireFinished(t, at, status.RemovalTarget{Zone: "d"})
		if _, err := at.Leave(t.Context(), status.RemovalTarget{Node: "d2"}, true, false); !errs.Is(err, errs.NotFound) {
			t.Errorf("want an unknown node to be rejected, got %v", err)
		}
	})
}
