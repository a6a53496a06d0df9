package vfsx

// overflow takes the part of a direct read that does not fit into the whole pages of the caller's buffer. That is at most
// three pages: one for each end of the buffer, and one for the bytes before the range. The fourth allows for alignment.
type overflow [4 * directAlign]byte

// readDirect reads the blocks that contain the range into the whole pages of p, and then moves the bytes to their
// place. So it needs no second buffer of that size.
func (f *osFile) readDirect(p []byte, off int64) bool {
	fd := f.direct.acquire(f)
	if fd < 0 {
		return false
	}
	defer f.direct.release()
	if len(p) == 0 {
		return true
	}
	spare := f.direct.shared.overflows.Get().(*overflow)
	defer f.direct.shared.overflows.Put(spare)
	lead := int(off % directAlign)
	pages := wholePages(p)
	rest := wholePages(spare[:])[:roundUp(lead+len(p), directAlign)-len(pages)]
	n, err := blockingPreadv(fd, [][]byte{pages, rest}, off-int64(lead))
	if err != nil || n < lead+len(p) {
		return false
	}
	if len(pages) == 0 {
		copy(p, rest[lead:])
		return true
	}
	moved := copy(p, pages[lead:])
	copy(p[moved:], rest)
	return true
}

// wholePages returns the longest part of b that begins and ends at a page.
func wholePages(b []byte) []byte {
	gap := int(-addressOf(b) % directAlign)
	b = b[min(gap, len(b)):]
	return b[:len(b)/directAlign*directAlign]
}
