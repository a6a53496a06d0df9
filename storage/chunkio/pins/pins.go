// Package pins is the registry of a gateway's reads in progress. With it, a slow download of an
// overwritten or deleted object can end with the old data, without clocks or leases (design rule
// 17).
//
// # Protocol
//
// A reader begins a pin, then reads metadata, then names the writes whose chunks it is going to
// read, and releases the pin when it has read them:
//
//	pin := registry.Begin()
//	defer pin.Release()
//	row := ... // a linearizable metadata read that began after Begin
//	pin.Hold(row.WriteID)
//	... // read the chunks
//
// The collector reads garbage, then quiesces, then removes everything that no reader holds:
//
//	rows := ... // a linearizable read of garbage rows
//	held, err := registry.Quiesce(ctx)
//	... // remove the chunks of the rows whose pin_write is not held
//
// # Why that is enough
//
// Let G be a garbage row that the collector has read, written by the deletion D of write W, and let
// a reader intend to read chunks of W. D was committed before G was read.
//
//   - The reader's pin began before Quiesce checked the pins. Then Quiesce waited until the pin
//     named its writes or was released. If it named W, held(W) is true, and G stays for a later
//     round. If it named others or was released, the reader does not read W's chunks, or has
//     finished.
//   - The reader's pin began after Quiesce checked. Then its metadata read began after G was read,
//     so after D was committed. The read is linearizable, so it does not find W any more.
//
// So only pins from before the check count, and an object that is read continuously does not keep
// its old chunks forever. Quiesce waits only for metadata reads, which are short and have their own
// deadline. A download of several hours holds only its own write.
//
// The argument requires that every row on which a reader relies was read between Begin and Hold.
// Rows that belong to a held write, such as the parts of a multipart object, may be read later:
// their removal waits for the same pin.
package pins

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// shards is the number of parts into which the registry's lock is divided. Each read takes the lock three times, for
// about 20 ns each.
const shards = 16

// Registry is safe for concurrent use. The zero value is an empty registry.
type Registry struct {
	shards [shards]shard
	term   atomic.Pointer[term] // term of the pins that begin now; nil before the first pin
}

// term is the time between two calls of Abort.
type term struct{ over chan struct{} }

// shard is a doubly linked list of pins, padded to two cache lines.
type shard struct {
	mu   sync.Mutex
	head *Pin
	n    int
	_    [128 - 24]byte
}

// New returns an empty registry.
func New() *Registry { return &Registry{} }

// Pin is one read in progress. Its methods may be called from several goroutines. A Pin must be released and must not
// be copied.
type Pin struct {
	shard      *shard
	prev, next *Pin // in shard, nil once released; like all fields below, guarded by shard.mu
	released   bool
	settled    bool              // false between Begin and Hold
	write      storage.WriteID   // the first write held
	more       []storage.WriteID // the others, rarely used
	waiters    chan struct{}     // closed when the pin settles or is released; nil if there are no waiters
	term       *term
}

// Begin registers a read. Call it before the metadata read that determines what to read.
func (r *Registry) Begin() *Pin {
	// Any shard works, and a random choice is the cheapest way to distribute pins.
	s := &r.shards[rand.Uint32()%shards]
	p := &Pin{shard: s, term: r.now()}
	s.mu.Lock()
	p.next = s.head
	if s.head != nil {
		s.head.prev = p
	}
	s.head = p
	s.n++
	s.mu.Unlock()
	return p
}

// now returns the current term.
func (r *Registry) now() *term {
	for {
		if t := r.term.Load(); t != nil {
			return t
		}
		r.term.CompareAndSwap(nil, &term{make(chan struct{})})
	}
}

// Abort ends all reads in progress, so that collectors no longer wait for them. A gateway must call it when its session
// has ended, before the system group may drop it from the gateways that a collector asks (design rule 17). Abort does
// not affect reads that begin later.
func (r *Registry) Abort() {
	if old := r.term.Swap(&term{make(chan struct{})}); old != nil {
		close(old.over)
	}
}

// Aborted returns a channel that is closed when the read must end without sending another byte.
func (p *Pin) Aborted() <-chan struct{} { return p.term.over }

