package vfsx_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// disk is a file system that can be mounted. files contains the files that must survive a power failure, with their
// contents.
type disk struct {
	*memfs.Mem
	dev   uint64
	files map[string]string
}

// mounts is a file system with disks mounted at /0, /1 and so on. Without a disk, there is an empty directory of Mem.
type mounts struct {
	*memfs.Mem
	at     []*disk
	before func() // called before every operation
}

// mounted is a file that knows its disk.
type mounted struct {
	vfs.File
	disk *disk
}

// find returns the file system to which a path refers, and the path in it.
func (m *mounts) find(name string) (*memfs.Mem, string, *disk) {
	if m.before != nil {
		m.before()
	}
	name = path.Clean(name)
	for i, d := range m.at {
		if rest, ok := strings.CutPrefix(name, fmt.Sprintf("/%d", i)); ok && d != nil {
			return d.Mem, "/" + strings.TrimPrefix(rest, "/"), d
		}
	}
	return m.Mem, name, nil
}

func (m *mounts) two(old, name string) (fs *memfs.Mem, a, b string, err error) {
	fs, a, _ = m.find(old)
	before := m.before
	m.before = nil // this is a single system call
	to, b, _ := m.find(name)
	if m.before = before; fs != to {
		err = syscall.EXDEV
	}
	return fs, a, b, err
}

func (m *mounts) file(f vfs.File, err error, d *disk) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &mounted{f, d}, nil
}

func (m *mounts) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs, name, d := m.find(name)
	f, err := fs.Create(name, c)
	return m.file(f, err, d)
}

func (m *mounts) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	fs, name, d := m.find(name)
	f, err := fs.Open(name)
	return m.file(f, err, d)
}

func (m *mounts) OpenDir(name string) (vfs.File, error) { return m.Open(name) }

func (m *mounts) OpenReadWrite(name string, c vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	fs, name, d := m.find(name)
	f, err := fs.OpenReadWrite(name, c)
	return m.file(f, err, d)
}

func (m *mounts) CreateFile(name string) (vfsx.File, error) {
	fs, name, d := m.find(name)
	f, err := fs.CreateFile(name)
	if err != nil || d == nil {
		return f, err
	}
	return &numbered{f, d}, nil
}

// numbered is a File that returns the device number of its disk.
type numbered struct {
	vfsx.File
	disk *disk
}

func (n *numbered) ID() (vfsx.FileID, error) {
	id, err := n.File.ID()
	id.Dev = n.disk.dev
	return id, err
}

func (m *mounts) Remove(name string) error {
	fs, name, _ := m.find(name)
	return fs.Remove(name)
}

func (m *mounts) Rename(old, name string) error {
	fs, old, name, err := m.two(old, name)
	if err != nil {
		return err
	}
	return fs.Rename(old, name)
}

func (m *mounts) List(name string) ([]string, error) {
	fs, name, _ := m.find(name)
	names, err := fs.List(name)
	slices.Sort(names)
	return names, err
}

func (m *mounts) Stat(name string) (vfs.FileInfo, error) {
	fs, name, _ := m.find(name)
	return fs.Stat(name)
}

func (m *mounts) Lock(name string) (io.Closer, error) {
	fs, name, _ := m.find(name)
	return fs.Lock(name)
}

// StatID returns inode numbers that are unique only within a disk, as on real ones: the first files of two disks have
// the same number.
func (m *mounts) StatID(name string) (vfsx.FileID, error) {
	fs, name, d := m.find(name)
	id, err := fs.StatID(name)
	if d != nil {
		id.Dev = d.dev
	}
	return id, err
}

// rotator uses the mounted disks as drives while they are mounted and unmounted.
type rotator struct {
	t     *testing.T
	rng   *rand.Rand
	m     *mounts
	e     *vfsx.Encrypted
	disks []*disk
	locks []io.Closer // for each slot
	seals []seal.Key  // newest first
	next  int
	swaps int // number of exchanges during an operation
	wrote int
}

const slots = 2

