package vfsx

import (
	"bytes"
	"runtime"
	"testing"
)

func TestArenaBuffersAreSeparateAndOutsideTheHeap(t *testing.T) {
	const size = 8 << 20
	a := NewArena(size)
	defer a.Close()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var all [][]byte
	for i := 0; ; i++ {
		b := a.Get(InPlaceMin + i*50_001)
		if b == nil {
			break
		}
		for j := range b {
			b[j] = byte(i)
		}
		all = append(all, b)
	}
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; len(all) < 10 || grown > size/2 {
		t.Fatalf("got %d buffers and %d bytes of heap, want at least 10 outside of it", len(all), grown)
	}
	for first := range 2 { // every other one, so that the rest must merge with both neighbors
		for i := first; i < len(all); i += 2 {
			b := all[i]
			if bytes.Count(b, []byte{byte(i)}) != len(b) || AlignmentGap(0, b) != 0 || !a.Put(b[:1]) {
				t.Errorf("buffer %d was overwritten, is not aligned, or was not taken back", i)
			}
		}
	}
	if whole := a.Get(size); whole == nil || !a.Put(whole) {
		t.Error("the free space has stayed in pieces")
	}
	if a.Put(make([]byte, InPlaceMin)) || a.Get(InPlaceMin-1) != nil {
		t.Error("the arena has taken a buffer of the heap, or provided a small one")
	}
}

func TestArenaGivesBackIdlePagesAndKeepsBuffersInUse(t *testing.T) {
	a := NewArena(3 * hugePage)
	idle, held := a.Get(2*hugePage), a.Get(hugePage)
	idle[0], held[0] = 1, 2
	a.Put(idle)
	a.Trim()
	if idle[0] != 1 {
		t.Error("pages were given back although they were used since the last trim")
	}
	a.Trim()
	if idle[0] != 0 || held[0] != 2 {
		t.Errorf("after a trim, the idle buffer has %d and the held one %d, want 0 and 2", idle[0], held[0])
	}
	a.Close()
	if held[0] != 2 || a.Get(hugePage) != nil || !a.Put(held) {
		t.Error("a closed arena must keep its buffers until they return, and provide no others")
	}
	if a.mapping != nil {
		t.Error("the memory is still mapped after the last buffer has returned")
	}
}
