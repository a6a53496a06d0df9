package vfsx_test

import (
	"bytes"
	"io"
	"testing"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// The data ends with the first byte of a cipher block, and this byte is zero on the drive. Zeros after it would make
// the block look unwritten to releases before 0.5.0.
func TestPrefillKeepsTheLastEncryptedByte(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mem := memfs.New()
	check(nil, mem.MkdirAll("d", 0o755))
	fs, err := vfsx.NewEncrypted(mem, vfsx.EncryptedConfig{
		Dirs: []vfsx.EncryptedDir{{Path: "d", Files: []string{"wal"}}}, Write: true,
		Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil },
	})
	check(fs, err)
	check(fs.Lock("d/lock"))
	f, err := fs.Create("d/wal", "")
	check(f, err)
	want := make([]byte, vfsx.CipherBlock+1)
	f.(*vfsx.EncryptedFile).XORKeyStream(vfsx.CipherBlock, want[vfsx.CipherBlock:])
	check(f.Write(want))
	if end, err := vfsx.Prefill(f, int64(len(want)), 5000); err != nil || end != 2*vfsx.PrefillPiece-vfsx.FileHeaderBytes {
		t.Fatalf("the filler ends at %d: %v", end, err)
	}
	r, err := fs.Open("d/wal")
	check(r, err)
	if got, err := io.ReadAll(r); err != nil || !bytes.HasPrefix(got, want) {
		t.Errorf("got %.17x, want %x: %v", got, want, err)
	}
}
