package sigv4

import (
	"crypto/sha256"
	"hash"

	"cairn/storage/codec/checksum"
)

// laterMin is the minimum size in bytes of a chunk whose data is verified later, so that few chunks must be remembered.
const laterMin = 8 << 10

// later contains the chunks that Saw must verify. Hashing many adjacent chunks together takes a fraction of the time of
// hashing them one after the other.
type later struct {
	on    bool
	due   []dueChunk // in order
	sha   hash.Hash  // of the first chunk, if a part of it has been passed to Saw
	begun bool
	wrong error
}

// dueChunk is a chunk whose data has been read but not passed to Saw yet. It can also represent several chunks that
// need no verification.
type dueChunk struct {
	left        int64 // bytes that have not been passed to Saw yet
	proven      bool
	prev, given [64]byte // signatures: that of the previous chunk, and its own as sent
}

// Later makes Saw verify the data of chunks instead of Read. The caller must pass all data from Read to Saw, in order,
// before it reads on to the end. Later reports whether there is anything to verify. Call it before the first Read.
func (c *ChunkReader) Later() bool {
	c.later.on = c.signed
	return c.signed
}

// owes records the chunk that begins and reports whether its data will be verified later.
func (c *ChunkReader) owes(size int64) bool {
	l := &c.later
	if !l.on || size == 0 {
		return false
	}
	if size < laterMin {
		if n := len(l.due); n > 0 && l.due[n-1].proven {
			l.due[n-1].left += size
		} else {
			l.due = append(l.due, dueChunk{left: size, proven: true})
		}
		return false
	}
	l.due = append(l.due, dueChunk{left: size, prev: c.seed.signature, given: c.given})
	return true
}

// Saw verifies chunks by their data. Read returns the errors.
func (c *ChunkReader) Saw(p []byte) {
	l := &c.later
	for l.wrong == nil && len(p) > 0 {
		if len(l.due) == 0 {
			l.wrong = incomplete("More data was proven than the chunks have")
			return
		}
		d := &l.due[0]
		n := min(int64(len(p)), d.left)
		switch {
		case d.proven:
		case !l.begun && n == d.left:
			n = int64(c.sawWhole(p))
			p = p[n:]
			continue
		default:
			if l.sha == nil {
				l.sha = sha256.New()
			}
			l.begun = true
			l.sha.Write(p[:n])
		}
		p = p[n:]
		if d.left -= n; d.left > 0 {
			continue
		}
		if !d.proven {
			var sum [sha256.Size]byte
			l.sha.Sum(sum[:0])
			c.settle(d, &sum)
			l.sha.Reset()
			l.begun = false
		}
		l.due = l.due[:copy(l.due, l.due[1:])]
	}
}

// sawWhole verifies the first chunk, which p contains completely, together with the following chunks of the same length
// that are also complete. It returns the number of bytes in these chunks.
func (c *ChunkReader) sawWhole(p []byte) int {
	const most = 16
	var data [most][]byte
	var sums [most][sha256.Size]byte
	due, n := c.later.due, 0
	size := int(due[0].left)
	for ; n < min(most, len(due), len(p)/size) && !due[n].proven && due[n].left == due[0].left; n++ {
		data[n] = p[n*size : (n+1)*size]
	}
	if c.Standard {
		for i := range n {
			sums[i] = sha256.Sum256(data[i])
		}
	} else {
		checksum.SHA256Each(sums[:n], data[:n])
	}
	for i := range n {
		c.settle(&due[i], &sums[i])
	}
	c.later.due = due[:copy(due, due[n:])]
	return n * size
}

// settle compares the signature of a chunk with the one that results from its data.
func (c *ChunkReader) settle(d *dueChunk, sum *[sha256.Size]byte) {
	now := c.seed.signature // of the chunk that was read last
	c.seed.signature = d.prev
	if err := c.proveSum(sum, d.given[:]); err != nil && c.later.wrong == nil {
		c.later.wrong = err
	}
	c.seed.signature = now
}
