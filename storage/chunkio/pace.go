package chunkio

import (
	"context"
	"io"
	"time"
)

// provenBytes is how much a client must have accepted in time to get the largest writes.
const provenBytes = 4 * fastPiece

type fastKey struct{}

// ToFastClient marks reads whose dst has already proven fast, so that they begin with large writes.
func ToFastClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, fastKey{}, true)
}

// Pace sizes the writes of one read to its client. Larger writes to a connection need fewer packets and wake-ups, but a
// slow client is noticed only when a write returns. The buffers of a connection make every client seem fast at first,
// so a write is at most a quarter of what it has accepted in time.
type Pace struct {
	accepted int64 // bytes since the client was last slow
}

// PaceOf returns the pace with which a read begins.
func PaceOf(ctx context.Context) Pace {
	if ctx.Value(fastKey{}) != nil {
		return Pace{accepted: provenBytes}
	}
	return Pace{}
}

// Write passes the first n bytes of data to dst, and reports whether dst was slow to accept them.
func (p *Pace) Write(dst io.Writer, data []byte) (n int, slow bool, err error) {
	step := int(min(max(1, p.accepted/4/slowPiece)*slowPiece, fastPiece))
	data = data[:min(len(data), step)]
	began := time.Now()
	if n, err = dst.Write(data); err != nil {
		return n, false, err
	}
	if n < len(data) {
		return n, false, io.ErrShortWrite
	}
	p.accepted += int64(n)
	slow = time.Since(began) > slowTaker*time.Duration(max(1, n/slowPiece))
	if slow {
		p.accepted = 0
	}
	return n, slow, nil
}
