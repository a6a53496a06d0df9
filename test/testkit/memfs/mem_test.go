package memfs

import "testing"

func TestRenamedFileKeepsItsSpace(t *testing.T) {
	const size = 1 << 20
	mem := New()
	f, err := mem.Create("old", "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := mem.Rename("old", "new"); err != nil || mem.Used() < size {
		t.Errorf("after the rename (%v), %d bytes are in use, want at least %d", err, mem.Used(), size)
	}
}
