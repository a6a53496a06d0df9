//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const impairedDir = "/impaired"

// impairedDisk is a file system in which impairedDir is a disk of its own.
type impairedDisk struct {
	*memfs.Mem
	t        *testing.T
	capacity atomic.Int64 // as statfs shows it; 0: plenty
}

func (d *impairedDisk) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	if total := d.capacity.Load(); total > 0 && strings.Contains(name, impairedDir[1:]) { // vfsx.Hold changes the path
		return vfs.DiskUsage{TotalBytes: uint64(total), AvailBytes: uint64(max(0, total-d.UsedBelow(impairedDir)))}, nil
	}
	return d.Mem.GetDiskUsage(name)
}

func (d *impairedDisk) setMounts(more string) {
	testkit.Must(d.t, d.MkdirAll("/proc/self", 0o755))
	testkit.Must(d.t, vfsx.ReplaceFile(d, "/proc/self/mountinfo", []byte("1 0 8:0 / / rw - ext4 /dev/none rw\n"+more)))
}

func (d *impairedDisk) mount() { d.setMounts("2 1 8:16 / " + impairedDir + " rw - ext4 /dev/other rw") }

func (d *impairedDisk) unmount() (cure func()) {
	d.setMounts("")
	testkit.Must(d.t, errors.Join(d.Rename(impairedDir, "/away"), d.MkdirAll(impairedDir, 0o755)))
	return func() {
		testkit.Must(d.t, errors.Join(d.Remove(impairedDir), d.Rename("/away", impairedDir))) // it must still be empty
		d.mount()
	}
}

func (d *impairedDisk) remountReadOnly() (cure func()) {
	return d.Inject(memfs.Fault{Ops: memfs.OpMutate | memfs.OpLock, Path: impairedDir, Err: syscall.EROFS})
}

func (d *impairedDisk) hang() (cure func()) { return d.hangIn(^memfs.Op(0)) }

// hangInWrites is a disk that hangs while the kernel still answers reads from its caches.
func (d *impairedDisk) hangInWrites() (cure func()) { return d.hangIn(memfs.OpMutate) }

func (d *impairedDisk) hangIn(ops memfs.Op) (cure func()) {
	cured := make(chan struct{})
	d.SetHook(func(op memfs.Op, path string) error {
		if op&ops != 0 && strings.HasPrefix(path, impairedDir) {
			<-cured
		}
		return nil
	})
	return func() { close(cured) }
}

func (d *impairedDisk) limit(err error) (cure func()) {
	limit := d.UsedBelow(impairedDir) - 64<<10
	d.SetHook(func(op memfs.Op, path string) error {
		if op&(memfs.OpWrite|memfs.OpCreate) != 0 && strings.HasPrefix(path, impairedDir) && d.UsedBelow(impairedDir) >= limit {
			return err
		}
		return nil
	})
	return func() { d.SetHook(nil); d.capacity.Store(0) }
}

func (d *impairedDisk) exceedQuota() (cure func()) { return d.limit(syscall.EDQUOT) }

func (d *impairedDisk) fill() (cure func()) {
	d.capacity.Store(d.UsedBelow(impairedDir))
	return d.limit(syscall.ENOSPC)
}

type impairment struct {
	name  string
	begin func(*impairedDisk) (cure func())
	cause string // in the text of a start that waits; empty: the drive is only full, and stays in use
}

func TestOneImpairedDriveStopsNoStoreThatCanDoWithoutIt(t *testing.T) {
	tier.Integration(t)
	for _, c := range []impairment{
		{"read-only", (*impairedDisk).remountReadOnly, "read-only"},
		{"unmounted", (*impairedDisk).unmount, "Mount them"},
		{"hanging", (*impairedDisk).hang, "respond"},
		{"hanging in writes", (*impairedDisk).hangInWrites, "respond"},
		{"full", (*impairedDisk).fill, ""},
		{"over quota", (*impairedDisk).exceedQuota, ""},
	} {
		all := []string{impairedDir, "/second", "/third", "/fourth", "/fifth"}
		for _, dirs := range [][]string{all[:1], all[:2], all[:3], all} {
			for _, when := range []string{"running", "stopped"} {
				t.Run(fmt.Sprintf("%s/1 of %d/%s", c.name, len(dirs), when), func(t *testing.T) {
					bubble.TestWithFailedDrive(t, func(t *testing.T) { c.run(newStore(t), dirs, when == "stopped") })
				})
			}
		}
	}
}

