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
				if !ReadDirect(f, DirectRead{int64(off), memory[start : start+n]}) || !bytes.Equal(memory, want) {
					t.Fatalf("reading %d bytes at %d into memory at %d failed, or left wrong bytes", n, off, start)
				}
			}
		}
	}
	if ReadDirect(f, DirectRead{6 * page, memory[:11]}) {
		t.Error("a read beyond the end of the file succeeded")
	}
}

// readsRanges checks a direct read of count ranges, which have different alignments.
func readsRanges(t *testing.T, f File, content []byte, count int) {
	t.Helper()
	reads := make([]DirectRead, count)
	for i := range reads {
		reads[i] = DirectRead{int64(i * 5001), make([]byte, 3*directAlign+i)[i:]}
	}
	if !ReadDirect(f, reads...) {
		t.Fatalf("reading %d ranges failed", count)
	}
	for i, r := range reads {
		if !bytes.HasPrefix(content[r.Off:], r.Into) {
			t.Errorf("range %d of %d has wrong bytes", i, count)
		}
	}
}

func TestDirectReadOfSeveralRangesNeedsNoQueue(t *testing.T) {
	tier.CI(t)
	testkit.NeedDirectReads(t)
	content := testkit.Content(1, 100_000)
	f := openWith(t, t.TempDir(), content)
	f.(*osFile).direct.shared.queues.attempts.Store(queuesMax)
	readsRanges(t, f, content, 3)
}

func TestDirectReadsReuseOneQueueEvenAfterAFailure(t *testing.T) {
	tier.CI(t)
	testkit.NeedDirectReads(t)
	content := testkit.Content(1, 100_000)
	f := openWith(t, t.TempDir(), content)
	queues := &f.(*osFile).direct.shared.queues
	readsRanges(t, f, content, 2)
	if ReadDirect(f, DirectRead{0, make([]byte, 10)}, DirectRead{int64(len(content)) - 5, make([]byte, 10)}) {
		t.Error("a read beyond the end of the file succeeded")
	}
	readsRanges(t, f, content, queueDepth+2)
	if len(queues.free) == 0 {
		t.Skip("the system has no asynchronous I/O")
	}
	if got := queues.attempts.Load(); got != 1 {
		t.Errorf("%d queues were created, want 1", got)
	}
}

func TestQueueTakesAsManyReadsAsItHolds(t *testing.T) {
	tier.CI(t)
	f := openWith(t, t.TempDir(), make([]byte, directAlign)).(*osFile)
	queues := &f.direct.shared.queues
	q := queues.get()
	if q == nil {
		t.Skip("the system has no asynchronous I/O")
	}
	queues.free <- q
	reads := make([]blockRead, queueDepth+1)
	for i := range reads {
		reads[i] = newBlockRead(DirectRead{0, make([]byte, 1)}, new(overflow))
	}
	if got := queues.readTogether(-1, reads); got != 0 {
		t.Errorf("%d reads of a closed file were submitted", got)
	}
	if got := queues.readTogether(int(f.fd), reads); got != queueDepth || reads[got-1].got != directAlign {
		t.Errorf("%d reads were submitted, want %d complete ones", got, queueDepth)
	}
}

func TestFilesInMemoryHaveNoDirectReads(t *testing.T) {
	tier.CI(t)
	dir, err := os.MkdirTemp("/dev/shm", "vfsx")
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if ReadDirect(openWith(t, dir, []byte("x"))) {
		t.Error("a file in memory claims direct reads")
	}
}
