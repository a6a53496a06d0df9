package kms

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api/objects/rows"
)

// rememberFor is how long values made from rows and results of key services are remembered. For this time, objects can
// be read and written while a key service is down.
const rememberFor = 5 * time.Minute

// memory remembers values that were made from rows. A value is valid while the mark of the configuration is the same.
// After that, it stays valid if none of its rows has changed. In any case, it expires after rememberFor.
type memory struct {
	mu sync.RWMutex
	m  map[what]*kept
}

const keptMax = 20_000

// what identifies a remembered value by its kind and key.
type what struct {
	kind byte
	n    uint64
	id   string
}

type kept struct {
	value any
	rows  []rows.Seen
	until time.Time // by the monotonic clock
	mark  atomic.Uint64
}

func newMemory() memory { return memory{m: map[what]*kept{}} }

func (m *memory) get(w what) *kept {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.m[w]
}

func (m *memory) put(w what, k *kept) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.m) >= keptMax {
		n := 0
		for old := range m.m { // arbitrary ones: a map has no order
			if delete(m.m, old); n > keptMax/8 {
				break
			}
			n++
		}
	}
	m.m[w] = k
}

// forget drops all remembered values.
func (m *memory) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.m)
}

// recall returns a remembered value that is still valid, or nil if it must be looked up.
func recall[T any](ctx context.Context, s *Service, w what) *T {
	k := s.memory.get(w)
	if k == nil || wantsLatest(ctx) {
		return nil
	}
	if mark, leased := s.cfg.Meta.ConfigMark(); !leased || k.mark.Load() != mark || !time.Now().Before(k.until) {
		return nil
	}
	return k.value.(*T)
}

// remember returns the value that open creates from the result of look. If the value is remembered and still valid, it
// calls neither. It does not remember errors. open may call external services and take a while.
func remember[R, T any](ctx context.Context, s *Service, w what, look func(*tx) (R, error), open func(context.Context, R) (*T, error)) (*T, error) {
	if v := recall[T](ctx, s, w); v != nil {
		return v, nil
	}
	mark, leased := s.cfg.Meta.ConfigMark()
	old := s.memory.get(w)
	if old != nil && !time.Now().Before(old.until) {
		old = nil
	}
	var read R
	var seen []rows.Seen
	same := false
	err := s.view(ctx, func(t *tx) (err error) {
		if old != nil {
			if same, err = t.Unchanged(old.rows); err != nil || same {
				return err
			}
		}
		t = newTx(t.r)
		if read, err = look(t); err != nil {
			return err
		}
		seen = t.Seen()
		return nil
	})
	if err != nil {
		return nil, err
	}
	if same {
		if leased {
			old.mark.Store(mark)
		}
		return old.value.(*T), nil
	}
	v, err := open(ctx, read)
	if err != nil || !leased {
		return v, err
	}
	k := &kept{value: v, rows: seen, until: time.Now().Add(rememberFor)}
	k.mark.Store(mark)
	s.memory.put(w, k)
	return v, nil
}