// Writer returns a writer that passes data to w until the read is aborted. Then it returns Unavailable and writes
// nothing.
func (p *Pin) Writer(w io.Writer) io.Writer { return &abortable{w, p.term.over} }

type abortable struct {
	w    io.Writer
	over <-chan struct{}
}

func (a *abortable) Write(p []byte) (int, error) {
	select {
	case <-a.over:
		return 0, errs.New(errs.Unavailable, "pins", "", "this node has lost its session; the data being read may have been deleted")
	default:
		return a.w.Write(p)
	}
}

// Hold names the writes whose chunks the read needs: all writes found by the metadata read that began after Begin.
// Afterwards, a collector no longer waits for this pin, and the chunks are kept until Release. Hold has no effect on a
// released pin.
//
// Call Hold once per read, after the metadata read has finished. If the metadata read is retried (after a change of
// leader), call Hold after the last attempt.
func (p *Pin) Hold(w storage.WriteID, more ...storage.WriteID) {
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	if p.released {
		return
	}
	p.addLocked(w)
	for _, w := range more {
		p.addLocked(w)
	}
	p.settleLocked()
}

func (p *Pin) addLocked(w storage.WriteID) {
	switch {
	case p.write == w:
	case p.write.IsZero():
		p.write = w
	case !slices.Contains(p.more, w):
		p.more = append(p.more, w)
	}
}

// Release ends the read. Further calls have no effect.
func (p *Pin) Release() {
	s := p.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.released {
		return
	}
	p.released = true
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		s.head = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	}
	p.prev, p.next = nil, nil
	s.n--
	p.settleLocked()
}

func (p *Pin) settleLocked() {
	p.settled = true
	if p.waiters != nil {
		close(p.waiters)
		p.waiters = nil
	}
}

// addHeldLocked adds the writes that the pin holds to held.
func (p *Pin) addHeldLocked(held map[storage.WriteID]struct{}) {
	if p.released || p.write.IsZero() {
		return
	}
	held[p.write] = struct{}{}
	for _, w := range p.more {
		held[w] = struct{}{}
	}
}

// waiting is a pin that had not settled yet, with the channel that is closed when it settles.
type waiting struct {
	pin  *Pin
	done <-chan struct{}
}

// Quiesce waits until every read that was registered before the call has named its writes or ended. It returns a
// function that reports whether one of these reads holds a write. If garbage was read before the call and its write is
// not held, no reader will ever need it again. Use the returned function only for this one decision: later changes of
// the registry do not affect it.
//
// If ctx ends first, Quiesce returns an error (Timeout), and nothing may be removed. It needs memory in proportion to
// the reads in progress.
func (r *Registry) Quiesce(ctx context.Context) (held func(storage.WriteID) bool, err error) {
	writes, err := r.Held(ctx)
	if err != nil {
		return nil, err
	}
	return func(w storage.WriteID) bool {
		_, ok := writes[w]
		return ok
	}, nil
}

// Held is like Quiesce, but returns the held writes as a set, for callers on other nodes.
func (r *Registry) Held(ctx context.Context) (map[storage.WriteID]struct{}, error) {
	writes := make(map[storage.WriteID]struct{})
	var open []waiting
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		for p := s.head; p != nil; p = p.next {
			// A pin that reads again still holds its earlier writes.
			p.addHeldLocked(writes)
			if !p.settled {
				if p.waiters == nil {
					p.waiters = make(chan struct{})
				}
				open = append(open, waiting{p, p.waiters})
			}
		}
		s.mu.Unlock()
	}
	for _, w := range open {
		select {
		case <-w.done:
		case <-ctx.Done():
			return nil, errs.Wrap(errs.Timeout, "pins.quiesce", "reads in progress", ctx.Err())
		}
		w.pin.shard.mu.Lock()
		w.pin.addHeldLocked(writes)
		w.pin.shard.mu.Unlock()
	}
	return writes, nil
}

// Active returns the number of reads in progress.
func (r *Registry) Active() int {
	n := 0
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		n += s.n
		s.mu.Unlock()
	}
	return n
}