func seedDisks(t *testing.T, rng *rand.Rand) *rotator {
	r := &rotator{t: t, rng: rng, seals: []seal.Key{{1}}, m: &mounts{Mem: memfs.New(), at: make([]*disk, slots)}}
	for i := range slots + 2 {
		d := &disk{Mem: memfs.New(), dev: uint64(2 + i/2), files: map[string]string{}} // a new disk may get the number of one that was removed
		do(t, d.MkdirAll("/state", 0o755), d.MkdirAll("/extents", 0o755), vfsx.SyncDir(d, "/"))
		r.disks = append(r.disks, d)
	}
	for i := range slots {
		do(t, r.m.Mem.MkdirAll(fmt.Sprintf("/%d", i), 0o755))
	}
	return r
}

// start simulates the start of another process.
func (r *rotator) start() {
	var dirs []vfsx.EncryptedDir
	for i := range slots {
		dirs = append(dirs, vfsx.EncryptedDir{Path: fmt.Sprintf("/%d", i), DirPrefixes: []string{"state"}, Drive: true})
	}
	seals := r.seals
	e, err := vfsx.NewEncrypted(r.m, vfsx.EncryptedConfig{Dirs: dirs, Write: r.rng.IntN(5) > 0,
		Seals: func() ([]seal.Key, error) { return seals, nil }})
	do(r.t, err)
	r.e, r.locks = e, make([]io.Closer, slots)
}

// exchange mounts another disk, or none, in a random slot.
func (r *rotator) exchange() {
	i := r.rng.IntN(slots)
	var free []*disk
	for _, d := range r.disks {
		if !slices.ContainsFunc(r.m.at, func(o *disk) bool { return o != nil && (o == d || o.dev == d.dev) }) {
			free = append(free, d)
		}
	}
	if r.m.at[i] != nil && r.rng.IntN(3) == 0 || len(free) == 0 {
		r.m.at[i] = nil
		return
	}
	r.m.at[i] = free[r.rng.IntN(len(free))]
}

// cut ends the process, sometimes with a power failure.
func (r *rotator) cut() {
	power := r.rng.IntN(3) > 0
	for _, d := range r.disks {
		if power {
			d.Mem = d.CrashClone(r.rng.Uint64())
		} else {
			d.Mem = d.KillClone()
		}
	}
	r.hold()
	if r.rng.IntN(4) == 0 {
		r.seals = append([]seal.Key{seal.NewKey()}, r.seals...)
	}
	r.start()
}

// hold reads the expected files of each disk with only that disk's own keys.
func (r *rotator) hold() {
	r.t.Helper()
	for i, d := range r.disks {
		alone := &mounts{Mem: memfs.New(), at: []*disk{{Mem: d.KillClone(), dev: 2}}}
		e, err := vfsx.NewEncrypted(alone,
			vfsx.EncryptedConfig{Dirs: []vfsx.EncryptedDir{{Path: "/0", DirPrefixes: []string{"state"}}},
				Seals: func() ([]seal.Key, error) { return r.seals, nil }})
		do(r.t, err)
		for _, name := range slices.Sorted(maps.Keys(d.files)) {
			f, err := e.Open("/0" + name)
			if err != nil {
				r.t.Fatalf("disk %d: %v", i, err)
			}
			b, err := io.ReadAll(f)
			if err != nil || string(b) != d.files[name] {
				r.t.Fatalf("disk %d: %s reads as %.30q, %v", i, name, b, err)
			}
			do(r.t, f.Close())
		}
		names, err := d.List("/state")
		do(r.t, err)
		for _, name := range names { // including files that reappeared after a power failure
			f, err := e.Open("/0/state/" + name)
			if err != nil {
				r.t.Fatalf("disk %d has a file that can't be opened: %v", i, err)
			}
			do(r.t, f.Close())
		}
	}
}

