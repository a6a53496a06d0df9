// Package syncx has the synchronization types that package sync lacks. They wait on channels, because a goroutine that
// waits for a mutex stops the clock of a simulation.
package syncx

import (
	"context"
	"sync"
)

// KeyedMutex is one mutex for each key. Only keys in use take memory. The zero value is ready to use.
type KeyedMutex[K comparable] struct {
	mu    sync.Mutex
	locks map[K]*keyLock
}

type keyLock struct {
	held  chan struct{}
	users int // the holder and the waiters
}

// Lock waits for the lock of key.
func (m *KeyedMutex[K]) Lock(key K) (unlock func()) {
	unlock, _ = m.LockContext(context.Background(), key) // this context never ends
	return unlock
}

// LockContext is like Lock, but returns the error of ctx if that ends first.
func (m *KeyedMutex[K]) LockContext(ctx context.Context, key K) (unlock func(), err error) {
	m.mu.Lock()
	if m.locks == nil {
		m.locks = map[K]*keyLock{}
	}
	l := m.locks[key]
	if l == nil {
		l = &keyLock{held: make(chan struct{}, 1)}
		m.locks[key] = l
	}
	l.users++
	m.mu.Unlock()
	leave := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(m.locks, key)
		}
	}
	select {
	case l.held <- struct{}{}:
		return func() { <-l.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
