//go:build integration

package walks

import (
	"strings"
	"sync"
	"time"

	"cairn/storage/drive/vfsx"
)

const (
	seekTime = 8 * time.Millisecond
	diskRate = 200e6 // bytes per second
)

// disks is a file system on which each drive reads its extents from its own hard disk. Indexes and metadata take no
// time, because simulated time stands still while Pebble waits for a lock.
type disks struct {
	vfsx.FS
	mu    sync.Mutex
	byDir map[string]*disk
	busy  time.Duration // of all disks

	// pageCache contains all prefetched spans, with the time at which they are loaded. If it is nil, each disk keeps only
	// its last one, which is enough for a walk.
	pageCache map[span]time.Time
	instant   string // the name of a drive whose reads take no time
}

// disk serves requests in their order.
type disk struct {
	free   time.Time // when it has served all
	last   span      // the head is at its end
	cached span      // prefetched
}

type span struct {
	file     string
	from, to int64
}

type file struct {
	vfsx.File
	name string
	all  *disks
	disk *disk
}

func (d *disks) CreateFile(name string) (vfsx.File, error) { return d.open(name, d.FS.CreateFile) }
func (d *disks) OpenFile(name string) (vfsx.File, error)   { return d.open(name, d.FS.OpenFile) }

func (d *disks) open(name string, open func(string) (vfsx.File, error)) (vfsx.File, error) {
	f, err := open(name)
	dir, _, isExtent := strings.Cut(name, "/extents/")
	if err != nil || !isExtent {
		return f, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byDir[dir] == nil {
		d.byDir[dir] = &disk{}
	}
	return file{f, name, d, d.byDir[dir]}, nil
}

func (d *disks) busyTime() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.busy
}

// useEmptyPageCache forgets all that was prefetched.
func (d *disks) useEmptyPageCache() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pageCache = map[span]time.Time{}
	for _, k := range d.byDir {
		k.cached = span{}
	}
}

func (d *disks) setInstant(drive string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.instant = drive
}

// enqueue returns the time until a read is done.
func (f file) enqueue(off, n int64) time.Duration {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	k := f.disk
	if k.cached.file == f.name && k.cached.from <= off && off+n <= k.cached.to {
		return 0
	}
	if strings.Contains(f.name, "/"+f.all.instant+"/extents/") {
		return 0
	}
	for s, loaded := range f.all.pageCache {
		if s.file == f.name && s.from <= off && off+n <= s.to {
			return time.Until(loaded)
		}
	}
	queued, took := time.Until(k.free), time.Duration(float64(n)/diskRate*float64(time.Second))
	if queued < 0 || k.last.file != f.name || k.last.to != off { // after a pause, the platter has turned
		took += seekTime
	}
	f.all.busy += took
	k.free, k.last = time.Now().Add(max(queued, 0)+took), span{f.name, off, off + n}
	return time.Until(k.free)
}

func (f file) ReadAt(p []byte, off int64) (int, error) {
	time.Sleep(f.enqueue(off, int64(len(p))))
	return f.File.ReadAt(p, off)
}

func (f file) Prefetch(off, n int64) error {
	took := f.enqueue(off, n)
	f.all.mu.Lock()
	if f.all.pageCache != nil {
		f.all.pageCache[span{f.name, off, off + n}] = time.Now().Add(took)
	}
	f.all.mu.Unlock()
	time.Sleep(took)
	f.setCached(span{f.name, off, off + n})
	return nil
}

func (f file) Forget(int64, int64) { f.setCached(span{}) }

func (f file) setCached(s span) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.disk.cached = s
}
