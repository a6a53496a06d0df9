package vfsx

import "reflect"

const (
	directAlign = 4096 // alignment of offsets, lengths and memory for direct writes, sufficient for every disk in use

	// InPlaceMin is the size from which WriteV may pass a buffer to the disk without copying it.
	InPlaceMin = 128 << 10
)

// AlignmentGap returns how far after off a buffer must lie in a file, so that its pages in memory coincide with the
// blocks of the file. The result is less than 4096.
func AlignmentGap(off int64, b []byte) int64 {
	return (int64(reflect.ValueOf(b).Pointer()) - off) & (directAlign - 1)
}
