package chunkio

import (
	"errors"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// runReader is an optional capability of a store on another node. It sends the shards of many stripes in response to
// one request, as fast as they are read.
type runReader interface {
	// ReadRun begins to read n bytes of a shard, and the same number from the shard with the same index in each of the
	// following count-1 stripes. next fills p with the next data, which must be whole blocks of storage.BlockBytes or
	// extend to the end of a shard's bytes. It waits at most for the time within. end must be called. After an error of
	// next, only end may be called.
	//
	// If ReadRun returns nil, it is not possible now, and ReadAt must be used. The error Closed means that the stream
	// ended, and that ReadAt returns the reason.
	ReadRun(id storage.ShardID, n, count int, trust storage.Trust) (next func(p []byte, within time.Duration) error, end func())
}

// run delivers one shard of a chunk, stripe after stripe. The reader takes the data when it would wait for it
// anyway, so no goroutine is needed.
type run struct {
	chunk  storage.ChunkID
	index  int
	stripe int // the next one
	until  int // end of the run (exclusive)
	next   func(p []byte, within time.Duration) error
	end    func()
	local  bool // it reads the page cache of this machine
}

// runFor returns the run that delivers a wanted part of a piece, which begins at the current offset of the read, or nil
// if there is none. Runs consist of entire shards in entire stripes. Local ones include a shorter last stripe, if the
// read needs all of it.
func (r *reader) runFor(pc *piece, w *wanted) *run {
	l := pc.chunk.layout
	stripes, shardLen := int(l.Length/int64(l.StripeBytes)), l.ShardLen(0)
	upTo := min((w.index+1)*shardLen, l.StripeBytes) // the shard is needed for stripes that are read up to this offset
	if w.index < int(l.Scheme.K) {
		shardLen = upTo - w.index*shardLen
	}
	if r.runless || r.lane >= background || r.copying || pc.chunk.replaced&(1<<w.index) != 0 || w.lo != 0 {
		return nil
	}
	if pc.stripe < stripes && w.hi != shardLen {
		return nil
	}
	for at, n := range r.runs {
		if n.chunk != pc.chunk.id || n.index != w.index || n.stripe == n.until || (n.local && pc.chunk.uncached) {
			continue
		}
		if n.stripe == pc.stripe {
			n.stripe++
			return n
		}
		n.end() // a stripe was read in another way
		r.runs = slices.Delete(r.runs, at, at+1)
		break
	}
	now, before := placement.DriveAt(&pc.chunk.group.pg, w.index)
	if (!before.IsZero() && before != now) || pc.stripe >= stripes {
		return nil
	}
	behind := r.off + r.left - int64(upTo) // number of wanted bytes after this shard of the chunk's first stripe
	until := min(stripes, int(behind/int64(l.StripeBytes))+1)
	id := pc.shardID(w.index)
	n := &run{chunk: pc.chunk.id, index: w.index, stripe: pc.stripe + 1, until: until}
	trust := r.trustFor(pc.chunk, w.index)
	switch store := r.plane.cfg.Store(now).(type) {
	case runReader:
		n.next, n.end = store.ReadRun(id, w.hi, until-pc.stripe, trust)
	case storage.CachedRunReader:
		if r.off+r.left >= l.Length {
			n.until = l.Stripes()
		}
		if !pc.chunk.uncached {
			n.next, n.end, n.local = store.ReadCachedRun(id, n.until-pc.stripe, trust >= storage.Authenticated), func() {}, true
		}
	}
	if n.next == nil {
		return nil
	}
	// A long object has thousands of chunks. The pieces that still need a local run refer to it themselves.
	r.runs = slices.DeleteFunc(r.runs, func(old *run) bool { return old.local && old.chunk != n.chunk })
	r.runs = append(r.runs, n)
	return n
}

// trustFor returns how much protection a run of shard i can do without. Parity keeps all of it: see Authenticating.
func (r *reader) trustFor(c *readChunk, i int) storage.Trust {
	switch {
	case !r.authenticating || i >= int(c.layout.Scheme.K):
		return storage.Protected
	case c.ref.Encrypted() && !c.group.rotating.has(i): // a hard disk would need another seek for the first shard
		return storage.Encrypted
	}
	return storage.Authenticated
}

func (r *reader) endRuns() {
	for _, n := range r.runs {
		n.end()
	}
	r.runs = nil
}

// take reads the data of the stripe that runs deliver. If a run fails, its drive is read in the usual way. If the run
// was late, this read counts as late from the beginning.
func (s *stripeRead) take() {
	began, after := time.Now(), s.r.hedgeAfter()
	for _, f := range s.fetches {
		if f.run == nil {
			continue
		}
		err := f.run.next(f.mem, max(after-time.Since(began), after/8))
		local := f.run.local
		f.run = nil
		if kind := errs.KindOf(err); kind != errs.Closed && kind != errs.Timeout {
			if f.err = err; err == nil {
				s.r.plane.noteProgress(s.chunk.group, f.index, outbound)
			}
			s.took(f)
			continue
		}
		if local {
			s.chunk.uncached = true
			s.chunk.firstRead = s.chunk.firstRead || errors.Is(err, storage.ErrFirstRead)
		} else {
			s.r.runless = true
		}
		if f.begun = time.Now(); errs.Is(err, errs.Timeout) {
			f.begun = began.Add(-after)
		}
		s.start(f)
		if s.chunk.firstRead {
			s.r.leaveLocalRuns(s.chunk)
		}
	}
}

// servedByRuns reports whether runs deliver all data of the read.
func (s *stripeRead) servedByRuns() bool {
	return s.byRuns && !slices.ContainsFunc(s.fetches, func(f *fetch) bool { return f.run == nil })
}
