package raftlog

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestTableFilesReadAndSyncLikePlainFiles writes and reads a table in random pieces. A sync must cover all bytes before
// it, and a read must return what the plain file returns.
func TestTableFilesReadAndSyncLikePlainFiles(t *testing.T) {
	for seed := range uint64(20) {
		r, fs := rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
		size := func() int { return 1 + r.IntN([]int{100, 9000, 9000, 3 * tableBufferBytes}[r.IntN(4)]) }
		f, err := fs.Create("1.sst", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		w, noise := newTableWriter(f, &Engine{pacer: new(pacer)}), rand.NewChaCha8([32]byte{byte(seed)})
		var all []byte
		complete := []func() error{w.Sync, w.SyncData, func() error { _, err := w.SyncTo(int64(len(all))); return err }, w.Close}
		for _, end := range complete {
			for range 1 + r.IntN(8) {
				p := make([]byte, size())
				noise.Read(p)
				all = append(all, p...)
				if n, err := w.Write(p); n != len(p) || err != nil {
					t.Fatalf("seed %d: wrote %d of %d bytes: %v", seed, n, len(p), err)
				}
			}
			if err := end(); err != nil {
				t.Fatal(err)
			}
			if info, err := fs.Stat("1.sst"); err != nil || info.Size() != int64(len(all)) {
				t.Fatalf("seed %d: the file has %d of %d bytes: %v", seed, info.Size(), len(all), err)
			}
		}
		if f, err = fs.Open("1.sst"); err != nil {
			t.Fatal(err)
		}
		reader := &tableReader{File: f}
		for i, at := 0, 0; i < 200; i++ {
			if at >= len(all) || r.IntN(6) == 0 {
				at = r.IntN(len(all))
			}
			p := make([]byte, size())
			want := all[at:min(at+len(p), len(all))]
			if n, err := reader.ReadAt(p, int64(at)); !bytes.Equal(p[:n], want) || (err != nil) != (len(want) < len(p)) {
				t.Fatalf("seed %d: %d bytes at %d of %d: got %d, %v", seed, len(p), at, len(all), n, err)
			}
			at += len(p)
		}
	}
}
