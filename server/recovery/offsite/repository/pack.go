package repository

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"cairn/storage/codec/widegcm"
)

const (
	// PackBytes is the most that a pack contains. It holds 16 MiB of an object together with the overhead of its encryption.
	PackBytes = 17 << 20

	segmentBytes = 64 << 10
	tagBytes     = 16
	sealedBytes  = segmentBytes + tagBytes
	fileBytesMax = PackBytes / segmentBytes * sealedBytes
)

// FileBytes returns the size of a pack's file for n bytes of contents.
func FileBytes(n int64) int64 { return n + (n+segmentBytes-1)/segmentBytes*tagBytes }

func packName(id FileID) string { return packsFolder + id.String() }

// PackPath returns the place of a pack, for operators.
func (b *Bucket) PackPath(id FileID) string { return b.Location.String() + "/" + packName(id) }

// packCipher encrypts and decrypts the segments of one pack, in place.
type packCipher struct{ aead cipher.AEAD }

// packCipher returns the cipher of a pack. wide may be nil.
func (k *Key) packCipher(id FileID, wide *widegcm.Guard) packCipher {
	mac := hmac.New(sha256.New, k.Secret[:])
	mac.Write([]byte("pack"))
	mac.Write(id[:])
	key := mac.Sum(nil)
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // AES accepts a key of 32 bytes
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err) // AES has the block size that GCM needs
	}
	return packCipher{wide.Widen(aead, key)}
}

func nonceOf(segment int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(segment))
}

// seal encrypts a whole file, whose segments have room for their tags.
func (c packCipher) seal(file []byte) {
	for segment := int64(0); len(file) > 0; segment++ {
		n := min(len(file), sealedBytes)
		c.aead.Seal(file[:0], nonceOf(segment), file[:n-tagBytes], nil)
		file = file[n:]
	}
}

// open decrypts consecutive segments from the number first on, and appends their contents to dst. It stops at one that is
// not authentic.
func (c packCipher) open(dst, sealed []byte, first int64) (contents []byte, ok bool) {
	for segment := first; len(sealed) > 0; segment++ {
		n := min(len(sealed), sealedBytes)
		longer, err := c.aead.Open(dst, nonceOf(segment), sealed[:n], nil)
		if err != nil {
			return dst, false
		}
		dst, sealed = longer, sealed[n:]
	}
	return dst, true
}

// contentWriter writes the contents of a pack from at to end into its file, and leaves room for the tags.
type contentWriter struct {
	file    []byte
	at, end int64
}

func (w *contentWriter) Write(p []byte) (int, error) {
	if int64(len(p)) > w.end-w.at {
		return 0, io.ErrShortWrite
	}
	for rest := p; len(rest) > 0; {
		segment, within := w.at/segmentBytes, w.at%segmentBytes
		n := copy(w.file[segment*sealedBytes+within:], rest[:min(int64(len(rest)), segmentBytes-within)])
		rest = rest[n:]
		w.at += int64(n)
	}
	return len(p), nil
}
