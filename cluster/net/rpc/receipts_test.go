package rpc

import (
	"slices"
	"testing"
)

func TestReceiptsInterruptNoFrameAndNoBlockOfHeaders(t *testing.T) {
	frame := func(kind, flags byte, length int) []byte {
		return append([]byte{0, byte(length >> 8), byte(length), kind, flags, 0, 0, 0, 1}, make([]byte, length)...)
	}
	var stream []byte
	gaps := map[int]bool{}
	for _, whole := range [][]byte{frame(4, 0, 0), frame(0, 0, 300), slices.Concat(frame(1, 0, 5), frame(9, 0, 2), frame(9, 4, 1)), frame(1, 5, 3), []byte(receiptFrame)} {
		stream = append(stream, whole...)
		gaps[len(stream)] = true
	}
	for size := 1; size <= len(stream); size++ {
		var f frameCursor
		at := 0
		for piece := range slices.Chunk(stream, size) {
			f.advance(piece)
			if at += len(piece); f.between() != gaps[at] {
				t.Fatalf("writes of %d bytes: a receipt is allowed at %d: %v, want %v", size, at, f.between(), gaps[at])
			}
		}
	}
}
