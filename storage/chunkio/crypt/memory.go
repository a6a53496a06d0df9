package crypt

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage"
)

// Limits for the data keys that a Crypt remembers. With the longest object keys, they need 6 MiB. A key is forgotten at
// the latest after twice this time without use.
const (
	rememberedMax = 2000
	rememberFor   = time.Minute
)

// memory remembers decrypted data keys, grouped by the bucket key that encrypts them. It never returns a key that the
// caller could not decrypt at that moment; see Crypt.Open.
type memory struct {
	mu    sync.RWMutex
	keys  map[bucketKey]map[envelope]*remembered
	n     int         // total number of data keys
	sweep *time.Timer // nil if there are no data keys
}

// bucketKey identifies a bucket key. The key with a given ID never changes.
type bucketKey struct {
	bucket storage.BucketID
	id     string
}

// envelope contains the other inputs of Open.
type envelope struct {
	sealed [sealBytes]byte
	at     KeyBinding
}

type remembered struct {
	key  *Key
	used atomic.Bool // since the last sweep
}

// Open is like the function Open, for a data key that is encrypted with the bucket key with the given id. It remembers
// data keys for one to two minutes. The caller must have just obtained the bucket key, so remembered data keys cannot
// be used once the bucket key is no longer available.
func (c *Crypt) Open(by *[32]byte, id string, sealed []byte, at KeyBinding) (*Key, error) {
	if len(sealed) != sealBytes {
		return Open(by, sealed, at)
	}
	b, e := bucketKey{at.Owner.Bucket, id}, envelope{[sealBytes]byte(sealed), at}
	if k := c.memory.get(b, &e); k != nil {
		return k, nil
	}
	k, err := Open(by, sealed, at)
	if err == nil {
		c.memory.put(b, e, k)
	}
	return k, err
}

// Forget forgets the data keys that are encrypted with a bucket key that is no longer available.
func (c *Crypt) Forget(bucket storage.BucketID, id string) {
	m, b := &c.memory, bucketKey{bucket, id}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.n -= len(m.keys[b])
	delete(m.keys, b)
}

func (m *memory) get(b bucketKey, e *envelope) *Key {
	m.mu.RLock()
	r := m.keys[b][*e]
	m.mu.RUnlock()
	if r == nil {
		return nil
	}
	if !r.used.Load() { // otherwise, all readers of an object would write to the same memory
		r.used.Store(true)
	}
	return r.key
}

func (m *memory) put(b bucketKey, e envelope, k *Key) {
	b.id, e.at.Owner.Key = strings.Clone(b.id), storage.Key(strings.Clone(string(e.at.Owner.Key))) // do not keep the larger strings of which these may be a part
	r := &remembered{key: k}
	r.used.Store(true)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.n >= rememberedMax {
		least := m.n - rememberedMax/8
		m.dropLocked(func(*remembered) bool { return m.n > least }) // drops arbitrary keys, because maps have no order
	}
	of := m.keys[b]
	if of == nil {
		if of = map[envelope]*remembered{}; m.keys == nil {
			m.keys = map[bucketKey]map[envelope]*remembered{}
		}
		m.keys[b] = of
	}
	if of[e] == nil {
		m.n++
	}
	of[e] = r
	if m.sweep == nil {
		m.sweep = time.AfterFunc(rememberFor, m.forgetIdle)
	}
}

func (m *memory) dropLocked(which func(*remembered) bool) {
	for b, of := range m.keys {
		for e, r := range of {
			if which(r) {
				delete(of, e)
				m.n--
			}
		}
		if len(of) == 0 {
			delete(m.keys, b)
		}
	}
}

// forgetIdle forgets the keys that were not used since its last run.
func (m *memory) forgetIdle() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dropLocked(func(r *remembered) bool { return !r.used.Swap(false) })
	if m.n == 0 {
		m.keys, m.sweep = nil, nil
		return
	}
	m.sweep.Reset(rememberFor)
}
