package vfsx_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
)

func TestWriteVStoresAnyMixOfAlignedAndUnalignedBuffers(t *testing.T) {
	random, memory := rand.New(rand.NewPCG(seed.Of(t), 1)), testkit.Content(1, 3<<20)
	for range 10 {
		var bufs [][]byte
		total := int64(0)
		for range 1 + random.IntN(8) {
			size := []int{0, 120, 4096, vfsx.InPlaceMin, 349_568, 2 << 20}[random.IntN(6)]
			b := memory[64*random.IntN(128):][:size]
			gap := vfsx.AlignmentGap(total, b) * random.Int64N(2)
			bufs, total = append(bufs, make([]byte, gap), b), total+gap+int64(size)
		}
		bufs = append(bufs, make([]byte, -total&4095))
		name := filepath.Join(t.TempDir(), "file")
		f, err := vfsx.OS().CreateFile(name)
		testkit.Must(t, err)
		n, err := f.WriteV(0, bufs)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		if got, err := os.ReadFile(name); err != nil || n != int64(len(got)) || !bytes.Equal(got, slices.Concat(bufs...)) {
			t.Fatalf("after a write of %d bytes, the file has %d (%v), want exactly those of the buffers", n, len(got), err)
		}
	}
}
