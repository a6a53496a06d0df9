package model

import (
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/standby"
)

// disk is a device with a file system. Its files have the paths that they have on the machine.
type disk struct {
	machine    *machine
	mountPoint string
	device     uint64
	mem        *memfs.Mem
	image      *memfs.Mem    // of the site's last snapshot; nil: there is none
	faults     []memfs.Fault // they apply again whenever the disk is mounted
	cures      []func()      // remove the faults from mem
	unplugged  bool
	destroyed  bool
	full       bool
	retiring   bool
	label      string // in the configuration
	zone       string // see followZones; empty: that of the machine

	motor atomic.Pointer[standby.Disk] // nil: it never stops
}

func (w *world) newDisk(m *machine, mountPoint string) *disk {
	w.devices++
	d := &disk{machine: m, mountPoint: mountPoint, device: w.devices}
	d.format()
	return d
}

// format replaces the contents with an empty file system.
func (d *disk) format() {
	d.mem = memfs.New()
	must(vfsx.MakeDir(d.mem, d.mountPoint))
}

func (d *disk) String() string { return d.machine.name + ":" + path.Base(d.mountPoint) }

// argument returns the name of the drive in commands.
func (d *disk) argument() string {
	if d.machine.site.layout.cluster {
		return d.machine.name + ":" + d.mountPoint
	}
	return d.mountPoint
}

func (d *disk) present() bool { return !d.unplugged && !d.destroyed }

// inject adds a fault that lasts until cure is called.
func (d *disk) inject(f memfs.Fault) {
	d.faults, d.cures = append(d.faults, f), append(d.cures, d.mem.Inject(f))
}

func (d *disk) cure() {
	for _, remove := range d.cures {
		remove()
	}
	d.faults, d.cures = nil, nil
}

// load makes mem the contents of the disk.
func (d *disk) load(mem *memfs.Mem) {
	faults := d.faults
	d.mem, d.faults, d.cures = mem, nil, nil
	for _, f := range faults {
		d.inject(f)
	}
}

// unplug disconnects the disk without warning: open files fail, and unsynced data may be lost.
func (d *disk) unplug(seed uint64) {
	d.unplugged = true
	if p := d.machine.process; p != nil {
		p.mounts.unmount(d.mountPoint)
	}
	d.mem.Inject(memfs.Fault{Err: syscall.EIO})
	d.load(d.mem.CrashClone(seed))
}

func (d *disk) plug() {
	d.unplugged = false
	if p := d.machine.process; p != nil {
		p.mount(d)
	}
}

// files returns the paths of all files in a directory of the disk and below it, sorted.
func (d *disk) files(dir string) (all []string) {
	names, _ := d.mem.List(dir) // a directory that is missing or faulty has no files
	slices.Sort(names)
	for _, name := range names {
		name = path.Join(dir, name)
		if info, err := d.mem.Stat(name); err == nil && info.IsDir() {
			all = append(all, d.files(name)...)
		} else if err == nil {
			all = append(all, name)
		}
	}
	return all
}

// mountTable is the file system of one process: a system disk, and the disks that are mounted on it. A disk that is not
// mounted leaves an empty directory on the system disk, as on a real machine.
type mountTable struct {
	vfs.FS // the system disk, for the methods that only compute paths

	mu     sync.RWMutex
	system volume
	points map[string]volume
}

// volume is a mounted file system.
type volume struct {
	*memfs.Mem
	device uint64
}

func (t *mountTable) mount(point string, v volume) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.points[point] = v
}

func (t *mountTable) unmount(point string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.points, point)
}

func (t *mountTable) at(name string) volume {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for point, v := range t.points {
		if rest, ok := strings.CutPrefix(name, point); ok && (rest == "" || rest[0] == '/') {
			return v
		}
	}
	return t.system
}

// onOneDevice calls fn if both paths are on the same device.
func (t *mountTable) onOneDevice(from, to string, fn func(*memfs.Mem, string, string) error) error {
	v := t.at(from)
	if v != t.at(to) {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EXDEV}
	}
	return fn(v.Mem, from, to)
}

func (t *mountTable) Link(from, to string) error { return t.onOneDevice(from, to, (*memfs.Mem).Link) }
func (t *mountTable) Rename(from, to string) error {
	return t.onOneDevice(from, to, (*memfs.Mem).Rename)
}

func (t *mountTable) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return t.at(name).Create(name, c)
}

func (t *mountTable) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return t.at(name).Open(name, o...)
}

func (t *mountTable) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return t.at(name).OpenReadWrite(name, c, o...)
}

func (t *mountTable) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return t.at(from).ReuseForWrite(from, to, c)
}

func (t *mountTable) OpenDir(name string) (vfs.File, error)     { return t.at(name).OpenDir(name) }
func (t *mountTable) Remove(name string) error                  { return t.at(name).Remove(name) }
func (t *mountTable) RemoveAll(name string) error               { return t.at(name).RemoveAll(name) }
func (t *mountTable) MkdirAll(name string, m os.FileMode) error { return t.at(name).MkdirAll(name, m) }
func (t *mountTable) Lock(name string) (io.Closer, error)       { return t.at(name).Lock(name) }
func (t *mountTable) List(name string) ([]string, error)        { return t.at(name).List(name) }
func (t *mountTable) Stat(name string) (vfs.FileInfo, error)    { return t.at(name).Stat(name) }

func (t *mountTable) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	return t.at(name).GetDiskUsage(name)
}

func (t *mountTable) StatID(name string) (vfsx.FileID, error) {
	v := t.at(name)
	id, err := v.StatID(name)
	id.Dev = v.device
	return id, err
}

func (t *mountTable) CreateFile(name string) (vfsx.File, error) {
	v := t.at(name)
	return v.withDevice(v.CreateFile(name))
}

func (t *mountTable) OpenFile(name string) (vfsx.File, error) {
	v := t.at(name)
	return v.withDevice(v.OpenFile(name))
}

func (v volume) withDevice(f vfsx.File, err error) (vfsx.File, error) {
	if err != nil {
		return nil, err
	}
	return deviceFile{f, v.device}, nil
}

// deviceFile is a file that reports the device of its volume.
type deviceFile struct {
	vfsx.File
	device uint64
}

func (f deviceFile) ID() (vfsx.FileID, error) {
	id, err := f.File.ID()
	id.Dev = f.device
	return id, err
}
