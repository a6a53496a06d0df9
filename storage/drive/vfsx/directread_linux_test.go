package vfsx

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func openWith(t *testing.T, dir string, content []byte) File {
	t.Helper()
	name := filepath.Join(dir, "f")
	testkit.Must(t, os.WriteFile(name, content, 0o600))
	f, err := OS().OpenFile(name)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestDirectReadFillsExactlyItsBufferAtAnyAlignment(t *testing.T) {
	tier.CI(t)
	testkit.NeedDirectReads(t)
	const page = directAlign
	content := testkit.Content(1, 6*page+10)
	f := openWith(t, t.TempDir(), content)
	memory := wholePages(make([]byte, 9*page))
	for _, start := range []int{0, 1, page - 1} {
		for _, n := range []int{1, page, 2*page - 2, 3*page - 2, 4*page + 1} {
			for _, off := range []int{0, 1, page - 1, len(content) - n} {
				clear(memory)
				want := make([]byte, len(memory))
				copy(want[start:], content[off:off+n])
				if !ReadDirect(f, memory[start:start+n], int64(off)) || !bytes.Equal(memory, want) {
					t.Fatalf("reading %d bytes at %d into memory at %d failed, or left wrong bytes", n, off, start)
				}
			}
		}
	}
	if ReadDirect(f, memory[:11], 6*page) {
		t.Error("a read beyond the end of the file succeeded")
	}
}

func TestFilesInMemoryHaveNoDirectReads(t *testing.T) {
	tier.CI(t)
	dir, err := os.MkdirTemp("/dev/shm", "vfsx")
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if ReadDirect(openWith(t, dir, []byte("x")), nil, 0) {
		t.Error("a file in memory claims direct reads")
	}
}
