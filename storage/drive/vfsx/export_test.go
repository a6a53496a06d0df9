package vfsx

import "github.com/cockroachdb/pebble/v2/vfs"

// Tests that use memfs are in package vfsx_test, because memfs imports vfsx. This file exports what they need.

const (
	CipherBlock     = cipherBlock
	FileHeaderBytes = fileHeaderBytes
	HangPatience    = hangPatience
	PrefillPiece    = prefillPiece
	ReadTimeout     = readTimeout
)

type (
	FileKeyID     = fileKeyID
	EncryptedFile = encryptedFile
	PlainFile     = plainFile
)

// XORKeyStream encrypts or decrypts p in place, as the bytes at offset off of the file.
func (f *encryptedFile) XORKeyStream(off int64, p []byte) { f.header.stream(off).XORKeyStream(p, p) }

// Below returns the file that contains the encrypted bytes.
func (f *plainFile) Below() vfs.File { return f.f.File }

// KeyIDOf returns the ID of the key of a file that was opened below e.
func (e *Encrypted) KeyIDOf(f vfs.File, name string) (id FileKeyID, encrypted bool, err error) {
	h, kind, err := readFileHeader(f, e.keysOf(name))
	if err != nil || kind != isEncrypted {
		return id, false, err
	}
	return h.key.id, true, nil
}

func (e *Encrypted) CurrentKeyID(dir int) FileKeyID { return e.dirs[dir].ring.now().id }
func (e *Encrypted) MirrorName(dir string) string   { return e.Names(dir).keys.ring.mirrorName() }
func (e *Encrypted) RotateDir(dir int) error        { return e.dirs[dir].rotate() }

func (e *Encrypted) RewriteDir(dir int) error {
	_, err := e.rewriteSome(e.dirs[dir])
	return err
}
