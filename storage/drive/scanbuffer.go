package drive

import "cairn/storage/drive/vfsx"

// scanReadBytes is how much a scan reads at a time.
const scanReadBytes = 1 << 20

// scanBuffer reads an extent from the medium in long, consecutive pieces. Reading each header and payload on its own
// would cost a hard disk a rotation for every frame.
type scanBuffer struct {
	vfsx.File
	end    int64 // later bytes may still change
	off    int64 // of buf in the file
	buf    []byte
	failed int64 // before this offset, a long read has failed
}

// ReadAt implements io.ReaderAt. Near unreadable blocks it reads only p, so that they spoil no other frames.
func (b *scanBuffer) ReadAt(p []byte, off int64) (int, error) {
	to := off + int64(len(p))
	if !b.has(off, to) && off >= b.failed && to <= b.end {
		b.fill(off, min(max(to, off+scanReadBytes), b.end))
	}
	if b.has(off, to) {
		return copy(p, b.buf[off-b.off:]), nil
	}
	return b.readMedium(p, off)
}

func (b *scanBuffer) has(from, to int64) bool { return b.off <= from && to <= b.off+int64(len(b.buf)) }

func (b *scanBuffer) fill(from, to int64) {
	var kept []byte
	if b.has(from, from) {
		kept = b.buf[from-b.off:]
	}
	if int64(cap(b.buf)) < to-from {
		b.buf = make([]byte, to-from)
	}
	b.off, b.buf = from, b.buf[:to-from]
	rest := b.buf[copy(b.buf, kept):]
	if n, _ := b.readMedium(rest, to-int64(len(rest))); n < len(rest) {
		b.buf, b.failed = b.buf[:0], to
	}
}

func (b *scanBuffer) readMedium(p []byte, off int64) (int, error) {
	b.Forget(off, int64(len(p)))
	defer b.Forget(off, int64(len(p)))
	return b.File.ReadAt(p, off)
}
