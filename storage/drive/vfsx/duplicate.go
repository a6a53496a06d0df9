package vfsx

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// A duplicated log has each of its bytes twice. Both copies are in one sparse file, because a second file would need a
// second sync:
//
//	0                the log, as in any other file
//	firstSignature   duplicateSignature
//	secondSignature  duplicateSignature
//	copyOffset       the log again, with all bits inverted
//
// The copy includes the header of an encrypted file. It is inverted, so that a release before 0.7.0 finds no record in
// it, and takes it for the old contents of a recycled log. The parts are further apart than the largest block that a
// file system loses as a whole.
const (
	firstSignature     = DuplicatedBytesMax
	secondSignature    = 15<<20 + 512<<10
	copyOffset         = 16 << 20
	duplicateSignature = "\x89cairn duplicated log\n"
)

// DuplicatedBytesMax is the size beyond which writes to a duplicated log fail.
const DuplicatedBytesMax = 15 << 20

// Duplicate makes f a duplicated log. f must be open for writing from its beginning, and nothing must have been written
// to it. The caller owns the result in place of f, or still f after an error.
func Duplicate(f vfs.File) (vfs.File, error) {
	switch f := f.(type) {
	case *observedFile:
		below, err := Duplicate(f.File)
		if err == nil {
			f.File = below
		}
		return f, err
	case *encryptedFile:
		below, err := newDuplicatedLog(f.File, f.header.encode())
		if err == nil {
			f.File = below
		}
		return f, err
	}
	return newDuplicatedLog(f, nil)
}

// DuplicatedBytes returns the length of each copy in a result of Duplicate, including the old contents of a recycled
// log. It returns 0 if that is unknown.
func DuplicatedBytes(f vfs.File) int64 {
	info, err := f.Stat()
	if err != nil {
		return 0
	}
	return max(0, info.Size()-copyOffset)
}

// duplicatedLog is a duplicated log that is being written. Its methods must not be called concurrently.
type duplicatedLog struct {
	vfs.File
	next     int64  // offset of the next Write
	inverted []byte // for reuse
}

// newDuplicatedLog takes the bytes that f has already.
func newDuplicatedLog(f vfs.File, written []byte) (*duplicatedLog, error) {
	for _, off := range []int64{firstSignature, secondSignature} {
		if _, err := f.WriteAt([]byte(duplicateSignature), off); err != nil {
			return nil, err
		}
	}
	log := &duplicatedLog{File: f, next: int64(len(written))}
	return log, log.writeCopy(written, 0)
}

// Write writes the copy first, because a vfs.File may change p.
func (l *duplicatedLog) Write(p []byte) (int, error) {
	if err := l.writeCopy(p, l.next); err != nil {
		return 0, err
	}
	n, err := l.File.Write(p)
	l.next += int64(n)
	return n, err
}

func (l *duplicatedLog) WriteAt(p []byte, off int64) (int, error) {
	if err := l.writeCopy(p, off); err != nil {
		return 0, err
	}
	return l.File.WriteAt(p, off)
}

func (l *duplicatedLog) writeCopy(p []byte, off int64) error {
	if off+int64(len(p)) > DuplicatedBytesMax {
		return fmt.Errorf("a duplicated log cannot have more than %d bytes", DuplicatedBytesMax)
	}
	l.inverted = append(l.inverted[:0], p...)
	invert(l.inverted)
	_, err := l.File.WriteAt(l.inverted, copyOffset+off)
	return err
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

// LogCopy is one copy of a log, decrypted. Arbitrary bytes can follow its records.
type LogCopy struct {
	Data []byte
	Err  error // why it cannot be read
}

// IsDamage reports whether err means that a file is missing, unreadable or wrong, so that another copy of it may help.
func IsDamage(err error) bool { return IsLoss(err) || errs.Is(err, errs.Corrupt) }

// ReadLogCopies returns both copies of a duplicated log, or the only one of another log. Its error is one that concerns
// the whole file.
func ReadLogCopies(fs vfs.FS, name string, opts ...vfs.OpenOption) ([]LogCopy, error) {
	encryption := encryptionOf(fs)
	if encryption != nil {
		fs = encryption.FS
	}
	f, err := fs.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	copies, err := readRawCopies(f)
	if err != nil {
		return nil, err
	}
	for i, c := range copies {
		if c.Err != nil && !IsDamage(c.Err) {
			return nil, c.Err
		}
		if c.Err == nil && encryption != nil {
			copies[i].Data, copies[i].Err = encryption.decryptBytes(name, c.Data)
		}
	}
	return copies, nil
}

func readRawCopies(f vfs.File) ([]LogCopy, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	duplicated, err := isDuplicated(f)
	if err != nil {
		return nil, err
	}
	if !duplicated {
		return []LogCopy{readLogCopy(f, 0, info.Size())}, nil
	}
	// The copy ends with the file. The original is read up to its own end, which differs if the file was truncated.
	copyBytes := min(max(0, info.Size()-copyOffset), DuplicatedBytesMax)
	second := readLogCopy(f, copyOffset, copyBytes)
	invert(second.Data)
	return []LogCopy{readLogCopy(f, 0, firstHole(f, copyBytes)), second}, nil
}

func isDuplicated(f vfs.File) (bool, error) {
	for _, off := range []int64{firstSignature, secondSignature} {
		found := make([]byte, len(duplicateSignature))
		_, err := f.ReadAt(found, off)
		if err == nil && string(found) == duplicateSignature {
			return true, nil
		}
		if err != nil && !IsLoss(err) {
			return false, err
		}
	}
	return false, nil
}

// firstHole returns the first offset, from off on, at which the original of a duplicated log has no data. Each block
// of a log begins with a header that is not zero.
func firstHole(f vfs.File, off int64) int64 {
	const logBlock = 32 << 10
	b := make([]byte, 2*logBlock)
	for ; off < DuplicatedBytesMax; off += int64(len(b)) {
		if _, err := f.ReadAt(b, off); err == nil && bytes.Count(b, []byte{0}) == len(b) {
			return off
		}
	}
	return DuplicatedBytesMax
}

func readLogCopy(f vfs.File, off, n int64) LogCopy {
	b := make([]byte, n)
	read, err := f.ReadAt(b, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return LogCopy{Err: err}
	}
	return LogCopy{Data: b[:read]}
}

// encryptionOf returns the Encrypted that fs is or wraps, or nil.
func encryptionOf(fs vfs.FS) *Encrypted {
	for ; fs != nil; fs = fs.Unwrap() {
		if e, ok := fs.(*Encrypted); ok {
			return e
		}
	}
	return nil
}

// decryptBytes returns what a reader would get if the file name contained raw.
func (e *Encrypted) decryptBytes(name string, raw []byte) ([]byte, error) {
	f, err := e.decrypt(name, vfs.NewMemFile(raw))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, len(raw))
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, &os.PathError{Op: "read", Path: name, Err: err}
	}
	return b[:n], nil
}
