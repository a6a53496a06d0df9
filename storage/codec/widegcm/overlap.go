package widegcm

import "reflect"

// checkOverlap panics where the standard library does: the output may share memory with the input only if both begin at
// the same address, and never with the additional data. Otherwise, wrong bytes would get a valid tag.
func checkOverlap(out, in, additional []byte) {
	if overlap(out, in) && &out[0] != &in[0] {
		panic("widegcm: invalid buffer overlap of output and input")
	}
	if overlap(out, additional) {
		panic("widegcm: invalid buffer overlap of output and additional data")
	}
}

func overlap(a, b []byte) bool {
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	x, y := reflect.ValueOf(&a[0]).Pointer(), reflect.ValueOf(&b[0]).Pointer()
	return x < y+uintptr(len(b)) && y < x+uintptr(len(a))
}
