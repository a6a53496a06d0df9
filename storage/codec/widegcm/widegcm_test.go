package widegcm

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
)

// ciphers returns the cipher of the standard library and the result of Widen. If the processor supports the assembly,
// the test fails unless it is used.
func ciphers(t testing.TB, key []byte) (std, wide cipher.AEAD) {
	t.Helper()
	b, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	if std, err = cipher.NewGCM(b); err != nil {
		t.Fatal(err)
	}
	wide = Widen(std, key)
	if want := widest() != noAssembly && !fips140.Enabled() && len(key) != 24; (wide != std) != want {
		t.Fatalf("key %x: the assembly is used: %v, want %v", key, wide != std, want)
	}
	return std, wide
}

// widths returns those that this processor can run.
func widths() []width {
	return slices.DeleteFunc([]width{bits256, bits512}, func(w width) bool { return w > widest() })
}

func eachWidth(t *testing.T, test func(t *testing.T, w width)) {
	needAssembly(t)
	for _, w := range widths() {
		t.Run(fmt.Sprint(w), func(t *testing.T) { test(t, w) })
	}
}

// ciphersOfWidth is ciphers with the assembly of the given width.
func ciphersOfWidth(t testing.TB, w width, key []byte) (std, wide cipher.AEAD) {
	t.Helper()
	if std, wide = ciphers(t, key); wide == std {
		return std, std
	}
	return std, newAEAD(std, key, w)
}

func random(r *rand.ChaCha8, n int) []byte {
	p := make([]byte, n)
	_, _ = r.Read(p)
	return p
}

// compare checks both directions: appending to separate memory at an odd address, and in place.
func compare(t testing.TB, std, wide cipher.AEAD, nonce, plain, additional []byte) {
	t.Helper()
	check := func(what string, got, want []byte, err error) {
		t.Helper()
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s of %d bytes with %d additional ones differs from the standard library (error: %v)", what, len(plain), len(additional), err)
		}
	}
	want := std.Seal([]byte("abc"), nonce, plain, additional)
	sealed := want[3:]
	check("Seal", wide.Seal([]byte("abc"), nonce, plain, additional), want, nil)
	got, err := wide.Open([]byte("abc"), nonce, sealed, additional)
	check("Open", got, append([]byte("abc"), plain...), err)

	after := bytes.Repeat([]byte{0xa5}, groupBytes)
	mem := append(append(bytes.Clone(plain), make([]byte, tagBytes)...), after...)
	check("Seal in place", wide.Seal(mem[:0], nonce, mem[:len(plain)], additional), sealed, nil)
	got, err = wide.Open(mem[:0], nonce, mem[:len(sealed)], additional)
	check("Open in place", got, plain, err)
	check("the memory after the text", mem[len(plain):], append(sealed[len(plain):], after...), nil)
}

func TestEveryLengthMatchesTheStandardLibrary(t *testing.T) {
	eachWidth(t, func(t *testing.T, w width) {
		r := rand.NewChaCha8([32]byte{1})
		for _, keyBytes := range []int{16, 24, 32} {
			for n := range messageMin + 2*groupBytes + 1 {
				std, wide := ciphersOfWidth(t, w, random(r, keyBytes))
				compare(t, std, wide, random(r, nonceBytes), random(r, n), random(r, n%20))
				compare(t, std, wide, random(r, nonceBytes), random(r, messageMin), random(r, n))
			}
		}
	})
}

// The counter carries into its second and third bytes, and the last lengths are left to the standard library.
func TestLongMessagesMatchTheStandardLibrary(t *testing.T) {
	eachWidth(t, func(t *testing.T, w width) {
		r := rand.NewChaCha8([32]byte{2})
		for _, keyBytes := range []int{16, 32} {
			for _, n := range []int{16<<10 - tagBytes, 64 << 10, messageMax - 1, messageMax, messageMax + 1} {
				std, wide := ciphersOfWidth(t, w, random(r, keyBytes))
				compare(t, std, wide, random(r, nonceBytes), random(r, n), nil)
				compare(t, std, wide, bytes.Repeat([]byte{0xff}, nonceBytes), bytes.Repeat([]byte{0xff}, n), bytes.Repeat([]byte{0xff}, n))
			}
		}
	})
}

