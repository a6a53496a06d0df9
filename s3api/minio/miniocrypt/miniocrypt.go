// Package miniocrypt encrypts and decrypts the bodies of MinIO's admin API. Their key is derived from the secret key of
// the caller.
//
// A message consists of 32 bytes of salt, 1 byte that names the algorithms, 8 bytes of nonce, and fragments. Each
// fragment contains 16 KiB of the text, the last one at most that much, and a tag of 16 bytes. The nonce of a fragment
// is the message's nonce and the fragment's number (4 bytes, little-endian, from 1). Its associated data is one byte
// (0x80 for the last fragment, otherwise 0) and the tag of an empty text with the number 0.
package miniocrypt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/chacha20poly1305"
)

const (
	saltBytes     = 32
	nonceBytes    = 8
	headBytes     = saltBytes + 1 + nonceBytes
	keyBytes      = 32
	tagBytes      = 16
	fragmentBytes = 16 << 10
	lastFragment  = 0x80
)

// The algorithms for the key and for the fragments.
const (
	argon2AES    = 0
	argon2ChaCha = 1
	pbkdf2AES    = 2
)

// Argon2Bytes is the memory with which MinIO's clients derive a key.
const Argon2Bytes = 64 << 20

// BytesToDecrypt returns the memory that Decrypt needs for the key of a message.
func BytesToDecrypt(message []byte) int64 {
	if len(message) > saltBytes && (message[saltBytes] == argon2AES || message[saltBytes] == argon2ChaCha) {
		return Argon2Bytes
	}
	return 0
}

// Encrypt returns a message that contains text. It derives the key with PBKDF2, which needs no memory. Argon2id would
// not protect the secret better, because the request's signature is a cheaper way to test guesses.
func Encrypt(secret string, text []byte) ([]byte, error) { return encrypt(pbkdf2AES, secret, text) }

func encrypt(algorithms byte, secret string, text []byte) ([]byte, error) {
	out := make([]byte, headBytes, headBytes+len(text)+(len(text)/fragmentBytes+1)*tagBytes)
	rand.Read(out)
	out[saltBytes] = algorithms
	s, err := newStream(secret, out)
	if err != nil {
		return nil, err
	}
	for last := false; !last; {
		n := min(len(text), fragmentBytes)
		last = n == len(text)
		s.next(last)
		out, text = s.aead.Seal(out, s.nonce[:], text[:n], s.data), text[n:]
	}
	return out, nil
}

// Decrypt returns the text of a message. It can use 64 MiB and a tenth of a second of processor time, so a server must
// authenticate the sender first and limit concurrent calls.
func Decrypt(secret string, message []byte) ([]byte, error) {
	if len(message) < headBytes+tagBytes {
		return nil, errors.New("the body is too short to be encrypted")
	}
	s, err := newStream(secret, message[:headBytes])
	if err != nil {
		return nil, err
	}
	rest := message[headBytes:]
	text := make([]byte, 0, len(rest))
	for len(rest) > 0 {
		n := min(len(rest), fragmentBytes+tagBytes)
		s.next(n == len(rest))
		if text, err = s.aead.Open(text, s.nonce[:], rest[:n], s.data); err != nil {
			return nil, errors.New("the body is damaged, or was encrypted with another secret key")
		}
		rest = rest[n:]
	}
	return text, nil
}

// stream contains the cipher of a message, and the nonce and associated data of its current fragment.
type stream struct {
	aead  cipher.AEAD
	nonce [nonceBytes + 4]byte
	data  []byte
}

func newStream(secret string, head []byte) (s *stream, err error) {
	salt, algorithms := head[:saltBytes], head[saltBytes]
	var key []byte
	switch algorithms {
	case argon2AES, argon2ChaCha:
		key = argon2.IDKey([]byte(secret), salt, 1, Argon2Bytes>>10, 4, keyBytes)
	case pbkdf2AES:
		if key, err = pbkdf2.Key(sha256.New, secret, salt, 8192, keyBytes); err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("the body is not encrypted, or uses the unknown algorithm %d", algorithms)
	}
	s = &stream{}
	if s.aead, err = newCipher(algorithms, key); err != nil {
		return nil, err
	}
	copy(s.nonce[:], head[saltBytes+1:])
	s.data = s.aead.Seal([]byte{0}, s.nonce[:], nil, nil)
	return s, nil
}

func newCipher(algorithms byte, key []byte) (cipher.AEAD, error) {
	if algorithms == argon2ChaCha {
		return chacha20poly1305.New(key)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// next moves to the next fragment.
func (s *stream) next(last bool) {
	number := s.nonce[nonceBytes:]
	binary.LittleEndian.PutUint32(number, binary.LittleEndian.Uint32(number)+1)
	if last {
		s.data[0] = lastFragment
	}
}
