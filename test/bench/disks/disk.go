//go:build linux

package main

import (
	"context"
	"encoding/json"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	seekTime       = 8 * time.Millisecond // includes the rotational latency
	flushTime      = 4 * time.Millisecond // half a turn at 7,200 rpm
	trackBytes     = 1 << 20
	bytesPerSecond = 200e6
	diskBytes      = 8 << 30

	countersAttribute = "user.counters" // extended attribute of a disk's file, with its counters as JSON
)

// counters are the work that disks have done.
type counters struct {
	Seeks, Flushes, Read, Written int64
	Busy                          time.Duration
}

func (c *counters) add(o counters, factor int64) {
	c.Seeks += factor * o.Seeks
	c.Flushes += factor * o.Flushes
	c.Read += factor * o.Read
	c.Written += factor * o.Written
	c.Busy += time.Duration(factor) * o.Busy
}

// disk is a FUSE file that takes as long as a hard disk. It serves one request at a time, in the order of arrival.
type disk struct {
	fs.Inode
	medium medium

	mu        sync.Mutex
	head      int64
	busyUntil time.Time
	total     counters
}

// schedule queues a flush, or a transfer at offset, and returns the time at which it ends.
func (d *disk) schedule(now time.Time, offset int64, work counters) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := work.Read + work.Written
	if n > 0 {
		if gap := offset - d.head; gap < -trackBytes || gap > trackBytes {
			work.Seeks = 1
		}
		d.head = offset + n
	}
	work.Busy = time.Duration(n)*time.Second/bytesPerSecond + time.Duration(work.Seeks)*seekTime + time.Duration(work.Flushes)*flushTime
	d.total.add(work, 1)
	if now.Sub(d.busyUntil) > time.Millisecond { // a late wake-up is not idle time
		d.busyUntil = now
	}
	d.busyUntil = d.busyUntil.Add(work.Busy)
	return d.busyUntil
}

func sleepUntil(t time.Time) { time.Sleep(time.Until(t)) }

func (d *disk) Read(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	defer sleepUntil(d.schedule(time.Now(), offset, counters{Read: int64(len(p))}))
	p = p[:max(0, min(int64(len(p)), diskBytes-offset))]
	return fuse.ReadResultData(p), fs.ToErrno(d.medium.transfer(p, offset, false))
}

func (d *disk) Write(_ context.Context, _ fs.FileHandle, p []byte, offset int64) (uint32, syscall.Errno) {
	defer sleepUntil(d.schedule(time.Now(), offset, counters{Written: int64(len(p))}))
	return uint32(len(p)), fs.ToErrno(d.medium.transfer(p, offset, true))
}

func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	sleepUntil(d.schedule(time.Now(), 0, counters{Flushes: 1}))
	return 0
}

func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, diskBytes
	return 0
}

func (d *disk) Getxattr(_ context.Context, name string, p []byte) (uint32, syscall.Errno) {
	if name != countersAttribute {
		return 0, syscall.ENODATA
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	text, err := json.Marshal(d.total)
	if copy(p, text) < len(text) {
		err = syscall.ERANGE
	}
	return uint32(len(text)), fs.ToErrno(err)
}
