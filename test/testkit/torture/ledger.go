// Package torture remembers the responses that clients of a store received during failures, and
// derives what they may read.
//
// Each key is written by one client at a time and read by all. A write without a response can take
// effect at any later moment, once or never. So the package reports only definite errors: a body
// that no client wrote, a missing object after an acknowledged write, and data that was certainly
// overwritten or deleted before the read began.
package torture

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Value names a body; 0 is no object.
type Value uint64

// sizes are around the borders of inline, copied, coded and several stripes with one sync; small ones are likelier.
func sizes() []int {
	return []int{8, 100, 900, 1024, 4 << 10, 4 << 10, 20 << 10, 70 << 10, 128 << 10, 300 << 10, 1<<20 + 1, 3200 << 10}
}

// Body makes the bytes of a value: its number and noise.
func (v Value) Body() []byte {
	rnd := rand.New(rand.NewPCG(uint64(v), 5))
	all := sizes()
	b := make([]byte, 8, 16+all[rnd.IntN(len(all))]+rnd.IntN(100))
	binary.LittleEndian.PutUint64(b, uint64(v))
	for len(b)+8 <= cap(b) {
		b = binary.LittleEndian.AppendUint64(b, rnd.Uint64())
	}
	return b
}

// valueOf finds the value of a body that is whole.
func valueOf(b []byte) (Value, error) {
	if len(b) < 8 {
		return 0, fmt.Errorf("a body of %d bytes was never written", len(b))
	}
	v := Value(binary.LittleEndian.Uint64(b))
	if want := v.Body(); !bytes.Equal(b, want) {
		return 0, fmt.Errorf("the body of value %x is damaged (%d bytes of %d)", uint64(v), len(b), len(want))
	}
	return v, nil
}

// What can be wrong. A store is asked again where it does not answer, so at the end of a run each key was read.
var (
	ErrLost        = errors.New("lost")        // there is nothing, and something must be there
	ErrWrong       = errors.New("wrong")       // nobody wrote that
	ErrResurrected = errors.New("resurrected") // it was overwritten or deleted before
)

const never = math.MaxInt64

// write is a put or a delete of one key.
type write struct {
	value Value // 0: a delete
	began int64
	done  int64 // when it had surely taken effect: answered, or seen; never: not known
	gone  int64 // when something else had surely taken its place: that was seen
}

type key struct {
	writes []write
	lines  []string // the latest of its history, for people
}

// linesMax are the operations on a key that are remembered for people.
const linesMax = 40

// Ledger is safe for concurrent use.
type Ledger struct {
	mu     sync.Mutex
	clock  int64 // counts requests and answers: an order finer than any clock's
	seed   uint64
	next   uint64
	begun  time.Time
	keys   map[string]*key
	acked  int
	open   int
	read   int
	faults []error
}

// NewLedger makes an empty one, whose bodies follow from the seed (below 2^32).
func NewLedger(seed uint64) *Ledger {
	return &Ledger{seed: seed, begun: time.Now(), keys: map[string]*key{}}
}

func (l *Ledger) tickLocked() int64 {
	l.clock++
	return l.clock
}

func (l *Ledger) keyLocked(name string) *key {
	k := l.keys[name]
	if k == nil {
		k = &key{writes: []write{{gone: never}}} // there was nothing
		l.keys[name] = k
	}
	return k
}

func (l *Ledger) noteLocked(k *key, format string, args ...any) {
	if len(k.lines) == linesMax {
		k.lines = slices.Delete(k.lines, 0, 1)
	}
	k.lines = append(k.lines, fmt.Sprintf("%8.3fs  ", time.Since(l.begun).Seconds())+fmt.Sprintf(format, args...))
}

// Write does a put of a new value, or a delete, by calling do, whose error leaves the outcome open. through names the
// way that it takes.
func (l *Ledger) Write(name string, remove bool, through string, do func(body []byte) error) {
	l.mu.Lock()
	w, what := write{began: l.tickLocked(), done: never, gone: never}, "delete"
	if !remove {
		l.next++
		w.value = Value(l.seed<<32 | l.next)
		what = fmt.Sprintf("put %x", uint64(w.value))
	}
	k := l.keyLocked(name)
	i := len(k.writes)
	k.writes = append(k.writes, w)
	l.mu.Unlock()

	var body []byte
	if !remove {
		body = w.value.Body()
	}
	begun := time.Now()
	err := do(body)

	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.tickLocked()
	took := time.Since(begun).Round(time.Millisecond)
	if err != nil {
		l.open++
		l.noteLocked(k, "%s through %s: no answer after %v: %.200v", what, through, took, err)
		return
	}
	l.acked++
	k.writes[i].done = min(k.writes[i].done, at)
	l.noteLocked(k, "%s through %s: done in %v", what, through, took)
}

// Read gets a key by calling do, which answers nil, nil for one that is not there. An error of do says nothing of the
// store and is handed on; what is wrong is remembered as a fault.
func (l *Ledger) Read(name, through string, do func() ([]byte, error)) error {
	l.mu.Lock()
	began := l.tickLocked()
	l.mu.Unlock()
	body, err := do()
	if err != nil {
		return err
	}
	v := Value(0)
	if body != nil {
		v, err = valueOf(body)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.read++
	k := l.keyLocked(name)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrWrong, err)
	} else {
		err = k.saw(v, began, l.tickLocked())
	}
	l.noteLocked(k, "get through %s: %x", through, uint64(v))
	if err != nil {
		l.noteLocked(k, "^ %v", err)
		l.faults = append(l.faults, fmt.Errorf("key %q: %w", name, err))
	}
	return nil
}

// saw judges that a read between two moments found a value.
func (k *key) saw(v Value, began, ended int64) error {
	var may []int // writes that it may have seen
	last := -1    // that wrote it
	for i, w := range k.writes {
		if w.value != v || w.began > ended {
			continue
		}
		last = i
		over := func(x write) bool { return x.done < began && x.began > w.done } // surely later, and surely done
		if w.gone >= began && !slices.ContainsFunc(k.writes, over) {
			may = append(may, i)
		}
	}
	if len(may) == 1 { // by now it has taken effect
		w := &k.writes[may[0]]
		w.done = min(w.done, ended)
	}
	if len(may) > 0 {
		for i := range k.writes {
			if w := &k.writes[i]; w.value != v && w.done < began {
				w.gone = min(w.gone, ended)
			}
		}
		return nil
	}
	switch {
	case last < 0 && v != 0:
		return fmt.Errorf("%w: value %x was never written here", ErrWrong, uint64(v))
	case v == 0:
		return ErrLost
	}
	return fmt.Errorf("%w: value %x was surely overwritten or deleted before", ErrResurrected, uint64(v))
}

// Keys are all that were ever written, in order.
func (l *Ledger) Keys() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.keys))
}

// Faults are what was found wrong so far.
func (l *Ledger) Faults() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.faults)
}

// Counts are the writes that were answered, those that were not, and the reads that were.
func (l *Ledger) Counts() (acked, open, read int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked, l.open, l.read
}

// Print writes the latest operations on a key.
func (l *Ledger) Print(w io.Writer, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(w, "%q\n", name)
	for _, line := range l.keyLocked(name).lines {
		fmt.Fprintln(w, line)
	}
}
