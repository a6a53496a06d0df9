//go:build dist

package dist

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"cairn/test/testkit"
)

// disk is a file system of its own, in a file, as a disk of a server is: it can be mounted late, go to another slot,
// hang and die.
type disk struct {
	t     *testing.T
	image string
	loop  string // the mount that stays while the disk exists
	slot  string // where a server sees it; "" while it is in none
}

const diskBytes = 512 << 20

// Requests to file systems that golang.org/x/sys does not name.
const (
	freeze    = 0xc0045877 // FIFREEZE
	thaw      = 0xc0045878 // FITHAW
	goingDown = 0x8004587d // FS_IOC_SHUTDOWN of ext4 and XFS
)

func newDisk(t *testing.T, dir, name string) *disk {
	t.Helper()
	d := &disk{t: t, image: filepath.Join(dir, name+".img"), loop: filepath.Join(dir, name)}
	d.must(os.Mkdir(d.loop, 0o755))
	d.must(os.WriteFile(d.image, nil, 0o600))
	d.must(os.Truncate(d.image, diskBytes))
	run(t, "mkfs.ext4", "-q", "-m", "0", d.image)
	run(t, "mount", "-o", "loop", d.image, d.loop)
	t.Cleanup(func() {
		_ = d.set(thaw)
		d.pull()
		_ = unix.Unmount(d.loop, unix.MNT_DETACH)
	})
	return d
}

func (d *disk) must(err error) { d.t.Helper(); testkit.Must(d.t, err) }

// put mounts the disk where a server looks for one.
func (d *disk) put(slot string) {
	d.t.Helper()
	d.must(os.MkdirAll(slot, 0o755))
	d.must(unix.Mount(d.loop, slot, "", unix.MS_BIND, ""))
	d.slot = slot
}

// pull takes it out, whoever has files open there.
func (d *disk) pull() {
	if d.slot != "" {
		_ = unix.Unmount(d.slot, unix.MNT_DETACH)
		d.slot = ""
	}
}

func (d *disk) set(request uint) error {
	f, err := os.Open(d.loop)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.IoctlSetInt(int(f.Fd()), request, 0)
}

// die has every later access fail with EIO, as a file system does after an error of its disk.
func (d *disk) die() {
	d.t.Helper()
	f, err := os.Open(d.loop)
	d.must(err)
	defer f.Close()
	flags := uint32(2) // without writing anything any more
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), goingDown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		d.t.Fatal(errno)
	}
}

// slow delays writes until end is called. They take about five times as long as on the other disks even if a busy
// machine delays those by 50 ms.
func (d *disk) slow() (end func()) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			_ = d.set(freeze)
			time.Sleep(500 * time.Millisecond)
			_ = d.set(thaw)
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	end = sync.OnceFunc(func() { close(stop); <-stopped })
	d.t.Cleanup(end) // a file system that stays frozen cannot be unmounted
	return end
}
