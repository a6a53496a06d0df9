//go:build linux

package main

// withoutAVX512 hides AVX-512 from Go's runtime and from golang.org/x/sys/cpu. test/bench/README.md lists the code that
// still uses it. cpu.vpclmulqdq=off would also reach Go's CRC32, but hide the 256-bit form of that instruction as well.
const withoutAVX512 = "GODEBUG=cpu.avx512f=off,cpu.avx512cd=off,cpu.avx512bw=off,cpu.avx512dq=off,cpu.avx512vl=off"

// processorTitle names a kind of processor.
func processorTitle(avx512 bool) string {
	if avx512 {
		return "With AVX-512"
	}
	return "Without AVX-512"
}
