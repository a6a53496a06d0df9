package vfsx

import (
	"errors"
	"io"
	"os"
	"reflect"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Large writes bypass the page cache (O_DIRECT). New pages in a cache cost more than copying the data to a reusable
// buffer. On virtual machines, where each new page may also cause a fault in the hypervisor, writing 32 MiB took 64 ms
// of CPU time through the cache, and 6 ms without it, including the copy. Data that a drive appends is read much later,
// if at all. ReadAt uses the cache, because a repeated read then costs less than a direct one (see ReadDirect).
const (
	directMin       = 256 << 10 // minimum size of a direct write ...
	directBlocksMin = 64 << 10  // ... and of one that consists of whole blocks, and so needs only one system call
	directPiece     = hugePage  // bytes written at a time
	piecesKept      = 32        // number of buffers kept for reuse
)

func isWholeBlocks(off, n int64) bool { return off%directAlign == 0 && n%directAlign == 0 }

// bypassesCache reports whether a write of n bytes is cheaper without the page cache.
func bypassesCache(off, n int64) bool {
	if isWholeBlocks(off, n) {
		return n >= directBlocksMin
	}
	return n >= directMin
}

// directFile is a second handle of a file. It is opened with O_DIRECT when it is first needed.
type directFile struct {
	fd     atomic.Int64 // 0: not opened yet; -1: not supported by the file system
	mu     sync.RWMutex // held by users of fd, so that it is not closed while in use
	shared *directShared
}

// directShared is shared by all files of an FS. It is safe for concurrent use.
type directShared struct {
	free      chan piece // for reuse
	overflows sync.Pool  // *overflow
	queues    readQueues
}

// piece is a buffer for direct writes. The disk accesses one huge page as a single memory segment, instead of 512
// ordinary pages, which took a third of the CPU time of small writes.
type piece struct {
	b      []byte // directPiece bytes, with the same alignment
	mapped []byte // the mapping that contains b
}

func newDirectShared() *directShared {
	s := &directShared{free: make(chan piece, piecesKept)}
	s.queues.free = make(chan *readQueue, queuesMax)
	s.overflows.New = func() any { return new(overflow) }
	return s
}

func (d *directFile) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if fd := d.fd.Swap(-1); fd > 0 {
		_ = unix.Close(int(fd)) // it has no unsynced data: the first handle does the syncs
	}
}

// acquire returns the handle, which is valid until release, or -1 if it is not available.
func (d *directFile) acquire(f *osFile) int {
	d.mu.RLock()
	fd := d.fd.Load()
	if fd == 0 {
		if fd = int64(reopen(f)); fd == 0 {
			fd = -1 // not available now
		} else if !d.fd.CompareAndSwap(0, fd) {
			if fd > 0 {
				_ = unix.Close(int(fd)) // another goroutine was faster
			}
			fd = d.fd.Load()
		}
	}
	if fd < 0 {
		d.mu.RUnlock()
	}
	return int(fd)
}

func (d *directFile) release() { d.mu.RUnlock() }

// reopen returns another handle of f, -1 if the file system does not support it, or 0 if there is no free file
// descriptor now.
func reopen(f *osFile) int {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.fd), &fs); err != nil || fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC {
		return -1 // there is no medium behind the cache
	}
	fd, err := unix.Open(f.Name(), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if IsShortage(err) {
		return 0
	}
	if err != nil {
		return -1
	}
	first, err1 := f.ID()
	var second unix.Stat_t
	if err2 := unix.Fstat(fd, &second); err1 != nil || err2 != nil || first.Dev != uint64(second.Dev) || first.Inode != second.Ino {
		_ = unix.Close(fd) // the name now belongs to another file
		return -1
	}
	return fd
}

func (s *directShared) get() (piece, error) {
	select {
	case p := <-s.free:
		return p, nil
	default:
	}
	mapping, mem := mapHugePages(directPiece)
	if mapping == nil {
		return piece{}, unix.ENOMEM
	}
	return piece{b: mem, mapped: mapping}, nil
}

// mapHugePages returns a new mapping and n bytes in it that begin at a huge page, or nil if there is no memory.
func mapHugePages(n int) (mapping, mem []byte) {
	mapping, err := unix.Mmap(-1, 0, n+hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_NORESERVE)
	if err != nil {
		return nil, nil
	}
	from := int(-reflect.ValueOf(mapping).Pointer() % hugePage)
	mem = mapping[from : from+n]              // the rest is never accessed, so it uses no memory
	_ = unix.Madvise(mem, unix.MADV_HUGEPAGE) // this is only advice
	return mapping, mem
}

