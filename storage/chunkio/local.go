package chunkio

// substituteReadsMax is the number of reads in progress from which a local drive no longer replaces remote ones. If
// most clients use one node, its drives would otherwise limit all reads.
const substituteReadsMax = 8

// preferLocal decides which data shards of a chunk a client's read computes instead of fetching them: for each parity
// shard in this process, the data shard that is farthest away. Decoding a shard costs about a tenth of the CPU time
// that two nodes need to transfer it. The decision holds for the entire chunk, because runs request many stripes at
// once.
func (r *reader) preferLocal(c *readChunk) {
	l, p := c.layout, r.plane
	if l.Scheme.K == 1 || r.copying || r.scarce || r.left < int64(l.StripeLen(0)) {
		return
	}
	k := int(l.Scheme.K)
	for parity := k; parity < l.Scheme.Shards(); parity++ {
		d := c.group.drives[parity]
		if p.cfg.Distance(d.id) > 0 || d.reading.Load() >= substituteReadsMax || p.preference(c, parity) != good {
			continue
		}
		far, distance := -1, 0
		for i := range k {
			if n := p.cfg.Distance(c.group.drives[i].id); n > distance && c.replaced&(1<<i) == 0 {
				far, distance = i, n
			}
		}
		if far < 0 {
			return
		}
		c.replaced, c.standIns = c.replaced|1<<far, c.standIns|1<<parity
	}
}

// computes reports whether the read computes data shard i although its drive is in order. Only entire stripes qualify,
// because decoding needs the same columns of all other shards.
func (s *stripeRead) computes(i int) bool {
	l := s.chunk.layout
	return s.chunk.replaced&(1<<i) != 0 && s.from == 0 && s.to == l.StripeLen(s.stripe) && len(s.wants) == int(l.Scheme.K)
}
