package vfsx

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

const (
	queueDepth = 8   // reads in a queue
	queuesMax  = 128 // of an FS; by default, all queues of a machine may hold 65,536 reads

	opPreadv = 7 // IOCB_CMD_PREADV
)

// ioRequest is the kernel's struct iocb.
type ioRequest struct {
	data    uint64 // is returned in the ioResult
	_       uint64
	op      uint16
	_       int16
	fd      uint32
	vector  uint64 // address of the first syscall.Iovec
	buffers uint64 // their number
	off     int64
	_       [2]uint64
}

// ioResult is the kernel's struct io_event.
type ioResult struct {
	data  uint64
	_     uint64
	bytes int64 // or a negative error number
	_     int64
}

// readQueue is a context of Linux's asynchronous I/O. It lets one thread wait for several reads, with one notification of
// the disk and one wake-up. For the caller, nothing is asynchronous: it waits as it would for a single read.
//
// The kernel gets addresses of the fields, so a readQueue must be in the heap, where it does not move.
type readQueue struct {
	id       uintptr
	requests [queueDepth]ioRequest
	pointers [queueDepth]*ioRequest
	vectors  [queueDepth][]syscall.Iovec
	results  [queueDepth]ioResult
}

// readQueues keeps its queues until the process ends, because the kernel needs many milliseconds to destroy one. It is
// safe for concurrent use.
type readQueues struct {
	free     chan *readQueue // has room for all
	attempts atomic.Int64    // to create one; failures count, so that a system without queues is not asked forever
}

// get returns an empty queue, or nil if none is available.
func (qs *readQueues) get() *readQueue {
	select {
	case q := <-qs.free:
		return q
	default:
	}
	if qs.attempts.Add(1) > queuesMax {
		return nil
	}
	q := new(readQueue)
	if _, _, errno := syscall.Syscall(syscall.SYS_IO_SETUP, queueDepth, uintptr(unsafe.Pointer(&q.id)), 0); errno != 0 {
		return nil
	}
	return q
}

// readTogether passes the first reads to the disk at the same time, and returns their number when all of them have ended,
// with or without success. The caller must do the others itself.
func (qs *readQueues) readTogether(fd int, reads []blockRead) (submitted int) {
	if len(reads) < 2 {
		return 0
	}
	q := qs.get()
	if q == nil {
		return 0
	}
	submitted = q.submit(fd, reads[:min(len(reads), queueDepth)])
	if !q.await(reads[:submitted]) {
		_, _ = blockingSyscall(syscall.SYS_IO_DESTROY, q.id, 0, 0, 0) // this also waits for the reads
		return submitted
	}
	clear(q.vectors[:]) // do not keep references to the buffers
	qs.free <- q
	return submitted
}

// submit starts the first reads, and returns their number.
func (q *readQueue) submit(fd int, reads []blockRead) int {
	for i := range reads {
		q.vectors[i] = vectorOf(reads[i].buffers())
		q.requests[i] = ioRequest{
			data: uint64(i), op: opPreadv, fd: uint32(fd), off: reads[i].from,
			vector: uint64(uintptr(unsafe.Pointer(&q.vectors[i][0]))), buffers: uint64(len(q.vectors[i])),
		}
		q.pointers[i] = &q.requests[i]
	}
	n, _, errno := syscall.Syscall(syscall.SYS_IO_SUBMIT, q.id, uintptr(len(reads)), uintptr(unsafe.Pointer(&q.pointers)))
	if errno != 0 {
		return 0
	}
	return int(n)
}

// await waits for the reads that were submitted, and records their results. If it returns false, some may still be running.
func (q *readQueue) await(reads []blockRead) bool {
	for left := uintptr(len(reads)); left > 0; {
		n, errno := blockingSyscall(syscall.SYS_IO_GETEVENTS, q.id, left, left, uintptr(unsafe.Pointer(&q.results)))
		if errno == syscall.EINTR {
			continue
		}
		if errno != 0 {
			return false
		}
		for _, result := range q.results[:n] {
			reads[result.data].got = int(result.bytes)
		}
		left -= n
	}
	return true
}

// vectorOf returns the buffers that are not empty, in the kernel's form.
func vectorOf(bufs [][]byte) []syscall.Iovec {
	vector := make([]syscall.Iovec, 0, len(bufs))
	for _, b := range bufs {
		if len(b) > 0 {
			vector = append(vector, syscall.Iovec{Base: &b[0]})
			vector[len(vector)-1].SetLen(len(b))
		}
	}
	return vector
}