// write writes a synced file to a drive.
func (r *rotator) write(slot int) error {
	r.next++
	inner := fmt.Sprintf("/state/%06d%s", r.next, []string{".sst", ".log"}[r.rng.IntN(2)])
	name := fmt.Sprintf("/%d%s", slot, inner)
	open := func() (vfs.File, error) { return r.e.Create(name, vfs.WriteCategoryUnspecified) }
	var was string
	if d := r.m.at[slot]; d != nil && strings.HasSuffix(inner, ".log") && r.rng.IntN(2) == 0 {
		for _, old := range slices.Sorted(maps.Keys(d.files)) {
			if strings.HasSuffix(old, ".log") {
				was = old
			}
		}
		if was != "" { // a log that overwrites an old one
			delete(d.files, was)
			open = func() (vfs.File, error) {
				return r.e.ReuseForWrite(fmt.Sprintf("/%d%s", slot, was), name, vfs.WriteCategoryUnspecified)
			}
		}
	}
	f, err := open()
	if err != nil {
		return err
	}
	text := strings.Repeat(name, 1+r.rng.IntN(3))
	_, err = f.Write([]byte(text))
	err = errors.Join(err, f.Sync())
	d := diskOf(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if d == nil {
		return errors.New("it is on no disk")
	}
	do(r.t, vfsx.SyncDir(d.Mem, "/state"))
	if was == "" { // if a log overwrites another one, the end of the old one remains
		d.files[inner] = text
		r.wrote++
	}
	return nil
}

func diskOf(f vfs.File) *disk {
	for {
		switch g := f.(type) {
		case *vfsx.EncryptedFile:
			f = g.File
		case *vfsx.PlainFile:
			f = g.Below()
		case *mounted:
			return g.disk
		default:
			return nil
		}
	}
}

// step performs an operation on the drive in a slot. A drive with an error is locked again before it is used, as after
// the controller has opened it again.
func (r *rotator) step() {
	slot := r.rng.IntN(slots)
	if r.rng.IntN(3) == 0 { // exchange a disk during the next operations
		after, back := r.rng.IntN(12), 4+r.rng.IntN(30)
		was := slices.Clone(r.m.at)
		flaps := r.rng.IntN(2) == 0
		r.m.before = func() {
			switch after--; {
			case after == 0:
				r.swaps++
				r.exchange()
			case after == -back && flaps:
				copy(r.m.at, was)
			}
		}
	}
	defer func() { r.m.before = nil }()
	if r.locks[slot] == nil {
		l, err := r.e.Lock(fmt.Sprintf("/%d/lock", slot))
		if err == nil {
			r.locks[slot] = l
		}
		return
	}
	var err error
	switch n := r.rng.IntN(20); {
	case n < 13:
		err = r.write(slot)
	case n < 15:
		_ = r.e.RotateDir(slot)
	case n < 19:
		_ = r.e.RewriteDir(slot)
	default:
		if d := r.m.at[slot]; d != nil {
			for _, name := range slices.Sorted(maps.Keys(d.files))[:len(d.files)/4] {
				delete(d.files, name)
				_ = r.e.Remove(fmt.Sprintf("/%d%s", slot, name))
			}
		}
	}
	if err != nil {
		do(r.t, r.locks[slot].Close())
		r.locks[slot] = nil
	}
}

// TestEncryptedWhileDisksComeAndGo mounts, unmounts and exchanges disks at any time while files are written and keys
// rotate, the process is killed and the power fails. All data that was synced on a disk must be readable with the keys
// on that disk.
func TestEncryptedWhileDisksComeAndGo(t *testing.T) {
	tier.CI(t)
	first := seed.Of(t)
	wrote, swaps := 0, 0
	for n := range uint64(60) {
		r := seedDisks(t, rand.New(rand.NewPCG(first, n)))
		r.start()
		for range 400 {
			switch r.rng.IntN(60) {
			case 0:
				r.cut()
			case 1, 2, 3:
				r.exchange()
			default:
				r.step()
			}
			if t.Failed() {
				t.Fatalf("history %d", n)
			}
		}
		r.hold()
		wrote, swaps = wrote+r.wrote, swaps+r.swaps
		for i := range slots { // no files were written to slots without a disk
			if names, err := r.m.Mem.List(fmt.Sprintf("/%d", i)); err != nil || slices.Contains(names, vfsx.FileKeysName) {
				t.Fatalf("history %d: without a disk there is %q, %v", n, names, err)
			}
		}
	}
	t.Logf("%d files, %d exchanges within an operation", wrote, swaps)
	if wrote < 3000 || swaps < 1000 {
		t.Error("too little happened")
	}
}
