package checksum

import (
	"crypto/md5"
	"encoding"
	"encoding/binary"
	"hash"
	"slices"
	"sync"
)

// MD5AsideMin is the minimum size of a body whose hash gets a goroutine if there are no others to wait for.
const MD5AsideMin = 128 << 10

const (
	md5LargeMin   = 32 << 10 // minimum size of a body whose hash waits for others
	lanesMax      = 16       // hashes computed in parallel
	laneBlocksMax = 1024     // per lane and call, because nothing can interrupt the goroutine during a call
)

// MD5s computes the MD5 hashes of bodies. The MD5 of a single body is the most expensive hash and cannot be computed
// faster than one core allows. But several bodies can be hashed in parallel, in the lanes of vector registers, for
// little more than the cost of one. So the hash of a large body may wait until a goroutine needs its result. That
// goroutine then also computes the other waiting hashes. The zero value is ready for use. MD5s is safe for concurrent
// use.
type MD5s struct {
	Standard bool // every hash is computed individually, by the standard library

	mu       sync.Mutex
	computed *sync.Cond // signals progress of a hash; nil before the first large hash is created
	large    int        // number of hashes of large bodies in use
	waiting  []*MD5     // hashes with a queue that no goroutine is processing
}

// MD5 is the hash of one body. Only one goroutine may use it. It must be released when it is no longer needed.
type MD5 struct {
	from  *MD5s
	sum   hash.Hash
	size  int64 // bytes in sum
	large bool
	aside bool // see MD5AsideMin

	// Guarded by from.mu. While busy is true, sum and size belong to the goroutine that computes the hash.
	queue [][]byte // added, but not in sum yet
	added int64    // bytes, including those in sum
	done  int64    // bytes in sum at the last update
	busy  bool
}

// New returns the hash of a body of about size bytes.
func (m *MD5s) New(size int64) *MD5 {
	h := &MD5{from: m, sum: md5.New(), large: size >= md5LargeMin && !m.Standard, aside: size >= MD5AsideMin}
	if h.large {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.large++
		if m.computed == nil {
			m.computed = sync.NewCond(&m.mu)
		}
	}
	return h
}

// Add appends p, which must not change until Settle or Drop allows it. Add returns the total number of bytes added so
// far.
func (h *MD5) Add(p []byte) int64 {
	if !h.large || !h.defers(p) {
		h.write(p)
		h.added, h.done = h.size, h.size
	}
	return h.added
}

// defers queues p, unless there are too few other hashes to share the work with and the body is short.
func (h *MD5) defers(p []byte) bool {
	m := h.from
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(h.queue) == 0 && !h.busy && m.large < md5LanesFrom() {
		if !h.aside {
			return false
		}
		h.busy = true
		go h.drain()
	}
	h.added += int64(len(p))
	if h.queue = append(h.queue, p); len(h.queue) == 1 && !h.busy {
		m.waiting = append(m.waiting, h)
	}
	return true
}

// drain hashes the queue on another core while the upload continues, because MD5 is nearly half of its work. It stops
// when there are enough hashes for the lanes. The caller has set busy.
func (h *MD5) drain() {
	m := h.from
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(h.queue) > 0 && m.large < md5LanesFrom() {
		p := h.queue[0]
		h.queue = h.queue[1:]
		m.mu.Unlock()
		h.write(p)
		m.mu.Lock()
		h.done = h.size
		m.computed.Broadcast()
	}
	if h.busy = false; len(h.queue) > 0 {
		m.waiting = append(m.waiting, h)
	}
	m.computed.Broadcast()
}

func (h *MD5) write(p []byte) {
	h.sum.Write(p)
	h.size += int64(len(p))
}

// Settle returns when the first n bytes, or all added bytes, are in the hash. Their buffers may then be reused.
func (h *MD5) Settle(n int64) {
	if !h.large {
		return
	}
	m := h.from
	m.mu.Lock()
	defer m.mu.Unlock()
	for h.done < min(n, h.added) {
		if h.busy {
			m.computed.Wait()
			continue
		}
		var b md5Batch
		b.takeLocked(h)
		m.mu.Unlock()
		b.compute()
		m.mu.Lock()
		b.returnLocked()
		m.computed.Broadcast()
	}
}

// Drop returns when no added buffer is needed any more, and skips as much of the work as possible. After that, the
// value of the hash is meaningless.
func (h *MD5) Drop() {
	if !h.large {
		return
	}
	m := h.from
	m.mu.Lock()
	defer m.mu.Unlock()
	for h.busy {
		m.computed.Wait()
	}
	h.forgetLocked()
}

func (h *MD5) forgetLocked() {
	h.added = h.done
	if len(h.queue) > 0 {
		h.queue = nil
		h.from.waiting = slices.DeleteFunc(h.from.waiting, func(w *MD5) bool { return w == h })
	}
}

