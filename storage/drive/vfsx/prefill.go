package vfsx

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// filler is not zero, because releases before 0.5.0 read a cipher block of zeros as unwritten, even if it begins with
	// data.
	filler = 0xff
	// prefillPiece is one page. Linux caches larger writes in large folios, and later writes each of them back as a whole.
	prefillPiece = 4 << 10
)

// Prefill writes filler to at least n bytes of f, from off to the end of a page, and returns the offset at which it
// stopped. After one sync, writes to this range change no metadata of the file system, unless it is copy-on-write.
//
// The position of Write does not change, and off must not be before it. The filler is not encrypted, because the data
// that replaces it would use the same key stream again. So readers must expect arbitrary bytes there.
func Prefill(f vfs.File, off, n int64) (end int64, err error) {
	var header int64
	if e, ok := f.(*encryptedFile); ok {
		f, header = e.File, fileHeaderBytes
	}
	page := bytes.Repeat([]byte{filler}, prefillPiece)
	for end = off; end < off+n && err == nil; {
		var written int
		written, err = f.WriteAt(page[(end+header)%prefillPiece:], end+header)
		end += int64(written)
	}
	return end, err
}
