package vfsx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// An encrypted file whose first sector was zeroed or overwritten has no header, like one that is not encrypted. Pebble
// would take such a log for an empty one and delete it. So on a drive with keys, a log or table without a header must
// show that it is not encrypted.

const (
	pebbleTableMagic = "\xf0\x9f\xaa\xb3\xf0\x9f\xaa\xb3" // ends every table
	chunkHeaderBytes = 11                                 // of a log; a closed log ends with one
)

// isLog reports whether a file is a write-ahead log of Pebble.
func isLog(name string) bool { return strings.HasSuffix(name, ".log") }

// checkHeaderlessLog returns errHeaderDamaged unless a log begins with a chunk in clear text, or has only zeros. A power
// failure cannot leave data without either beginning, because that is synced first: see Encrypted.create and clearLog.
// In a log of an earlier release, a torn first record can look like damage. That stops the replica, but loses nothing.
func checkHeaderlessLog(f vfs.File, name string) error {
	// A chunk begins with a checksum (4 bytes), its length (2), its type (1) and the number of its log (4). That can be
	// an earlier log in a recycled file, or the next one in the chunk that ends a log.
	const typeMin, typeMax = 5, 12
	number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), ".log"), 10, 64)
	if err != nil {
		return nil // not one of Pebble's
	}
	b := make([]byte, encryptPiece)
	for off := int64(0); ; off += int64(len(b)) {
		n, err := f.ReadAt(b, off)
		switch {
		case err != nil && !errors.Is(err, io.EOF):
			return err
		case off == 0 && n < chunkHeaderBytes:
			return nil
		case off == 0 && b[6] >= typeMin && b[6] <= typeMax && uint64(binary.LittleEndian.Uint32(b[7:])) <= number+1:
			return nil
		case bytes.Count(b[:n], []byte{0}) < n:
			return errHeaderDamaged
		case n < len(b):
			return nil
		}
	}
}

// clearLog is a new log in clear text. It syncs the header of its first chunk before it writes more, because its drive
// may have keys by the time that it is read.
type clearLog struct {
	vfs.File
	begun bool
}

func (l *clearLog) Write(p []byte) (int, error) {
	if l.begun || len(p) <= chunkHeaderBytes { // a log that is closed without records needs no sync
		return l.File.Write(p)
	}
	n, err := l.File.Write(p[:chunkHeaderBytes])
	if err != nil {
		return n, err
	}
	err = l.File.SyncData()
	if IsShortage(err) { // the caller would retry, but a failed sync may have dropped data
		err = errors.New(err.Error())
	}
	if err != nil {
		return n, err
	}
	l.begun = true
	rest, err := l.File.Write(p[n:])
	return n + rest, err
}

// checkHeaderlessTable returns errHeaderDamaged unless a table ends in clear text.
func checkHeaderlessTable(f vfs.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() < fileHeaderBytes {
		return err
	}
	end := make([]byte, len(pebbleTableMagic))
	if _, err := f.ReadAt(end, info.Size()-int64(len(end))); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if string(end) != pebbleTableMagic {
		return errHeaderDamaged
	}
	return nil
}

// hasNoRecord reports whether an encrypted log is too short for a record, so that the loss of its header does no harm.
// That includes all logs of a store with DisableWAL, which Pebble still creates and reads.
func hasNoRecord(f vfs.File) bool {
	info, err := f.Stat()
	return err == nil && info.Size() <= fileHeaderBytes+chunkHeaderBytes
}
