package raftlog

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// appendFiles has the checksums of the manifest and the WAL that an engine is writing. Pebble reads them only at the
// next start, and their own checksums cannot tell damage from a write in progress.
type appendFiles struct {
	mu     sync.Mutex
	synced map[string]prefixSum // by path, from the first sync until the file is closed
}

// prefixSum is the CRC32C of the first bytes of a file.
type prefixSum struct {
	bytes int64
	crc   uint32
}

// track adds a file that is written from its beginning.
func (a *appendFiles) track(path string, f vfs.File) vfs.File {
	return &appendFile{File: f, path: path, all: a}
}

// paths returns the WAL last, because the repair of a damaged one writes to the manifest and its mirror.
func (a *appendFiles) paths() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Keys(a.synced), func(x, y string) int { return strings.Compare(y, x) })
}

// check compares each copy of a file with the bytes that were synced. Errors: Corrupt, or that of fs.
func (a *appendFiles) check(fs vfs.FS, path string) error {
	a.mu.Lock()
	want := a.synced[path]
	a.mu.Unlock()
	if want.bytes == 0 {
		return nil
	}
	if _, isWAL := walNumber(fs.PathBase(path)); !isWAL {
		f, err := fs.Open(path, vfsx.Uncached{})
		if err != nil {
			return err
		}
		defer f.Close()
		return want.check(f)
	}
	// This also caches the rest of the file again. Otherwise, appends to a prefilled WAL would wait for reads.
	copies, err := vfsx.ReadLogCopies(fs, path, vfsx.Uncached{})
	for _, c := range copies {
		err = cmp.Or(err, c.Err, want.check(bytes.NewReader(c.Data)))
	}
	return err
}

// check compares the beginning of r with the sum. Errors: Corrupt, or that of r.
func (want prefixSum) check(r io.Reader) error {
	sum := crc32.New(castagnoli)
	n, err := io.Copy(sum, io.LimitReader(r, want.bytes))
	if err == nil && want != (prefixSum{n, sum.Sum32()}) {
		return errs.New(errs.Corrupt, "", "", "the file differs from what was written")
	}
	return err
}

// appendFile is a guardFile that is written from its beginning. Pebble never writes and syncs it concurrently.
type appendFile struct {
	vfs.File
	path    string
	all     *appendFiles
	written prefixSum
}

// Write sums p first, because a vfs.File may change it. Pebble does not continue a file after a failed write.
func (f *appendFile) Write(p []byte) (int, error) {
	f.written = prefixSum{f.written.bytes + int64(len(p)), crc32.Update(f.written.crc, castagnoli, p)}
	return f.File.Write(p)
}

func (f *appendFile) Sync() error     { return f.recordSync(f.File.Sync()) }
func (f *appendFile) SyncData() error { return f.recordSync(f.File.SyncData()) }

func (f *appendFile) recordSync(err error) error {
	if err == nil {
		f.all.mu.Lock()
		f.all.synced[f.path] = f.written
		f.all.mu.Unlock()
	}
	return err
}

func (f *appendFile) Close() error {
	f.all.mu.Lock()
	delete(f.all.synced, f.path)
	f.all.mu.Unlock()
	return f.File.Close()
}
