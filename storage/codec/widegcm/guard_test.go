package widegcm

import (
	"bytes"
	"crypto/cipher"
	"errors"
	"testing"
)

// faulty is a cipher whose results pass through a function.
type faulty struct {
	cipher.AEAD
	seal func(out []byte)
	open func(dst, out []byte, err error) ([]byte, error)
}

func (f faulty) Seal(dst, nonce, plain, additional []byte) []byte {
	out := f.AEAD.Seal(dst, nonce, plain, additional)
	if f.seal != nil {
		f.seal(out)
	}
	return out
}

func (f faulty) Open(dst, nonce, sealed, additional []byte) ([]byte, error) {
	out, err := f.AEAD.Open(dst, nonce, sealed, additional)
	if f.open != nil {
		return f.open(dst, out, err)
	}
	return out, err
}

func rejectAll(_, _ []byte, _ error) ([]byte, error) { return nil, errors.New("rejected") }

func TestSelfTestFindsEachKindOfFault(t *testing.T) {
	if g := NewGuard(); g.On() != usable() || g.Fault() != nil {
		t.Fatalf("the assembly is in use: %v, fault: %v", g.On(), g.Fault())
	}
	std, _ := ciphers(t, make([]byte, 32))
	for name, f := range map[string]faulty{
		"a wrong byte in a late group": {seal: func(out []byte) { out[8*groupBytes] ^= 1 }},
		"a wrong tag":                  {seal: func(out []byte) { out[len(out)-1] ^= 1 }},
		"rejects everything":           {open: rejectAll},
		"accepts everything":           {open: func(_, out []byte, _ error) ([]byte, error) { return out, nil }},
		"decrypts incorrectly": {open: func(_, out []byte, err error) ([]byte, error) {
			if err == nil {
				out[3*groupBytes] ^= 1
			}
			return out, err
		}},
		"releases rejected text": {open: func(dst, out []byte, err error) ([]byte, error) {
			if err != nil {
				dst[:1][0] = 1
			}
			return out, err
		}},
	} {
		if f.AEAD = std; compareAll(f, std) == nil {
			t.Errorf("not found: %s", name)
		}
	}
}

func TestNilGuardUsesTheStandardLibrary(t *testing.T) {
	key := make([]byte, 32)
	std, _ := ciphers(t, key)
	if g := (*Guard)(nil); g.Widen(std, key) != std || g.On() || g.Fault() != nil {
		t.Error("a nil Guard uses the assembly, or has a fault")
	}
}

func TestFailedKeyTestEndsAllUseOfTheAssembly(t *testing.T) {
	needAssembly(t)
	key := make([]byte, 32)
	std, _ := ciphers(t, key)
	g := NewGuard()
	inUse := g.Widen(std, key).(*guarded)
	if g.Widen(std, bytes.Repeat([]byte{1}, 32)) != std || g.Fault() == nil || g.On() || g.Widen(std, key) != std {
		t.Fatalf("the assembly is in use: %v, fault: %v", g.On(), g.Fault())
	}
	inUse.wide = nil
	compare(t, std, inUse, make([]byte, nonceBytes), make([]byte, messageMin), nil)
}

func TestWrongRejectionIsAFaultAndNotCorruptData(t *testing.T) {
	std, wide := ciphers(t, make([]byte, 32))
	nonce, plain := make([]byte, nonceBytes), bytes.Repeat([]byte{7}, messageMin)
	sealed := std.Seal(nil, nonce, plain, nil)
	c := &guarded{AEAD: std, wide: wide, guard: &Guard{}}
	if _, err := c.Open(nil, nonce, sealed, nonce); err == nil || c.guard.Fault() != nil {
		t.Fatalf("an altered message: %v, fault: %v", err, c.guard.Fault())
	}
	c.wide = faulty{AEAD: wide, open: rejectAll}
	if got, err := c.Open(nil, nonce, sealed, nil); err != nil || !bytes.Equal(got, plain) || c.guard.Fault() == nil {
		t.Fatalf("an authentic message: %v, fault: %v", err, c.guard.Fault())
	}
}

func TestOverlapPanicsAsInTheStandardLibrary(t *testing.T) {
	std, wide := ciphers(t, make([]byte, 32))
	const n = messageMin
	nonce, mem := make([]byte, nonceBytes), make([]byte, 5*n)
	panics := func(fn func()) (did bool) {
		defer func() { did = recover() != nil }()
		fn()
		return false
	}
	for _, at := range []int{-n - tagBytes - 1, -n - tagBytes, -n - tagBytes + 1, -n, -n + 1, -1, 0, 1, n - 1, n, n + tagBytes - 1, n + tagBytes} {
		out, shared := mem[2*n+at:][:0], mem[2*n:]
		for name, use := range map[string]func(cipher.AEAD){
			"Seal, input":           func(c cipher.AEAD) { c.Seal(out, nonce, shared[:n], nil) },
			"Open, input":           func(c cipher.AEAD) { _, _ = c.Open(out, nonce, shared[:n+tagBytes], nil) },
			"Seal, additional data": func(c cipher.AEAD) { c.Seal(out, nonce, make([]byte, n), shared[:n]) },
			"Open, additional data": func(c cipher.AEAD) { _, _ = c.Open(out, nonce, make([]byte, n+tagBytes), shared[:n]) },
		} {
			if want, got := panics(func() { use(std) }), panics(func() { use(wide) }); got != want {
				t.Errorf("%s, output at %d: panics: %v, want %v", name, at, got, want)
			}
		}
	}
}
