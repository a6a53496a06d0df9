package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// Pebble treats a chunk of its WAL with a wrong checksum as the end of the log, unless a sync offset in a later 32 KiB
// block proves that the chunk was synced. These offsets lag behind, and there is none after the last block. So bit rot
// in the tail of a log would shorten it without an error, and a replica with a short log breaks promises that it made.
//
// This store has a stronger proof: its commits are strictly serial, with one WAL record each, and a record is only
// written after the previous one was synced. So if a record begins after a damaged place, the damaged data was synced,
// and the whole log counts as lost. Only bit rot in the very last record before a power failure looks like an
// interrupted write, so a store whose replicas have no others writes each record twice (Options.Duplicate).
// An orderly Close leaves nothing in the WAL.

// The WAL consists of blocks of 32 KiB. They contain chunks of [masked CRC32C 4][length 2][type 1][log number 4], in
// the sync format 8 bytes of offset, and the payload. The CRC covers everything from the type on.
const (
	walBlock         = 32 << 10
	walHeader        = 11
	walSyncHeader    = 19
	walFull          = 5 // and 6 first, 7 middle, 8 last
	walSyncFull      = 9 // and 10, 11, 12
	walChunkTypesEnd = 13
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func walNumber(name string) (uint64, bool) {
	base, ok := strings.CutSuffix(name, ".log")
	num, err := strconv.ParseUint(base, 10, 64)
	return num, ok && err == nil
}

// checkWAL checks the contents of a WAL that is not being written. Error: Corrupt.
func checkWAL(b []byte, path string, num uint32) error {
	if end, next := walDamage(b, num); next >= 0 {
		why := fmt.Errorf("damaged at %d: a record that was written later begins at %d", end, next)
		return errs.Wrap(errs.Corrupt, "raftlog.checkWAL", path, why)
	}
	return nil
}

// needsFlushWAL reports whether the newest WAL of a store that is not open may be damaged, or contain records. It reads
// no older one: after Close, their records are in tables, and walFS checks those that Pebble replays. Error: DriveFailed.
func needsFlushWAL(fs vfs.FS, dir string) (unflushed bool, err error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil // a new store
	}
	if err != nil {
		return false, errs.Wrap(errs.DriveFailed, "raftlog.checkWAL", dir, err)
	}
	var newest uint64
	var path string
	for _, n := range names {
		if num, ok := walNumber(n); ok && num >= newest {
			newest, path = num, fs.PathJoin(dir, n)
		}
	}
	if path == "" {
		return false, nil
	}
	num := uint32(newest)
	b, _, err := readWAL(fs, path, num)
	closedEmpty := err == nil && walClosedEmpty(b, num) && checkWAL(b, path, num) == nil
	return !closedEmpty, nil // walFS returns the error if it matters
}

// walClosedEmpty reports whether log num begins with the header that ends a log: one with the next number. Close leaves
// the newest log so, after it has flushed the others.
func walClosedEmpty(b []byte, num uint32) bool {
	return len(b) >= walHeader && binary.LittleEndian.Uint32(b[7:]) == num+1
}

func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// walDamage returns where the valid chunks of log num end, and where the next record after that begins, or -1 if there
// is none.
func walDamage(b []byte, num uint32) (end, next int) {
	for end < len(b) {
		n := walChunk(b, end, num)
		if n == 0 {
			if rest := walBlock - end%walBlock; rest < walSyncHeader && allZero(b[end:min(len(b), end+rest)]) {
				n = rest // padding
			} else {
				break
			}
		}
		end += n
	}
	for next = end + 1; next+walHeader <= len(b); next++ {
		switch b[next+6] {
		case walFull, walFull + 1, walSyncFull, walSyncFull + 1:
			if binary.LittleEndian.Uint32(b[next+7:]) == num && walChunk(b, next, num) > 0 {
				return end, next
			}
		}
	}
	return end, -1
}

// walChunk returns the length of the valid chunk of log num at off, or 0 if there is none.
func walChunk(b []byte, off int, num uint32) int {
	if off+walHeader > len(b) {
		return 0
	}
	header := walHeader
	switch t := b[off+6]; {
	case t >= walSyncFull && t < walChunkTypesEnd:
		header = walSyncHeader
	case t < walFull || t >= walChunkTypesEnd:
		return 0
	}
	if binary.LittleEndian.Uint32(b[off+7:]) != num {
		return 0
	}
	return checkedChunk(b, off, header+int(binary.LittleEndian.Uint16(b[off+4:])))
}

// checkedChunk returns n if the n bytes at off are within a block and match their checksum, and otherwise 0.
func checkedChunk(b []byte, off, n int) int {
	if off%walBlock+n > walBlock || off+n > len(b) {
		return 0
	}
	if maskedCRC(b[off+6:off+n]) != binary.LittleEndian.Uint32(b[off:]) {
		return 0
	}
	return n
}

// maskedCRC returns the checksum that Pebble uses in logs and tables.
func maskedCRC(b []byte) uint32 {
	c := crc32.Checksum(b, castagnoli)
	return (c>>15 | c<<17) + 0xa282ead8
}

func allZero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}
