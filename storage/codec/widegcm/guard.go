package widegcm

import (
	"crypto/cipher"
	"errors"
	"fmt"
	"sync/atomic"
)

// Guard gives out ciphers with the assembly for as long as it has never differed from the standard library. After that,
// all of its ciphers use the standard library, including those that are in use. A nil Guard never uses the assembly.
// Guard is safe for concurrent use.
type Guard struct {
	fault atomic.Pointer[error]
}

// NewGuard tests the assembly, and returns a Guard. It returns nil if this process cannot use the assembly.
func NewGuard() *Guard {
	if !usable() {
		return nil
	}
	g := &Guard{}
	if err := selfTest(); err != nil {
		g.fail(fmt.Errorf("the self-test failed: %w", err))
	}
	return g
}

// On reports whether the assembly is in use.
func (g *Guard) On() bool { return g != nil && g.fault.Load() == nil }

// Fault returns the first difference from the standard library, or nil. It means that the processor, the memory or the
// build is faulty.
func (g *Guard) Fault() error {
	if g == nil || g.On() {
		return nil
	}
	return *g.fault.Load()
}

func (g *Guard) fail(err error) { g.fault.CompareAndSwap(nil, &err) }

// Widen is the function Widen under the supervision of g. The key must have 16 or 32 bytes.
func (g *Guard) Widen(std cipher.AEAD, key []byte) cipher.AEAD {
	if !g.On() {
		return std
	}
	wide := Widen(std, key)
	if wide == std {
		g.fail(errors.New("the test of a new key failed"))
		return std
	}
	return &guarded{AEAD: std, wide: wide, guard: g}
}

// guarded is a cipher of a Guard.
type guarded struct {
	cipher.AEAD // of the standard library
	wide        cipher.AEAD
	guard       *Guard
}

// Seal implements cipher.AEAD.
func (c *guarded) Seal(dst, nonce, plain, additional []byte) []byte {
	if !c.guard.On() {
		return c.AEAD.Seal(dst, nonce, plain, additional)
	}
	return c.wide.Seal(dst, nonce, plain, additional)
}

// Open implements cipher.AEAD. The standard library checks every rejected message again, so that a fault of the
// assembly does not look like corrupt data. A message that was opened in place is gone by then, and stays rejected.
func (c *guarded) Open(dst, nonce, sealed, additional []byte) ([]byte, error) {
	if !c.guard.On() {
		return c.AEAD.Open(dst, nonce, sealed, additional)
	}
	if out, err := c.wide.Open(dst, nonce, sealed, additional); err == nil {
		return out, nil
	}
	out, err := c.AEAD.Open(dst, nonce, sealed, additional)
	if err == nil {
		c.guard.fail(errors.New("it rejected a message that is authentic"))
	}
	return out, err
}
