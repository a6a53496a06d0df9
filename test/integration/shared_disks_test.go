//go:build integration

package integration

import (
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/storage/drive/vfsx"
)

// faultyDisks is a file system on which access to the extents of a drive takes time. Each drive has its own disk, which does
// one thing after another. Access to metadata takes no time, because Pebble holds locks while it writes, and fake time
// stands still while a lock is waited for.
type faultyDisks struct {
	vfsx.FS
	seek time.Duration // of a read, and of a sync
	rate float64       // bytes a second

	mu sync.Mutex
	of map[string]*disk // by the drive's directory
}

// disk is the disk below one drive.
type disk struct {
	mu                       sync.Mutex
	free                     time.Time // when it has completed its requests
	slowRead, slowWrite, lag float64   // factors for the time of reads, writes and syncs; 0 is 1
	work                     work
}

// probe is part of the names of the files with which drives are timed.
const probe = "/probe"

// work is what a disk has done, without the bytes of probes.
type work struct {
	read, written int64 // bytes
	busy          time.Duration
}

func (w work) since(o work) work {
	return work{w.read - o.read, w.written - o.written, w.busy - o.busy}
}

func newFaultyDisks(fs vfsx.FS) *faultyDisks {
	return &faultyDisks{FS: fs, seek: 4 * time.Millisecond, rate: 100e6, of: map[string]*disk{}}
}

// under returns the disk of the drive in a directory.
func (d *faultyDisks) under(dir string) *disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.of[dir] == nil {
		d.of[dir] = &disk{}
	}
	return d.of[dir]
}

func (d *faultyDisks) disk(name string) *disk {
	dir, _, _ := strings.Cut(name, "/extents/")
	return d.under(strings.TrimSuffix(dir, probe))
}

func (d *faultyDisks) CreateFile(name string) (vfsx.File, error) {
	f, err := d.FS.CreateFile(name)
	if err != nil {
		return nil, err
	}
	return diskFile{f, d, d.disk(name), strings.HasSuffix(name, probe)}, nil
}

func (d *faultyDisks) OpenFile(name string) (vfsx.File, error) {
	f, err := d.FS.OpenFile(name)
	if err != nil {
		return nil, err
	}
	return diskFile{f, d, d.disk(name), strings.HasSuffix(name, probe)}, nil
}

func (k *disk) now() work {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.work
}

func (k *disk) set(read, write, lag float64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.slowRead, k.slowWrite, k.lag = read, write, lag
}

// take waits until the disk is available and has completed the request.
func (k *disk) take(d *faultyDisks, isProbe, seek bool, read, written int64, times func() float64) {
	k.mu.Lock()
	cost := float64(read+written) / d.rate * float64(time.Second)
	if seek {
		cost += float64(d.seek)
	}
	took := time.Duration(cost * max(1, times()))
	now := time.Now()
	if k.free.Before(now) {
		k.free = now
	}
	k.free = k.free.Add(took)
	k.work.busy += took
	if !isProbe {
		k.work.read, k.work.written = k.work.read+read, k.work.written+written
	}
	left := k.free.Sub(now)
	k.mu.Unlock()
	time.Sleep(left)
}

type diskFile struct {
	vfsx.File
	d       *faultyDisks
	k       *disk
	isProbe bool
}

func (f diskFile) ReadAt(p []byte, off int64) (int, error) {
	f.k.take(f.d, f.isProbe, true, int64(len(p)), 0, func() float64 { return f.k.slowRead })
	return f.File.ReadAt(p, off)
}

func (f diskFile) WriteV(off int64, bufs [][]byte) (int64, error) {
	n := int64(0)
	for _, b := range bufs {
		n += int64(len(b))
	}
	f.k.take(f.d, f.isProbe, false, 0, n, func() float64 { return f.k.slowWrite })
	return f.File.WriteV(off, bufs)
}

func (f diskFile) SyncData() error {
	f.k.take(f.d, f.isProbe, true, 0, 0, func() float64 { return f.k.lag })
	return f.File.SyncData()
}

// p99 returns the time that 99 of 100 do not exceed.
func p99(times []time.Duration) time.Duration {
	times = slices.Clone(times)
	slices.Sort(times)
	return times[len(times)*99/100]
}
