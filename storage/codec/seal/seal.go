// Package seal encrypts secrets in metadata that many people may be able to read, such as backups:
// AES-256-GCM with a key that is stored elsewhere.
//
// A sealed secret is a byte for the format, a nonce, and the encrypted text with its tag.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
)

// Key seals and opens secrets.
//
// A stack trace prints the arguments of each call, except for calls that were inlined. So a function takes a key by
// value only if it does nothing but pass on its address, which the compiler inlines.
type Key [32]byte

// hidden is printed instead of a key.
const hidden = "[key]"

// Format implements fmt.Formatter, and hides the key.
func (Key) Format(f fmt.State, _ rune) { fmt.Fprint(f, hidden) }

// LogValue implements slog.LogValuer, and hides the key.
func (Key) LogValue() slog.Value { return slog.StringValue(hidden) }

// NewKey returns a random key.
func NewKey() Key {
	var k Key
	rand.Read(k[:]) // never fails
	return k
}

// format is the first byte of sealed data.
const format = 1

// Seal seals a secret for a purpose. It can only be opened for the same purpose. Every call returns different bytes.
func (k Key) Seal(secret []byte, purpose string) []byte { return k.seal(secret, purpose) }

func (k *Key) seal(secret []byte, purpose string) []byte {
	aead := k.aead()
	out := make([]byte, 1+aead.NonceSize(), 1+aead.NonceSize()+len(secret)+aead.Overhead())
	out[0] = format
	rand.Read(out[1:])
	return aead.Seal(out, out[1:], secret, []byte(purpose))
}

// Open is the inverse of Seal. The texts of its errors continue a sentence that begins with the name of what was
// sealed.
func (k Key) Open(sealed []byte, purpose string) ([]byte, error) { return k.open(sealed, purpose) }

func (k *Key) open(sealed []byte, purpose string) ([]byte, error) {
	aead := k.aead()
	n := 1 + aead.NonceSize()
	switch {
	case len(sealed) < n+aead.Overhead():
		return nil, errors.New("is cut off")
	case sealed[0] != format:
		return nil, fmt.Errorf("is sealed in format %d, and this release knows %d", sealed[0], format)
	}
	secret, err := aead.Open(nil, sealed[1:n], sealed[n:], []byte(purpose))
	if err != nil {
		return nil, errors.New("was sealed with another key or for another purpose, or is damaged")
	}
	return secret, nil
}

func (k *Key) aead() cipher.AEAD {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		panic(err) // AES accepts a key of 32 bytes
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err) // AES has the block size that GCM needs
	}
	return aead
}