// Sum returns the hash of all added bytes.
func (h *MD5) Sum() (sum [md5.Size]byte) {
	h.Settle(h.added)
	h.sum.Sum(sum[:0])
	return sum
}

// Release releases the hash. It must not be used afterwards.
func (h *MD5) Release() {
	if !h.large {
		return
	}
	h.Drop()
	h.large = false
	h.from.mu.Lock()
	defer h.from.mu.Unlock()
	h.from.large--
}

// md5Batch is the work of one goroutine that needs a hash. The first lane is its own.
type md5Batch struct {
	n     int
	lanes [lanesMax]md5Lane
	state [4][lanesMax]uint32
}

type md5Lane struct {
	h      *MD5
	work   [][]byte
	loaded bool // the batch contains the state of the hash, not the hash itself
}

// takeLocked takes h and as many other hashes as there are lanes, starting with those that have waited longest.
func (b *md5Batch) takeLocked(h *MD5) {
	b.add(h)
	m := h.from
	m.waiting = slices.DeleteFunc(m.waiting, func(w *MD5) bool {
		if w != h && b.n < lanesMax {
			b.add(w)
		}
		return w.busy
	})
}

func (b *md5Batch) add(h *MD5) {
	b.lanes[b.n] = md5Lane{h: h, work: h.queue}
	b.n++
	h.queue, h.busy = nil, true
}

// returnLocked puts the remaining work before the data that was added in the meantime.
func (b *md5Batch) returnLocked() {
	for i := range b.lanes[:b.n] {
		l := &b.lanes[i]
		l.h.busy, l.h.done = false, l.h.size
		if l.h.queue = append(l.work, l.h.queue...); len(l.h.queue) > 0 {
			l.h.from.waiting = append(l.h.from.waiting, l.h)
		}
	}
}

// compute completes the first lane. It advances the other lanes as far as possible in that time.
func (b *md5Batch) compute() {
	var from [lanesMax]*byte
	for b.ready(0) {
		live, blocks := 0, laneBlocksMax
		for i := range b.lanes[:b.n] {
			from[i] = &b.lanes[0].work[0][0] // placeholder for a lane without work: its result is not used
			if b.ready(i) {
				from[i] = &b.lanes[i].work[0][0]
				live, blocks = live+1, min(blocks, len(b.lanes[i].work[0])/md5.BlockSize)
			}
		}
		if live < md5LanesFrom() {
			break
		}
		for i := b.n; i < len(from); i++ {
			from[i] = from[0]
		}
		md5Lanes(&b.state, &from, b.n, blocks)
		for i := range b.lanes[:b.n] {
			if l := &b.lanes[i]; l.loaded {
				l.work[0] = l.work[0][blocks*md5.BlockSize:]
				l.h.size += int64(blocks * md5.BlockSize)
			}
		}
	}
	for i := range b.lanes[:b.n] {
		b.unload(i)
	}
	for _, p := range b.lanes[0].work {
		b.lanes[0].h.write(p)
	}
	b.lanes[0].work = nil
}

// ready reports whether lane i has whole blocks to process and its state is loaded. It hashes shorter data, and data
// that begins within a block, itself.
func (b *md5Batch) ready(i int) bool {
	l := &b.lanes[i]
	for len(l.work) > 0 {
		p := l.work[0]
		if len(p) >= md5.BlockSize && l.h.size%md5.BlockSize == 0 {
			b.load(i)
			return true
		}
		b.unload(i)
		l.h.write(p)
		l.work = l.work[1:]
	}
	b.unload(i)
	return false
}

// Layout of the state that crypto/md5 marshals between two blocks (encoding.BinaryMarshaler): 4 bytes, the state as 4
// numbers, a block, the length.
const (
	md5Mark  = 4
	md5Bytes = md5Mark + 4*4 + md5.BlockSize + 8
)

func (b *md5Batch) load(i int) {
	l := &b.lanes[i]
	if l.loaded {
		return
	}
	var room [md5Bytes]byte
	was, err := l.h.sum.(encoding.BinaryAppender).AppendBinary(room[:0])
	if err != nil || len(was) != md5Bytes {
		panic("checksum: crypto/md5 has changed") // tests fail if cairn is built with such a version of Go
	}
	for j := range b.state {
		b.state[j][i] = binary.BigEndian.Uint32(was[md5Mark+4*j:])
	}
	l.loaded = true
}

func (b *md5Batch) unload(i int) {
	l := &b.lanes[i]
	if !l.loaded {
		return
	}
	var room [md5Bytes]byte
	is, err := l.h.sum.(encoding.BinaryAppender).AppendBinary(room[:0]) // for the mark
	for j := range b.state {
		binary.BigEndian.PutUint32(is[md5Mark+4*j:], b.state[j][i])
	}
	binary.BigEndian.PutUint64(is[md5Bytes-8:], uint64(l.h.size))
	if err != nil || l.h.sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(is) != nil {
		panic("checksum: crypto/md5 has changed")
	}
	l.loaded = false
}
