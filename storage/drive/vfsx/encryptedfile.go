package vfsx

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/bits"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// An encrypted file begins with
//
//	 0  8  magic "\x89cairnE\n"
//	 8  8  id of the key
//	16 16  the counter of its first block of 16 bytes, big endian
//	32  4  CRC32C of the above, little endian
//	36     zeros up to 64
//
// The written data follows. Ranges that a power cut has left unwritten are read as arbitrary bytes: zeros on the disk
// can also be encrypted data, so only the checksums of the records can tell where a log ends.

const (
	encryptedMagic  = "\x89cairnE\n"
	fileHeaderBytes = 64
	cipherBlock     = 16
	encryptPiece    = 64 << 10 // bytes encrypted at a time
)

type fileHeader struct {
	key   *fileKey
	first [cipherBlock]byte
}

func newFileHeader(key *fileKey) fileHeader {
	h := fileHeader{key: key}
	rand.Read(h.first[:]) // never fails
	return h
}

func (h *fileHeader) encode() []byte {
	b := make([]byte, fileHeaderBytes)
	copy(b, encryptedMagic)
	copy(b[8:], h.key.id[:])
	copy(b[16:], h.first[:])
	binary.LittleEndian.PutUint32(b[32:], crc32.Checksum(b[:32], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// fileKind is the kind of a file according to its first bytes.
type fileKind int

const (
	isPlain fileKind = iota
	isEncrypted
	isLost // a power failure or a bad sector has destroyed the first bytes, and therefore all data
)

// errHeaderDamaged is Corrupt, because the file is lost, but the drive may be healthy.
var errHeaderDamaged = errs.New(errs.Corrupt, "", "", "the beginning of the encrypted file is damaged")

func readFileHeader(f vfs.File, keys *fileKeys) (h fileHeader, kind fileKind, err error) {
	b, kind, err := firstBytes(f, keys.none)
	if err != nil || kind != isEncrypted {
		return h, kind, err
	}
	if h.key, err = keys.find(fileKeyID(b[8:16])); err != nil || h.key == nil {
		return h, isPlain, errors.Join(errors.New("the key of the encrypted file is missing"), err)
	}
	copy(h.first[:], b[16:])
	return h, isEncrypted, nil
}

// firstBytes returns the first bytes of a metadata file, and the kind that they indicate. noKeys reports whether its
// drive has no keys.
func firstBytes(f vfs.File, noKeys func() bool) ([]byte, fileKind, error) {
	b := make([]byte, fileHeaderBytes)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, isPlain, err
	}
	b = b[:n]
	switch {
	case n == 0:
		return b, isPlain, nil
	case bytes.Count(b, []byte{0}) == n && !noKeys():
		return b, isLost, nil
	case n < fileHeaderBytes && bytes.HasPrefix([]byte(encryptedMagic), b[:min(n, 8)]):
		return b, isLost, nil
	case n < fileHeaderBytes || string(b[:8]) != encryptedMagic:
		return b, isPlain, nil
	case binary.LittleEndian.Uint32(b[32:]) != crc32.Checksum(b[:32], crc32.MakeTable(crc32.Castagnoli)):
		return b, isPlain, errHeaderDamaged
	}
	return b, isEncrypted, nil
}

// stream returns the key stream, beginning at an offset.
func (h *fileHeader) stream(off int64) cipher.Stream {
	var iv [cipherBlock]byte
	low, carry := bits.Add64(binary.BigEndian.Uint64(h.first[8:]), uint64(off/cipherBlock), 0)
	binary.BigEndian.PutUint64(iv[:], binary.BigEndian.Uint64(h.first[:])+carry)
	binary.BigEndian.PutUint64(iv[8:], low)
	s := cipher.NewCTR(h.key.block, iv[:])
	if skip := off % cipherBlock; skip > 0 {
		var b [cipherBlock]byte
		s.XORKeyStream(b[:skip], b[:skip])
	}
	return s
}

// encryptedFile is an open encrypted file.
type encryptedFile struct {
	vfs.File
	files   *fileNames
	name    string
	header  fileHeader
	written bool          // opened for writing
	at      int64         // offset of the next Write or Read
	out     cipher.Stream // for the next Write
	buf     []byte
}

func (f *encryptedFile) Close() error {
	if f.written {
		f.written = false
		defer f.files.ends(f.name)
	}
	return f.File.Close()
}

// Write does not change p, because some callers do not expect that.
func (f *encryptedFile) Write(p []byte) (n int, err error) {
	if f.out == nil {
		f.out = f.header.stream(f.at)
	}
	if f.buf == nil {
		f.buf = make([]byte, min(encryptPiece, max(4<<10, len(p))))
	}
	if len(p) > len(f.buf) && len(f.buf) < encryptPiece {
		f.buf = make([]byte, min(encryptPiece, len(p)))
	}
	for len(p) > 0 && err == nil {
		piece := f.buf[:min(len(p), len(f.buf))]
		f.out.XORKeyStream(piece, p[:len(piece)])
		var m int
		m, err = f.File.Write(piece)
		n, f.at, p = n+m, f.at+int64(m), p[len(piece):]
		if m < len(piece) {
			f.out = nil // a retry continues after the written part
		}
	}
	return n, err
}

func (f *encryptedFile) WriteAt([]byte, int64) (int, error) {
	return 0, &os.PathError{Op: "write", Path: f.name, Err: ErrUnsupported}
}

func (f *encryptedFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.at)
	f.at += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (f *encryptedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off+fileHeaderBytes)
	if n > 0 {
		f.header.stream(off).XORKeyStream(p[:n], p[:n])
	}
	return n, err
}

func (f *encryptedFile) Stat() (vfs.FileInfo, error) {
	fi, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return shorterInfo{fi, fileHeaderBytes}, nil
}

func (f *encryptedFile) Preallocate(off, n int64) error {
	return f.File.Preallocate(off, n+fileHeaderBytes)
}

func (f *encryptedFile) SyncTo(n int64) (bool, error) { return f.File.SyncTo(n + fileHeaderBytes) }

func (f *encryptedFile) Prefetch(off, n int64) error { return f.File.Prefetch(off+fileHeaderBytes, n) }

// shorterInfo is the FileInfo of a file without its first bytes.
type shorterInfo struct {
	vfs.FileInfo
	less int64
}

func (i shorterInfo) Size() int64 { return max(i.FileInfo.Size()-i.less, 0) }

// plainFile is a file that is written without encryption. Encrypted must still know that it is being written.
type plainFile struct{ f *encryptedFile }

func (p *plainFile) Close() error                             { return p.f.Close() }
func (p *plainFile) Read(b []byte) (int, error)               { return p.f.File.Read(b) }
func (p *plainFile) ReadAt(b []byte, off int64) (int, error)  { return p.f.File.ReadAt(b, off) }
func (p *plainFile) Write(b []byte) (int, error)              { return p.f.File.Write(b) }
func (p *plainFile) WriteAt(b []byte, off int64) (int, error) { return p.f.File.WriteAt(b, off) }
func (p *plainFile) Preallocate(off, n int64) error           { return p.f.File.Preallocate(off, n) }
func (p *plainFile) Stat() (vfs.FileInfo, error)              { return p.f.File.Stat() }
func (p *plainFile) Sync() error                              { return p.f.File.Sync() }
func (p *plainFile) SyncTo(n int64) (bool, error)             { return p.f.File.SyncTo(n) }
func (p *plainFile) SyncData() error                          { return p.f.File.SyncData() }
func (p *plainFile) Prefetch(off, n int64) error              { return p.f.File.Prefetch(off, n) }
func (p *plainFile) Fd() uintptr                              { return p.f.File.Fd() }

// lostFile is a file that has lost its first bytes, and is treated as empty. After a power failure, none of its data was
// synced. After other damage, Pebble notices that a table is too short, and a manifest has a mirror. For logs, see
// checkHeaderlessLog.
type lostFile struct{ vfs.File }

func (l *lostFile) Read([]byte) (int, error)          { return 0, io.EOF }
func (l *lostFile) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (l *lostFile) Stat() (vfs.FileInfo, error) {
	fi, err := l.File.Stat()
	if err != nil {
		return nil, err
	}
	return shorterInfo{fi, fi.Size()}, nil
}
