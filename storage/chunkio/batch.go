package chunkio

import (
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/placement"
)

// batchStripes is the number of stripes that a first read starts together. It has up to twice as many in progress, so that
// the drives work on one batch while the client gets the other.
const batchStripes = 4

// batch contains fetches of a first read (storage.ErrFirstRead) that have the same shard in consecutive stripes. They
// share a goroutine and a call of their drive. Otherwise, each is an ordinary fetch: it holds its buffer until the drive
// has returned, and other shards replace it if it is late.
type batch struct {
	store   storage.BatchReader
	fetches []*fetch
}

// batchRoom returns how many stripes the read may start together now.
func (r *reader) batchRoom() int {
	if !r.inFirstRead() || r.pieceMax < storage.StripeBytes || len(r.ahead) > batchStripes {
		return 0
	}
	return r.plane.buffers.batchRoom(r.lane)
}

// inFirstRead reports whether the next piece belongs to a chunk that is known to bypass the page cache.
func (r *reader) inFirstRead() bool {
	return r.chunk != nil && r.chunk.firstRead && r.off < r.chunk.layout.Length
}

// batchRoom returns how many stripes a batch may take. Batches fill at most half of a lane's memory for large buffers. If
// that is enough for several, they wait for room for an entire one, or many reads would share it as single stripes.
func (p *buffers) batchRoom(d direction) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &p.mu.lanes[d]
	half := l.limit(2) / 2
	room := int(max(0, half-l.used) / storage.StripeBytes)
	if room < batchStripes && half >= 2*batchStripes*storage.StripeBytes {
		return 0
	}
	return min(room, batchStripes)
}

// addToBatch reports whether a fetch can be part of a batch. If so, it waits for startBatches.
func (r *reader) addToBatch(f *fetch) bool {
	c := f.s.chunk
	if !c.firstRead || f.lo != 0 || c.group.rotating.has(f.index) {
		return false
	}
	now, before := placement.DriveAt(&c.group.pg, f.index)
	store, ok := r.plane.cfg.Store(now).(storage.BatchReader)
	moving := !before.IsZero() && before != now
	if !ok || moving {
		return false
	}
	if at := slices.IndexFunc(r.batches, func(b batch) bool { return b.continuesWith(f) }); at >= 0 {
		r.batches[at].fetches = append(r.batches[at].fetches, f)
	} else {
		r.batches = append(r.batches, batch{store, []*fetch{f}})
	}
	return true
}

func (b batch) continuesWith(f *fetch) bool {
	last := b.fetches[len(b.fetches)-1]
	return last.s.chunk == f.s.chunk && last.index == f.index && last.s.stripe+1 == f.s.stripe && last.s.unverified == f.s.unverified
}

// startBatches must be called before the reader waits for a fetch or for its client.
func (r *reader) startBatches() {
	for _, b := range r.batches {
		now := time.Now()
		for _, f := range b.fetches {
			f.begun = now // the time before is not the drive's fault
		}
		go b.read()
	}
	r.batches = nil
}

func (b batch) read() {
	first, bufs := b.fetches[0], make([][]byte, len(b.fetches))
	for i, f := range b.fetches {
		bufs[i] = f.mem[:len(f.mem)+f.pad] // the checksums cover the padding
	}
	s := first.s
	d := s.chunk.group.drives[first.index]
	d.reading.Add(1)
	failures := b.store.ReadBatch(s.r.ctx, s.shardID(first.index), bufs, s.r.skipsChecksums(s.piece, first.index))
	d.reading.Add(-1)
	for i, f := range b.fetches {
		f.end(failures[i])
	}
}

// leaveLocalRuns starts the fetches of a chunk that wait for local runs, which would only be declined one after the other.
func (r *reader) leaveLocalRuns(c *readChunk) {
	for _, s := range r.ahead {
		for _, f := range s.fetches {
			if s.chunk == c && f.run != nil && f.run.local {
				f.run = nil
				s.start(f)
			}
		}
	}
	r.startBatches()
}
