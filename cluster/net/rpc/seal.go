package rpc

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"hash/crc32"
	"strconv"

	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
)

// sealer protects one direction of a lane, piece by piece. With TLS, it uses AES-GCM with its own key, which both ends
// derive from their TLS handshake, as SRTP does. Between nodes without TLS, it uses a CRC32C. The nonce is the number
// of the piece, so no piece can be left out, repeated or moved.
type sealer struct {
	secret []byte // nil: without TLS
	wide   *widegcm.Guard
	aead   cipher.AEAD
	nonce  [12]byte
	count  uint64 // number of pieces so far
}

const (
	// sealKeyPieces is how many pieces a key is used for: at most 128 GiB, where TLS allows 400 GB.
	sealKeyPieces = 1 << 21
	sealKeyBytes  = 16 // AES-128, which TLS prefers as well
	sealBytesMax  = 16 // maximum size of what protection adds
	secretBytes   = 32
	secretLabel   = "EXPORTER-cairn-lane"
)

// laneSecrets returns the secrets of both directions, the caller's first. A lane without TLS has none (nil).
func laneSecrets(conn *tls.Conn) ([]byte, error) {
	state := conn.ConnectionState()
	secrets, err := state.ExportKeyingMaterial(secretLabel, nil, 2*secretBytes)
	if err != nil {
		return nil, errs.Wrap(errs.Unavailable, "rpc.lane", "", err)
	}
	return secrets, nil
}

// overhead returns how many bytes protection adds to a piece.
func (s *sealer) overhead() int {
	if s.secret == nil {
		return 4
	}
	return 16
}

// begin creates the first key. It fails on machines whose rules do not allow nonces that the program chooses.
func (s *sealer) begin(secret []byte) (err error) {
	s.secret = secret
	if secret != nil {
		err = s.newKey()
	}
	return err
}

func (s *sealer) newKey() error {
	key, err := hkdf.Expand(sha256.New, s.secret, "key "+strconv.FormatUint(s.count/sealKeyPieces, 10), sealKeyBytes)
	if err != nil {
		return errs.Wrap(errs.Unavailable, "rpc.lane", "", err)
	}
	block, err := aes.NewCipher(key)
	if err == nil {
		s.aead, err = cipher.NewGCM(block)
	}
	if err != nil {
		return errs.Wrap(errs.Unavailable, "rpc.lane", "", err)
	}
	s.aead = s.wide.Widen(s.aead, key)
	return nil
}

// step advances to the next piece.
func (s *sealer) step() error {
	s.count++
	binary.BigEndian.PutUint64(s.nonce[4:], s.count)
	if s.secret != nil && s.count%sealKeyPieces == 0 {
		return s.newKey()
	}
	return nil
}

// seal appends a piece to dst, protected. clear is data that the other end receives next to the piece; it must be the
// same there.
func (s *sealer) seal(dst, piece, clear []byte) ([]byte, error) {
	if err := s.step(); err != nil {
		return nil, err
	}
	if s.secret == nil {
		return binary.LittleEndian.AppendUint32(append(dst, piece...), sumOf(clear, piece)), nil
	}
	return s.aead.Seal(dst, s.nonce[:], piece, clear), nil
}

// open is the inverse of seal. It writes into place, which is as long as the piece, and reports whether the piece is
// what was sealed.
func (s *sealer) open(place, sealed, clear []byte) (sound bool, err error) {
	if err := s.step(); err != nil {
		return false, err
	}
	if s.secret == nil {
		n := copy(place, sealed[:len(sealed)-4])
		return binary.LittleEndian.Uint32(sealed[n:]) == sumOf(clear, place), nil
	}
	_, err = s.aead.Open(place[:0], s.nonce[:], sealed, clear)
	return err == nil, nil
}

func sumOf(clear, piece []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(clear, table), table, piece)
}
