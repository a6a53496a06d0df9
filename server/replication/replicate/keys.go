package replicate

import (
	"context"
	"sync"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
)

// keyLocks contains the keys that this node is sending to destinations that keep only their latest state.
type keyLocks struct {
	mu   sync.Mutex
	held map[lockedKey]*KeyLock
}

type lockedKey struct{ destination, key string }

// KeyLock is the right to send one key to one destination, among all pools and ranges of a node.
type KeyLock struct {
	locks *keyLocks
	key   lockedKey
	done  chan struct{}
	large chan struct{} // closed when the holder begins a large transfer
	once  sync.Once
}

// LockKey waits until nothing else on this node sends a key to the destination. If quick is set, it returns ErrLarge
// instead of waiting for a large transfer.
func (s *Source) LockKey(ctx context.Context, key []byte, quick bool) (*KeyLock, error) {
	mine := &KeyLock{locks: s.keys, key: lockedKey{s.Destination, string(key)}, done: make(chan struct{}), large: make(chan struct{})}
	for {
		holder := s.keys.take(mine)
		if holder == mine {
			return mine, nil
		}
		var large chan struct{}
		if quick {
			large = holder.large
		}
		select {
		case <-holder.done:
		case <-large:
			return nil, ErrLarge
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// take returns the holder of l's key, which is l if the key was free.
func (k *keyLocks) take(l *KeyLock) *KeyLock {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.held == nil {
		k.held = map[lockedKey]*KeyLock{}
	}
	if k.held[l.key] == nil {
		k.held[l.key] = l
	}
	return k.held[l.key]
}

// MarkLarge announces a large transfer to those that wait for the key.
func (l *KeyLock) MarkLarge() { l.once.Do(func() { close(l.large) }) }

// Unlock releases the key.
func (l *KeyLock) Unlock() {
	l.locks.mu.Lock()
	defer l.locks.mu.Unlock()
	delete(l.locks.held, l.key)
	close(l.done)
}

// IsLarge reports whether a version of this size is too large for the pool of small versions.
func IsLarge(size uint64) bool { return size > smallBytesMax }

// Rules returns the bucket's rules as the range of a key has them. They are read-only.
func (s *Source) Rules(ctx context.Context, key []byte) (rules *metapb.ReplicationConfig, err error) {
	if s.planned != nil {
		return s.planned, nil
	}
	err = s.meta.Read(ctx, s.Bucket, storage.Key(key), func(v rangestate.Reader) error {
		b, err := v.Bucket(s.Bucket)
		rules = b.GetReplication()
		return err
	})
	return rules, err
}