func TestEveryBitIsAuthenticated(t *testing.T) {
	eachWidth(t, func(t *testing.T, w width) {
		r := rand.NewChaCha8([32]byte{3})
		std, wide := ciphersOfWidth(t, w, random(r, 32))
		nonce, additional := random(r, nonceBytes), random(r, 21)
		sealed := std.Seal(nil, nonce, random(r, messageMin+37), additional)
		out := make([]byte, len(sealed)+1)
		rejected := func(what string, sealed, additional []byte) {
			t.Helper()
			if got, err := wide.Open(out[:0], nonce, sealed, additional); err == nil || got != nil {
				t.Fatalf("%s was accepted", what)
			}
			if bytes.Count(out, []byte{0}) != len(out) {
				t.Fatalf("%s was rejected, but its text was released", what)
			}
		}
		for name, p := range map[string][]byte{"nonce": nonce, "message": sealed, "additional data": additional} {
			for bit := range 8 * len(p) {
				p[bit/8] ^= 1 << (bit % 8)
				rejected(fmt.Sprintf("a change of bit %d of the %s", bit, name), sealed, additional)
				p[bit/8] ^= 1 << (bit % 8)
			}
		}
		for n := range len(sealed) {
			rejected(fmt.Sprintf("a message cut to %d bytes", n), sealed[:n], additional)
		}
		rejected("additional data with padding", sealed, append(additional, 0))
	})
}

func TestDisagreementKeepsTheStandardLibrary(t *testing.T) {
	std, _ := ciphers(t, make([]byte, 32))
	if Widen(std, bytes.Repeat([]byte{1}, 32)) != std {
		t.Error("a cipher with other results is used")
	}
}

func TestSwitchesNarrowOrTurnOffTheAssembly(t *testing.T) {
	const child = "WIDEGCM_TEST_WIDTH"
	if want := os.Getenv(child); want != "" {
		got := noAssembly
		if std, wide := ciphers(t, make([]byte, 32)); wide != std {
			got = wide.(*aead).width
		}
		if on := NewGuard().On(); fmt.Sprint(got) != want || on != (got != noAssembly) {
			t.Errorf("the width is %d, want %s; the guard is on: %v", got, want, on)
		}
		return
	}
	narrow := min(widest(), bits256)
	settings := map[string]width{
		"cpu.vpclmulqdq=off": noAssembly,
		"cpu.avx2=off":       noAssembly,
		"cpu.avx512f=off":    narrow,
		"cpu.avx512vl=off":   narrow,
	}
	if widest() != noAssembly { // with the tag purego, Go refuses to start in FIPS 140 mode
		settings["fips140=on"] = noAssembly
	}
	for setting, want := range settings {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), fmt.Sprint(child, "=", want), "GODEBUG="+setting)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("GODEBUG=%s: %v\n%s", setting, err, out)
		}
	}
}

func FuzzSameAsTheStandardLibrary(f *testing.F) {
	f.Add([]byte("key and nonce"), []byte("text"), []byte("additional"), true)
	f.Fuzz(func(t *testing.T, secrets, text, additional []byte, short bool) {
		secrets = append(bytes.Clone(secrets), make([]byte, nonceBytes+32)...)
		nonce, key := secrets[:nonceBytes], secrets[nonceBytes:][:32]
		if short {
			key = key[:16]
		}
		for _, w := range widths() {
			std, wide := ciphersOfWidth(t, w, key)
			compare(t, std, wide, nonce, append(make([]byte, messageMin), text...), additional)
		}
	})
}

func BenchmarkCiphers(b *testing.B) {
	key := make([]byte, 32)
	std, _ := ciphers(b, key)
	all := map[string]cipher.AEAD{"standard": std}
	for _, w := range widths() {
		all[fmt.Sprint(w)] = newAEAD(std, key, w)
	}
	b.Run("widen", func(b *testing.B) {
		for b.Loop() {
			Widen(std, key)
		}
	})
	for _, n := range []int{messageMin, 16<<10 - tagBytes, 64 << 10} {
		for _, kind := range slices.Sorted(maps.Keys(all)) {
			c, name := all[kind], fmt.Sprintf("%d/%s", n, kind)
			nonce, plain := make([]byte, nonceBytes), make([]byte, n)
			sealed := c.Seal(nil, nonce, plain, nonce)
			b.Run("seal/"+name, func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					c.Seal(sealed[:0], nonce, plain, nonce)
				}
			})
			b.Run("open/"+name, func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					if _, err := c.Open(plain[:0], nonce, sealed, nonce); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
