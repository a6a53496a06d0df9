package checksum

import (
	"crypto/md5"
	"slices"
	"sync"
	"time"

	"github.com/minio/sha256-simd"
)

// Minimum sizes of a body in bytes.
const (
	queuedMin = 32 << 10  // its hashes may wait for those of other bodies
	asideMin  = 128 << 10 // its MD5 is worth a goroutine of its own
)

// Digest is the MD5 of one body, and optionally its SHA-256. It may lag behind its input. Only one goroutine may use it.
// It must be released when it is no longer needed.
type Digest struct {
	pool  *Digests // nil: Add computes the hashes
	aside bool     // see asideMin

	// A batch owns md5 while busy is true, and sha while it has a piece that needs it.
	md5, sha resumable

	added     int64 // bytes
	shaQueued int64 // offset after the last piece that was queued for the SHA-256

	// Guarded by pool.mu.
	queue    []piece // added, but not hashed yet
	done     int64   // bytes that are hashed
	wanted   int64   // Settle waits while done is below it
	busy     bool    // a batch has the first piece
	advanced sync.Cond
	mark     int64 // the value of added at markedAt; see Digests.paceLocked
	markedAt time.Time
}

// piece is data that the MD5 has not processed yet.
type piece struct {
	data   []byte
	forSHA bool // neither has the SHA-256
}

// New returns the digest of a body of about size bytes.
func (s *Digests) New(size int64, withSHA256 bool) *Digest {
	d := &Digest{md5: resumable{hash: md5.New()}, aside: size >= asideMin}
	if withSHA256 {
		d.sha.hash = sha256.New()
	}
	if size >= queuedMin {
		d.pool, d.advanced.L = s, &s.mu
		s.join(d)
	}
	return d
}

// Add appends p, which must not change until Settle or Drop allows it. Add returns the total number of bytes added so
// far.
func (d *Digest) Add(p []byte) int64 {
	if len(p) == 0 { // even an empty write would touch hashes that a batch owns
		return d.added
	}
	queued, forSHA := false, false
	if d.pool != nil {
		queued, forSHA = d.enqueue(p)
	}
	d.added += int64(len(p))
	if !queued {
		d.md5.write(p)
	}
	switch {
	case forSHA:
		d.shaQueued = d.added
	case d.sha.exists():
		d.Settle(d.shaQueued)
		d.sha.write(p) // while another core computes the slower MD5
	}
	return d.added
}

// enqueue leaves p to the batches, unless the body is short and has no others to share the work with.
func (d *Digest) enqueue(p []byte) (queued, forSHA bool) {
	s := d.pool
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paceLocked(d, d.added+int64(len(p)))
	width := s.widthLocked()
	if width == 1 && !d.aside && len(d.queue) == 0 {
		d.done += int64(len(p))
		return false, false
	}
	forSHA = d.sha.exists() && width >= max(sha256WidthMin, sha256LanesFrom())
	d.queue = append(d.queue, piece{data: p, forSHA: forSHA})
	if len(d.queue) == 1 {
		s.waiting = append(s.waiting, d)
	}
	s.startLocked()
	return true, forSHA
}

// Settle returns when the first n bytes, or all added bytes, are hashed. Their buffers may then be reused.
func (d *Digest) Settle(n int64) {
	s := d.pool
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.wanted = min(n, d.added)
	for d.isAwaitedLocked() {
		s.startLocked()
		d.advanced.Wait()
	}
}

func (d *Digest) isAwaitedLocked() bool { return d.done < d.wanted }

// advanceLocked records that a batch has hashed the first piece except for rest.
func (d *Digest) advanceLocked(rest []byte) {
	d.busy = false
	if len(d.queue) > 0 { // otherwise, it was dropped
		d.done += int64(len(d.queue[0].data) - len(rest))
		d.queue[0].data = rest
		if len(rest) == 0 {
			d.queue = slices.Delete(d.queue, 0, 1)
		}
	}
	if !d.isAwaitedLocked() {
		d.advanced.Signal()
	}
}

// Drop returns when no added buffer is needed any more, and skips as much of the work as possible. After that, the
// values of the hashes are meaningless.
func (d *Digest) Drop() {
	s := d.pool
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(d.queue) > 0 {
		s.waiting = without(s.waiting, d)
	}
	d.queue, d.done = nil, d.added
	for d.busy {
		d.advanced.Wait()
	}
}

// MD5 returns the MD5 of all added bytes.
func (d *Digest) MD5() (sum [md5.Size]byte) {
	d.Settle(d.added)
	d.md5.sum(sum[:0])
	return sum
}

// SHA256 returns the SHA-256 of all added bytes. The digest must have been created with it.
func (d *Digest) SHA256() (sum [sha256.Size]byte) {
	d.Settle(d.added)
	d.sha.sum(sum[:0])
	return sum
}

// Release releases the digest. It must not be used afterwards.
func (d *Digest) Release() {
	if d.pool == nil {
		return
	}
	d.Drop()
	d.pool.leave(d)
	d.pool = nil
}
