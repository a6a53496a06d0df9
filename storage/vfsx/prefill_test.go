package vfsx

import (
	"bytes"
	"io"
	"testing"

	"cairn/cluster/seal"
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
	mem := NewMem()
	check(nil, mem.MkdirAll("d", 0o755))
	fs, err := NewEncrypted(mem, EncryptedConfig{
		Dirs: []EncryptedDir{{Path: "d", Files: []string{"wal"}}}, Write: true, Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil },
	})
	check(fs, err)
	check(fs.Lock("d/lock"))
	f, err := fs.Create("d/wal", "")
	check(f, err)
	want := make([]byte, cipherBlock+1)
	f.(*encryptedFile).header.stream(cipherBlock).XORKeyStream(want[cipherBlock:], want[cipherBlock:])
	check(f.Write(want))
	if end, err := Prefill(f, int64(len(want)), 5000); err != nil || end != 2*prefillPiece-fileHeaderBytes {
		t.Fatalf("the filler ends at %d: %v", end, err)
	}
	r, err := fs.Open("d/wal")
	check(r, err)
	if got, err := io.ReadAll(r); err != nil || !bytes.HasPrefix(got, want) {
		t.Errorf("got %.17x, want %x: %v", got, want, err)
	}
}
