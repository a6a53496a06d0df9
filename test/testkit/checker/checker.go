// Package checker writes, overwrites, deletes and reads objects during failures, remembers what was
// acknowledged, and then checks the store:
//
//   - an acknowledged write returns its data until it is overwritten or deleted
//   - an acknowledged deletion stays effective
//   - after a response with an unknown outcome, either state is correct, but the one that was seen
//     first stays
//   - a listing shows exactly the keys that can be read.
//
// Each key belongs to one worker, so its possible states are few and known.
package checker

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// ErrNotFound is the error that a Store returns for a key that does not exist.
var ErrNotFound = errors.New("not found")

// Store is the bucket under test. If Put or Delete returns any error except ErrNotFound, the outcome is unknown. An
// error of Get or List has no meaning for the check.
type Store interface {
	Put(ctx context.Context, key string, body []byte) error
	Delete(ctx context.Context, key string) error
	Get(ctx context.Context, key string) ([]byte, error)
	List(ctx context.Context) ([]string, error)
}

// value identifies a body by the numbers from which it was generated. 0 means that there is no object.
type value uint64

// body returns the bytes of a value: 8 bytes with its seed, followed by random data.
func (v value) body() []byte {
	rnd := rand.New(rand.NewPCG(uint64(v), 1))
	b := make([]byte, 8, sizes[rnd.IntN(len(sizes))]+rnd.IntN(100)+8)
	binary.LittleEndian.PutUint64(b, uint64(v))
	for len(b) < cap(b) {
		b = binary.LittleEndian.AppendUint64(b, rnd.Uint64())
		if len(b) > cap(b)-8 {
			b = b[:cap(b)]
		}
	}
	return b
}

// sizes contains sizes near the limits for inline, copied, coded and multi-stripe objects. Small ones are more likely.
var sizes = []int{0, 100, 900, 1024, 4 << 10, 4 << 10, 20 << 10, 70 << 10, 128 << 10, 300 << 10, 1<<20 + 1, 2500 << 10}

func valueOf(b []byte) (value, error) {
	if len(b) < 8 {
		return 0, fmt.Errorf("a body of %d bytes was never written", len(b))
	}
	v := value(binary.LittleEndian.Uint64(b))
	if want := v.body(); !bytes.Equal(b, want) {
		return 0, fmt.Errorf("body of value %x is damaged (%d bytes, want %d)", uint64(v), len(b), len(want))
	}
	return v, nil
}

// Checker records the expected state of each key. It is safe for concurrent use, but only one worker at a time may use
// a key.
type Checker struct {
	mu       sync.Mutex
	possible map[string][]value // possible states of each key; only one if the state is certain
	begun    map[string][]value // all states that operations have tried to set since New or Clone
	next     uint64
	seed     uint64
	Acked    int // number of acknowledged writes and deletions
	Open     int // number of writes and deletions with an unknown outcome
}

// New returns a checker that generates its bodies from the seed.
func New(seed uint64) *Checker {
	return &Checker{possible: map[string][]value{}, begun: map[string][]value{}, seed: seed}
}

// Clone returns a copy of the current state of the checker, to verify a copy of the store that was made at the same
// time.
func (c *Checker) Clone() *Checker {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := &Checker{possible: make(map[string][]value, len(c.possible)), begun: make(map[string][]value, len(c.begun)), next: c.next, seed: c.seed, Acked: c.Acked, Open: c.Open}
	for k, v := range c.possible {
		n.possible[k] = slices.Clone(v)
	}
	for k, v := range c.begun {
		n.begun[k] = slices.Clone(v)
	}
	return n
}

// begin records that the key may have the value v from now on.
func (c *Checker) begin(key string, v value) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.possible[key]
	if len(p) == 0 {
		p = []value{0}
	}
	c.possible[key] = append(p, v)
	c.begun[key] = append(c.begun[key], v)
}

func (c *Checker) end(key string, v value, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.Open++
		return
	}
	c.Acked++
	c.possible[key] = []value{v}
}

func (c *Checker) newValue() value {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next++
	return value(c.seed<<32 | c.next)
}

// Step performs one random operation on one of the keys. It returns an error only if the store broke a guarantee, never
// for a rejected request.
func (c *Checker) Step(ctx context.Context, s Store, rnd *rand.Rand, keys []string) error {
	key := keys[rnd.IntN(len(keys))]
	switch n := rnd.IntN(10); {
	case n < 6:
		v := c.newValue()
		c.begin(key, v)
		c.end(key, v, s.Put(ctx, key, v.body()))
	case n < 8:
		c.begin(key, 0)
		err := s.Delete(ctx, key)
		if errors.Is(err, ErrNotFound) {
			err = nil
		}
		c.end(key, 0, err)
	default:
		return c.check(ctx, s, key)
	}
	return nil
}

// check reads a key and compares the result with the possible states. It ignores a read that fails.
func (c *Checker) check(ctx context.Context, s Store, key string) error {
	b, err := s.Get(ctx, key)
	var v value
	switch {
	case errors.Is(err, ErrNotFound):
	case err != nil:
		return nil
	default:
		if v, err = valueOf(b); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.possible[key]
	if len(p) == 0 {
		p = []value{0}
	}
	if !slices.Contains(p, v) {
		return fmt.Errorf("key %q reads as value %x; possible are %x", key, uint64(v), p)
	}
	c.possible[key] = []value{v} // a state that was seen stays
	return nil
}

// Verify reads every key and compares the listing. All keys must be readable now.
func (c *Checker) Verify(ctx context.Context, s Store) error {
	c.mu.Lock()
	keys := slices.Sorted(maps.Keys(c.possible))
	c.mu.Unlock()
	var want []string
	for _, k := range keys {
		if _, err := s.Get(ctx, k); err != nil && !errors.Is(err, ErrNotFound) {
			return fmt.Errorf("key %q cannot be read: %w", k, err)
		}
		if err := c.check(ctx, s, k); err != nil {
			return err
		}
		c.mu.Lock()
		p := c.possible[k]
		c.mu.Unlock()
		if len(p) != 1 {
			return fmt.Errorf("key %q could not be read", k)
		}
		if p[0] != 0 {
			want = append(want, k)
		}
	}
	got, err := s.List(ctx)
	if err != nil {
		return fmt.Errorf("list: %w", err)
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("the listing has %d keys %.200q, readable are %d %.200q", len(got), got, len(want), want)
	}
	return nil
}

// Widen adds every state that the checker later has tried to set since c was cloned from it to the possible states.
// Changes between a clone and a power failure may or may not have survived.
func (c *Checker) Widen(later *Checker) {
	later.mu.Lock()
	defer later.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = max(c.next, later.next)
	for k, all := range later.begun {
		p := c.possible[k]
		if len(p) == 0 {
			p = []value{0}
		}
		c.possible[k] = append(p, all[len(c.begun[k]):]...)
	}
	c.begun = map[string][]value{}
}