// discardPages frees the memory behind a part of a mapping, which stays valid.
func discardPages(mem []byte) { _ = unix.Madvise(mem, unix.MADV_DONTNEED) }

func unmapPages(mapping []byte) { _ = unix.Munmap(mapping) }

func (s *directShared) put(p piece) {
	select {
	case s.free <- p:
	default:
		unmapPages(p.mapped)
	}
}

// writeDirect is WriteV without the page cache, as far as possible. It returns the number of bytes written, and an
// error only if the rest cannot be written at all. Partial blocks at both ends are written through the cache, because
// they share their blocks with earlier and later writes.
func (f *osFile) writeDirect(off int64, bufs [][]byte, total int64) (written int64, err error) {
	fd := f.direct.acquire(f)
	if fd < 0 {
		return 0, nil
	}
	defer f.direct.release()
	if isWholeBlocks(off, total) && f.writeBlocks(fd, off, bufs) {
		return total, nil
	}
	p, err := f.direct.shared.get()
	if err != nil {
		return 0, nil
	}
	defer f.direct.shared.put(p)
	piece := p.b
	aligned := (off + total) / directAlign * directAlign // start of the last partial block
	for written < total {
		at := off + written
		n, to := min(total-written, directPiece), int(f.fd)
		if rest := at % directAlign; rest != 0 {
			n = min(n, directAlign-rest)
		} else if at < aligned {
			n, to = min(n, aligned-at), fd
		}
		bufs = gather(piece[:n], bufs)
		if err := pwriteAll(to, piece[:n], at); errors.Is(err, unix.EINVAL) && to == fd {
			return written, nil // this file system has other requirements
		} else if err != nil {
			return written, &os.PathError{Op: "write", Path: f.Name(), Err: err}
		}
		written += n
	}
	return written, nil
}

// writeBlocks writes whole blocks with as few system calls as possible. Between two calls, a disk is idle until the
// caller gets a core, and then waits for a rotation. Large buffers whose addresses match their offsets (see AlignmentGap)
// go to the disk from where they are, and the rest is copied. If writeBlocks returns false, the caller must repeat the
// entire write, which handles the reason.
func (f *osFile) writeBlocks(fd int, off int64, bufs [][]byte) bool {
	p, err := f.direct.shared.get()
	if err != nil {
		return false
	}
	defer f.direct.shared.put(p)
	vector := make([][]byte, 0, 8)
	copied := p.b[:0] // not in vector yet; it begins at a block
	add := func(blocks []byte) {
		if len(blocks) > 0 {
			vector = append(vector, blocks)
		}
	}
	flush := func() bool {
		if add(copied); len(vector) == 0 {
			return true
		}
		n, err := blockingPwritev(fd, vector, off)
		complete := err == nil && int64(n) == totalBytes(vector)
		vector, off, copied = vector[:0], off+int64(n), p.b[:0]
		return complete
	}
	for _, b := range bufs {
		if len(b) >= InPlaceMin && AlignmentGap(int64(len(copied)), b) == 0 {
			lead := -len(copied) & (directAlign - 1)
			end := lead + (len(b)-lead)&^(directAlign-1)
			copied = append(copied, b[:lead]...)
			add(copied)
			add(b[lead:end])
			copied, b = copied[len(copied):], b[end:]
		}
		for len(b) > 0 {
			if len(copied) == cap(copied) && !flush() {
				return false
			}
			n := min(len(b), cap(copied)-len(copied))
			copied, b = append(copied, b[:n]...), b[n:]
		}
	}
	return flush()
}

// gather fills p from the beginning of bufs and returns the rest of bufs.
func gather(p []byte, bufs [][]byte) [][]byte {
	for n := 0; n < len(p); {
		c := copy(p[n:], bufs[0])
		n += c
		bufs = skip(bufs, c)
	}
	return bufs
}

func pwriteAll(fd int, p []byte, off int64) error {
	for len(p) > 0 {
		n, err := unix.Pwrite(fd, p, off)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err == nil && n == 0 {
			err = io.ErrShortWrite
		}
		if err != nil {
			return err
		}
		p, off = p[n:], off+int64(n)
	}
	return nil
}

func totalBytes(bufs [][]byte) (n int64) {
	for _, b := range bufs {
		n += int64(len(b))
	}
	return n
}
