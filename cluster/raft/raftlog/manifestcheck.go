package raftlog

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// A manifest has the blocks of a WAL, but its chunks have no log number.
const (
	manifestHeader = 7
	manifestFull   = 1 // and 2 first, 3 middle, 4 last
)

// checkManifest checks a manifest that is not being written, and that may have no mirror. Pebble syncs each record
// before the next, so the proof of checkWAL holds here too. Errors: Corrupt, or that of fs.
func checkManifest(fs vfs.FS, path string) error {
	b, err := readFile(fs, path)
	if err != nil {
		return err
	}
	if next := nextManifestRecord(b); next >= 0 {
		return errs.Newf(errs.Corrupt, "raftlog.checkManifest", path, "the record at %d is damaged, and a later one begins at %d",
			manifestEnd(b), next)
	}
	return nil
}

// nextManifestRecord returns where the first record after the valid chunks of b begins, or -1 if there is none.
func nextManifestRecord(b []byte) int {
	for next := manifestEnd(b) + 1; next+manifestHeader <= len(b); next++ {
		if b[next+6] <= manifestFull+1 && manifestChunk(b, next) > 0 {
			return next
		}
	}
	return -1
}

// manifestEnd returns where the valid chunks at the beginning of b end, including their padding.
func manifestEnd(b []byte) (end int) {
	for n := manifestChunk(b, end); n > 0; n = manifestChunk(b, end) {
		end += n
		if padding := walBlock - end%walBlock; padding < manifestHeader {
			end += padding
		}
	}
	return end
}

// manifestChunk returns the length of the valid chunk at off, or 0 if there is none.
func manifestChunk(b []byte, off int) int {
	if off+manifestHeader > len(b) || b[off+6] < manifestFull || b[off+6] >= walFull {
		return 0
	}
	return checkedChunk(b, off, manifestHeader+int(binary.LittleEndian.Uint16(b[off+4:])))
}
