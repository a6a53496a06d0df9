package vfsx

// overflow takes the parts of a direct read that do not fit into the whole pages of the caller's buffer. That is at most
// three pages: one for each end of the buffer, and one for the bytes before the range. The fourth allows for alignment.
type overflow [4 * directAlign]byte

// blockRead reads the blocks that contain a range, mostly into the whole pages of the range's own memory. So it needs no
// second buffer of that size.
type blockRead struct {
	into              []byte
	from              int64  // offset of the first block
	lead              int    // bytes of that block before the range
	head, pages, tail []byte // receive the blocks in this order; head is empty if lead is 0
	got               int    // bytes that have arrived
}

func newBlockRead(r DirectRead, spare *overflow) blockRead {
	lead, ends := int(r.Off%directAlign), wholePages(spare[:])
	b := blockRead{into: r.Into, from: r.Off - int64(lead), lead: lead, pages: wholePages(r.Into)}
	b.head = ends[:roundUp(lead, directAlign)]
	b.tail = ends[len(b.head) : roundUp(lead+len(r.Into), directAlign)-len(b.pages)]
	return b
}

func (b *blockRead) buffers() [][]byte { return [][]byte{b.head, b.pages, b.tail} }

// finish moves the bytes to their place, and reports whether all have arrived. The pages are already there if the range
// and its memory have no AlignmentGap.
func (b *blockRead) finish() bool {
	if b.got < b.lead+len(b.into) {
		return false
	}
	first := min(len(b.head)-b.lead, len(b.into))
	moved := copy(b.into[first:], b.pages)
	copy(b.into, b.head[b.lead:])
	copy(b.into[first+moved:], b.tail)
	return true
}

func (f *osFile) readDirect(reads []DirectRead) bool {
	fd := f.direct.acquire(f)
	if fd < 0 {
		return false
	}
	defer f.direct.release()
	shared, blocks := f.direct.shared, make([]blockRead, len(reads))
	for i, r := range reads {
		spare := shared.overflows.Get().(*overflow)
		defer shared.overflows.Put(spare)
		blocks[i] = newBlockRead(r, spare)
	}
	submitted := shared.queues.readTogether(fd, blocks)
	for i := range blocks {
		b := &blocks[i]
		if i >= submitted {
			b.got, _ = blockingPreadv(fd, b.buffers(), b.from) // ReadAt will report the error
		}
		if !b.finish() {
			return false
		}
	}
	return true
}

// wholePages returns the longest part of b that begins and ends at a page.
func wholePages(b []byte) []byte {
	gap := int(-addressOf(b) % directAlign)
	b = b[min(gap, len(b)):]
	return b[:len(b)/directAlign*directAlign]
}