func (c impairment) run(s *store, dirs []string, stopped bool) {
	disk := &impairedDisk{Mem: s.fs, t: s.T}
	disk.mount()
	var drives []config.DriveSpec
	for _, dir := range dirs {
		testkit.Must(s, disk.MkdirAll(dir, 0o755))
		drives = append(drives, config.DriveSpec{Path: dir})
	}
	// At a start, one of two drives needs the voucher of the other.
	silent := len(dirs) == 2 && stopped && (c.name == "unmounted" || c.name == "hanging")
	serves, cure := (len(dirs) > 1 && !silent) || c.cause == "", func() {}
	waited := ""
	start := func() {
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
		s.Cleanup(cancel)
		var err error
		s.Core, err = harness.Open(ctx, harness.Options{
			FS: disk, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(),
			Config: func(c *config.Config) { c.Drives, c.Reserve = drives, 8<<20 },
			Tune:   func(t *core.Tuning) { t.Controller.PGsMax = 4 },
			Env: func(e *core.Env) {
				e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) }
				e.BallastBytesMax, e.Waiting = 4<<20, func(why string) {
					if !serves && waited == "" {
						waited = why
						cure()
					}
				}
			},
		})
		testkit.Must(s, err)
		s.b.Core = s.Core
	}
	upload := func() error {
		ctx, cancel := context.WithTimeout(s.Context(), 30*time.Second)
		defer cancel()
		return s.b.Put(ctx, "probe", testkit.Content(1, 200_000))
	}
	start()
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
	for _, size := range []int{10, 5000, 300_000, 400_000} {
		s.put(fmt.Sprint(size), size)
	}
	if s.leadFrom(impairedDir); stopped {
		s.close()
	}
	if cure = c.begin(disk); stopped {
		start()
	}
	defer s.close()
	switch {
	case serves:
		for range 3 {
			// A full one of two drives leaves no space for a second copy.
			if err := upload(); err != nil && (c.cause != "" || len(dirs) > 2 || !errs.Is(err, errs.DriveFull)) {
				s.Errorf("an upload returns %v, want success", err)
			}
			time.Sleep(3 * time.Second)
		}
		s.del("400000")
		s.wantAll()
		time.Sleep(30 * time.Second)
		if open := s.Controller.DriveStatus()[0].Open; open != (c.cause == "") {
			s.Errorf("the drive is in use: %v, want that only for a full one", open)
		}
		cure()
	case !stopped:
		if upload() == nil {
			s.Error("an upload without a working drive has succeeded, want an error")
		}
		cure()
	case !strings.Contains(waited, c.cause) && !(silent && strings.Contains(waited, impairedDir)):
		s.Errorf("the start has said %q, want it to wait, and to name the cause", waited)
	}
	if !wait.Poll(3*time.Minute, time.Second, func() bool { return len(s.Controller.Drives()) == len(dirs) && upload() == nil }) {
		s.Fatalf("want all drives back in use: %v, %+v", upload(), s.Controller.DriveStatus())
	}
	s.del("probe")
	s.wantAll()
}

// leadFrom makes the replicas on a drive the leaders of their groups.
func (s *store) leadFrom(dir string) {
	leads := func() bool {
		t, all := s.Controller.Topology(), true
		for id, g := range t.Groups {
			for _, r := range g.Replicas {
				if leader, _ := s.Groups.LeaderOf(id); t.Drives[r.Drive].Path == dir && leader != r.ID {
					_, all = s.Groups.TransferLeader(s.Context(), id, r.ID), false // the next round shows the result
				}
			}
		}
		return all
	}
	if !wait.Poll(time.Minute, time.Second, leads) {
		s.Fatalf("want %s to lead all groups", dir)
	}
}
