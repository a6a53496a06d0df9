package checksum

const (
	blockBytes    = 64   // of MD5 and of SHA-256
	lanesMax      = 16   // hashes computed in parallel
	laneBlocksMax = 1024 // per lane and call, because nothing can interrupt the goroutine during a call
)

// laneStates contains the states of hashes, one per column. MD5 uses only the first four rows.
type laneStates [wordsMax][lanesMax]uint32

// batch contains the digests that one goroutine advances together.
type batch struct {
	n     int
	lanes [lanesMax]lane
}

// lane is a digest with the rest of its first piece.
type lane struct {
	digest *Digest
	piece
}

// step advances every lane: by the same number of blocks, or to the end of its piece if that has no whole block.
func (b *batch) step() {
	var md5s, shas group
	blocks := laneBlocksMax
	for i := range b.lanes[:b.n] {
		l := &b.lanes[i]
		l.align()
		if len(l.data) == 0 {
			continue
		}
		blocks = min(blocks, len(l.data)/blockBytes)
		md5s.add(&l.digest.md5, l.data)
		if l.forSHA {
			shas.add(&l.digest.sha, l.data)
		}
	}
	n := blocks * blockBytes
	if md5s.n < md5LanesFrom() {
		md5s.writeEach(n)
	} else {
		md5s.load()
		md5Lanes(&md5s.states, &md5s.from, md5s.n, blocks)
		md5s.store(n)
	}
	if shas.n < sha256LanesFrom() {
		shas.writeEach(n)
	} else {
		shas.load()
		sha256Lanes(&shas.states, &shas.from, shas.n, blocks)
		shas.store(n)
	}
	for i := range b.lanes[:b.n] {
		if l := &b.lanes[i]; len(l.data) > 0 {
			l.data = l.data[n:]
		}
	}
}

// align hashes the bytes before the next whole block of the body, or all of them if the piece has none.
func (l *lane) align() {
	n := int(-l.digest.md5.size & (blockBytes - 1))
	if len(l.data) < n+blockBytes {
		n = len(l.data)
	}
	if n == 0 {
		return
	}
	l.digest.md5.write(l.data[:n])
	if l.forSHA {
		l.digest.sha.write(l.data[:n])
	}
	l.data = l.data[n:]
}

// group contains the hashes of one algorithm in a batch, and their next bytes.
type group struct {
	n      int
	hashes [lanesMax]*resumable
	data   [lanesMax][]byte
	states laneStates
	from   [lanesMax]*byte
}

func (g *group) add(h *resumable, data []byte) {
	g.hashes[g.n], g.data[g.n] = h, data
	g.n++
}

// writeEach hashes n bytes for one hash after the other.
func (g *group) writeEach(n int) {
	for i, h := range g.hashes[:g.n] {
		h.write(g.data[i][:n])
	}
}

// load fills states and from.
func (g *group) load() {
	for i := range g.from {
		g.from[i] = &g.data[min(i, g.n-1)][0] // lanes without a hash repeat the last one's data
	}
	for i, h := range g.hashes[:g.n] {
		for row, word := range h.suspend() {
			g.states[row][i] = word
		}
	}
}

// store returns the states to the hashes, after n more bytes.
func (g *group) store(n int) {
	for i, h := range g.hashes[:g.n] {
		for row := range h.words {
			h.words[row] = g.states[row][i]
		}
		h.size += int64(n)
	}
}
