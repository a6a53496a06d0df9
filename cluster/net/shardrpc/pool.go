package shardrpc

import (
	"math/bits"
	"sync"
)

// pool provides buffers for payloads. There are four sizes between two powers of two.
type pool struct {
	classes [4 * (poolLargest - poolSmallest + 1)]sync.Pool
}

const (
	poolSmallest = 12 // log2; smaller buffers have this size
	poolLargest  = 24 // log2; larger buffers are not kept
)

// classOf returns the index and the size of the class for n bytes.
func classOf(n int) (class, size int) {
	if n <= 1<<poolSmallest {
		return 0, 1 << poolSmallest
	}
	log := bits.Len(uint(n - 1)) // 1<<(log-1) < n <= 1<<log
	quarter := 1 << (log - 3)
	quarters := (n - 1<<(log-1) + quarter - 1) / quarter // 1 to 4
	return 4*(log-1-poolSmallest) + quarters, 1<<(log-1) + quarters*quarter
}

// Get returns a buffer of n bytes with arbitrary contents.
func (p *pool) Get(n int) *[]byte {
	class, size := classOf(n)
	if class < len(p.classes) {
		if b, ok := p.classes[class].Get().(*[]byte); ok {
			*b = (*b)[:n]
			return b
		}
	}
	b := make([]byte, n, size)
	return &b
}

// Put takes a buffer back that was returned by Get.
func (p *pool) Put(b *[]byte) {
	if class, size := classOf(cap(*b)); class < len(p.classes) && size == cap(*b) {
		p.classes[class].Put(b)
	}
}

// getPayload returns a buffer for the payload of an append, which the disk may read in place.
func (s *Server) getPayload(n int) *[]byte {
	if b := s.cfg.Arena.Get(n); b != nil {
		return new(b)
	}
	return s.pool.Get(n)
}

// putPayload takes back a buffer from getPayload.
func (s *Server) putPayload(b *[]byte) {
	if !s.cfg.Arena.Put(*b) {
		s.pool.Put(b)
	}
}
