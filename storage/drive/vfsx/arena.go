package vfsx

import (
	"reflect"
	"slices"
	"sync"
)

const (
	hugePage  = 2 << 20
	arenaUnit = 16 << 10 // buffers begin at multiples of this, so they are aligned for direct writes
)

// Arena provides large buffers in huge pages, which a disk accesses as one memory segment instead of 512. They lie
// outside Go's heap, where the kernel would fill pages again that the runtime has freed and no longer counts.
//
// It is safe for concurrent use. A nil Arena provides nothing.
type Arena struct {
	mu      sync.Mutex
	size    int
	mapping []byte // nil before the first buffer and after the end
	mem     []byte // size bytes of mapping, beginning at a huge page
	free    []span // in ascending order; no two touch each other
	used    int    // bytes in buffers
	top     int    // no buffer has reached beyond this offset since the last Trim
	closed  bool
}

type span struct{ from, to int }

// NewArena returns an Arena of at most this many bytes. It takes memory only as buffers are used.
func NewArena(bytes int64) *Arena { return &Arena{size: int(bytes / hugePage * hugePage)} }

// Get returns n bytes with arbitrary contents, which the caller must pass to Put. It returns nil if the arena is full,
// or if n is below InPlaceMin. The caller then uses the heap.
func (a *Arena) Get(n int) []byte {
	if a == nil || n < InPlaceMin {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || (a.mapping == nil && !a.mapLocked()) {
		return nil
	}
	size := roundUp(n, arenaUnit)
	i := slices.IndexFunc(a.free, func(s span) bool { return s.to-s.from >= size }) // the lowest, so that Trim can free the rest
	if i < 0 {
		return nil
	}
	from := a.free[i].from
	a.free[i].from += size
	if a.free[i].from == a.free[i].to {
		a.free = slices.Delete(a.free, i, i+1)
	}
	a.used += size
	a.top = max(a.top, from+size)
	return a.mem[from : from+n : from+n]
}

func (a *Arena) mapLocked() bool {
	if a.size > 0 {
		a.mapping, a.mem = mapHugePages(a.size)
	}
	if a.mapping == nil {
		a.closed = true
		return false
	}
	a.free = []span{{0, a.size}}
	return true
}

// Put takes back a buffer, and reports whether it is one from Get. If so, the caller must not access it afterwards.
func (a *Arena) Put(b []byte) bool {
	if a == nil || cap(b) < InPlaceMin {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mem == nil {
		return false
	}
	offset := addressOf(b) - addressOf(a.mem) // wraps around for a lower address
	if offset >= uintptr(len(a.mem)) {
		return false
	}
	s := span{int(offset), int(offset) + roundUp(cap(b), arenaUnit)}
	i, _ := slices.BinarySearchFunc(a.free, s.from, func(f span, from int) int { return f.to - 1 - from })
	if i < len(a.free) && a.free[i].from < s.to {
		panic("vfsx: buffer returned twice")
	}
	a.used -= s.to - s.from
	first, end := i, i // the neighbors that s replaces
	if i > 0 && a.free[i-1].to == s.from {
		s.from, first = a.free[i-1].from, i-1
	}
	if i < len(a.free) && a.free[i].from == s.to {
		s.to, end = a.free[i].to, i+1
	}
	a.free = slices.Replace(a.free, first, end, s)
	a.unmapIfDoneLocked()
	return true
}

// Trim gives back the free pages above the highest buffer that was taken since the last call.
func (a *Arena) Trim() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.free {
		if from, to := roundUp(max(s.from, a.top), hugePage), s.to/hugePage*hugePage; from < to {
			discardPages(a.mem[from:to])
		}
	}
	a.top = 0
}

// Close ends the arena. Buffers stay valid until they are returned, because a drive that hangs may still read them.
func (a *Arena) Close() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	a.unmapIfDoneLocked()
}

func (a *Arena) unmapIfDoneLocked() {
	if a.closed && a.used == 0 && a.mapping != nil {
		unmapPages(a.mapping)
		a.mapping, a.mem, a.free = nil, nil, nil
	}
}

// addressOf takes the pointer of the first byte, because a slice in an interface would be allocated.
func addressOf(b []byte) uintptr { return reflect.ValueOf(&b[:1][0]).Pointer() }

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }
