package checksum

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

// A body counts as fast while it adds paceBytes in every paceTime.
const (
	paceBytes = 1 << 20
	paceTime  = time.Second
)

// sha256WidthMin is the width from which batches also compute the SHA-256. In narrower ones, it would save little, and
// they would take longer than the rest of the uploads' work.
const sha256WidthMin = 5

// Digests schedules the hashes of bodies. The MD5 of a body is its most expensive hash, and cannot be computed faster
// than one core allows. But a batch of bodies can be hashed in the lanes of vector registers, for little more than the
// cost of one, although each of them then advances more slowly.
//
// So each body has a goroutine of its own while there are enough cores. Otherwise, the bodies are divided among half of
// the cores. A batch begins when it is full, or when a body needs its result: none waits for the data of another one.
//
// The zero value is ready for use. Digests is safe for concurrent use.
type Digests struct {
	Standard bool // every hash is computed individually, without the assembly of this package

	mu      sync.Mutex
	cores   int
	fast    []*Digest // bodies that pause or trickle need no core, so they must not force others into lanes
	waiting []*Digest // have a queue and are in no batch; the one that has waited longest is first
	busy    int       // number of digests in batches
	batches int       // number of batches in progress, each with a goroutine
}

// join counts a new body as fast until it turns out to be slow.
func (s *Digests) join(d *Digest) {
	cores := runtime.GOMAXPROCS(0) // it follows the limit of a container
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cores = cores
	s.markLocked(d, time.Now(), true)
}

func (s *Digests) leave(d *Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fast = without(s.fast, d)
}

// paceLocked notes that a body has reached this number of bytes.
func (s *Digests) paceLocked(d *Digest, added int64) {
	if added-d.mark < paceBytes {
		return
	}
	now := time.Now()
	d.mark = added
	s.markLocked(d, now, now.Sub(d.markedAt) <= paceTime)
}

// markLocked begins the next measurement of a body's pace, and stops counting the bodies that are overdue.
func (s *Digests) markLocked(d *Digest, now time.Time, isFast bool) {
	d.markedAt = now
	s.fast = slices.DeleteFunc(s.fast, func(other *Digest) bool { return other == d || now.Sub(other.markedAt) > paceTime })
	if isFast {
		s.fast = append(s.fast, d)
	}
}

// laneCoresLocked returns among how many cores the lanes are divided. The others receive, encrypt and store the bodies.
func (s *Digests) laneCoresLocked() int { return (s.cores + 1) / 2 }

// widthLocked returns the number of digests in a full batch.
func (s *Digests) widthLocked() int {
	bodies := max(len(s.fast), len(s.waiting)+s.busy)
	if bodies <= s.cores || s.Standard || md5LanesFrom() > lanesMax {
		return 1
	}
	cores := s.laneCoresLocked()
	return min(max((bodies+cores-1)/cores, md5LanesFrom()), lanesMax)
}

// takeLocked returns the next batch, or an empty one if none is due. A batch that is not full wastes lanes. So it begins
// only if a body needs it, and only on the cores for lanes: otherwise, its bodies can join the next step of another one.
func (s *Digests) takeLocked() (b batch) {
	width := s.widthLocked()
	due := s.batches < s.cores
	if len(s.waiting) < width {
		due = s.batches < s.laneCoresLocked() && slices.ContainsFunc(s.waiting, (*Digest).isAwaitedLocked)
	}
	if !due {
		return b
	}
	b.n = min(width, len(s.waiting))
	for i, d := range s.waiting[:b.n] {
		b.lanes[i] = lane{digest: d, piece: d.queue[0]}
		d.busy = true
	}
	s.waiting = slices.Delete(s.waiting, 0, b.n)
	s.busy += b.n
	s.batches++
	return b
}

// returnLocked ends a batch.
func (s *Digests) returnLocked(b *batch) {
	for _, l := range b.lanes[:b.n] {
		l.digest.advanceLocked(l.data)
		if len(l.digest.queue) > 0 {
			s.waiting = append(s.waiting, l.digest)
		}
	}
	s.busy -= b.n
	s.batches--
}

// startLocked starts the batches that are due.
func (s *Digests) startLocked() {
	for b := s.takeLocked(); b.n > 0; b = s.takeLocked() {
		go s.work(b)
	}
}

// work computes batches while they are due. It forms a new one after each step, so that lanes are refilled immediately.
func (s *Digests) work(b batch) {
	for b.n > 0 {
		b.step()
		s.mu.Lock()
		s.returnLocked(&b)
		b = s.takeLocked()
		s.startLocked()
		s.mu.Unlock()
	}
}

func without(digests []*Digest, d *Digest) []*Digest {
	return slices.DeleteFunc(digests, func(other *Digest) bool { return other == d })
}
