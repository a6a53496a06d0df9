package widegcm

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"math/rand/v2"
)

// selfTest compares the assembly with the standard library, for both sizes of keys. It takes less than a millisecond.
func selfTest() error {
	for _, keyBytes := range []int{16, 32} {
		key := make([]byte, keyBytes)
		_, _ = rand.NewChaCha8([32]byte{1}).Read(key)
		block, err := aes.NewCipher(key)
		if err != nil {
			return err
		}
		std, err := cipher.NewGCM(block)
		if err != nil {
			return err
		}
		if err := compareAll(newAEAD(std, key, widest()), std); err != nil {
			return fmt.Errorf("with a key of %d bits, %w", 8*keyBytes, err)
		}
	}
	return nil
}

// compareAll checks that wide seals, opens and rejects as std does. The loops that Seal and Open repeat run several
// times, both inputs end within a block, and the counter carries into its second byte.
func compareAll(wide, std cipher.AEAD) error {
	nonce, plain, additional := make([]byte, nonceBytes), make([]byte, 9*groupBytes+37), make([]byte, 3*groupBytes+21)
	r := rand.NewChaCha8([32]byte{2})
	for _, p := range [][]byte{nonce, plain, additional} {
		_, _ = r.Read(p)
	}
	sealed := std.Seal(nil, nonce, plain, additional)
	if !bytes.Equal(wide.Seal(nil, nonce, plain, additional), sealed) {
		return errors.New("it encrypts incorrectly")
	}
	out, err := wide.Open(nil, nonce, sealed, additional)
	if err != nil || !bytes.Equal(out, plain) {
		return errors.New("it decrypts incorrectly")
	}
	for _, b := range []*byte{&nonce[0], &additional[0], &sealed[0], &sealed[len(plain)-1], &sealed[len(sealed)-1]} {
		*b ^= 1
		_, err := wide.Open(out[:0], nonce, sealed, additional)
		*b ^= 1
		if err == nil || bytes.Count(out, []byte{0}) != len(out) {
			return errors.New("it does not reject an altered message")
		}
	}
	return nil
}
