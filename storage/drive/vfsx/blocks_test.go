package vfsx

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
)

func TestLongAlignedWritesReadBack(t *testing.T) {
	f, err := OS().CreateFile(filepath.Join(t.TempDir(), "extent"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	random, off := rand.NewChaCha8([32]byte{}), int64(4096)
	for _, size := range []int64{2<<20 + 4096, 8 << 20, 11<<20 - 4096} {
		data, back := make([]byte, size), make([]byte, size)
		_, _ = random.Read(data)
		if n, err := f.WriteV(off, slices.Collect(slices.Chunk(data, 262_275))); n != size || err != nil {
			t.Fatalf("wrote %d bytes (%v), want %d", n, err, size)
		}
		ReadAhead(f, off+1, size)
		if _, err := f.ReadAt(back, off); err != nil || !bytes.Equal(back, data) {
			t.Errorf("%d bytes read back differently (%v), want the written ones", size, err)
		}
		off += size
	}
}
