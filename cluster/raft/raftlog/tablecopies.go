package raftlog

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
)

// copiesDir is the directory in a store that has a second copy of each table, under the same name. Releases before 0.7.0
// ignore it.
const copiesDir = "copies"

// copyOf returns the path of a table's copy.
func copyOf(fs vfs.FS, table string) string {
	return fs.PathJoin(fs.PathDir(table), copiesDir, fs.PathBase(table))
}

// tableCopiesFS shows Pebble intact tables as long as one of their two copies is intact. So damage never reaches Pebble,
// which could only fail the store. It repairs nothing: see tableKeeper.
type tableCopiesFS struct {
	vfs.FS
	dir       string             // of the store, as PathJoin returns it
	hasCopies func() bool        // until then, it changes nothing
	suspect   func(table string) // is called if the copies of a table differ; it must not block
}

func (fs tableCopiesFS) Unwrap() vfs.FS { return fs.FS }

func (fs tableCopiesFS) isOwnTable(path string) bool {
	return isTable(path) && fs.PathDir(path) == fs.dir
}

// List includes the tables that have only their copy left. So Pebble uses these, or removes them if they are obsolete.
func (fs tableCopiesFS) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	if err != nil || fs.PathJoin(dir) != fs.dir || !fs.hasCopies() {
		return names, err
	}
	copies, err := fs.FS.List(fs.PathJoin(dir, copiesDir))
	if err != nil && !vfsx.IsDamage(err) {
		return nil, err
	}
	for _, name := range copies {
		if isTable(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (fs tableCopiesFS) Remove(path string) error {
	if fs.isOwnTable(path) && fs.hasCopies() {
		_ = fs.FS.Remove(copyOf(fs, path)) // there may be none, and otherwise the next start removes it
	}
	return fs.FS.Remove(path)
}

func (fs tableCopiesFS) Stat(path string) (vfs.FileInfo, error) {
	if fs.isOwnTable(path) {
		path, _ = fs.choose(path)
	}
	return fs.FS.Stat(path)
}

func (fs tableCopiesFS) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !fs.isOwnTable(path) {
		return fs.FS.Open(path, opts...)
	}
	first, second := fs.choose(path)
	f, err := fs.FS.Open(first, opts...)
	if err != nil {
		return nil, err
	}
	return &copiedTable{File: f, fs: fs, table: path, other: second}, nil
}

// choose returns the paths of a table and its copy. The first one has the right size, if either has.
func (fs tableCopiesFS) choose(table string) (first, second string) {
	duplicate := copyOf(fs, table)
	if !fs.hasCopies() {
		return table, duplicate
	}
	copyInfo, err := fs.FS.Stat(duplicate)
	if err != nil {
		return table, duplicate
	}
	info, err := fs.FS.Stat(table)
	if err == nil && info.Size() == copyInfo.Size() {
		return table, duplicate
	}
	fs.suspect(table)
	if vfsx.IsDamage(checkTable(fs.FS, table)) {
		return duplicate, table
	}
	return table, duplicate
}

// copiedTable is a table that is open for reading.
type copiedTable struct {
	vfs.File
	fs      tableCopiesFS
	table   string
	other   string      // path of the copy that File is not
	damaged atomic.Bool // File is. A repair does not change that, because it creates a new file
}

// ReadAt reads both copies only if the bytes do not prove themselves, which a footer cannot.
func (t *copiedTable) ReadAt(p []byte, off int64) (int, error) {
	if !t.fs.hasCopies() {
		return t.File.ReadAt(p, off)
	}
	// A hard disk takes seconds for each attempt to read a bad sector.
	if t.damaged.Load() && readAt(t.fs.FS, t.other, p, off) == nil && isIntactBlock(p) {
		return len(p), nil
	}
	n, err := t.File.ReadAt(p, off)
	if (err == nil && isIntactBlock(p)) || (err != nil && !vfsx.IsDamage(err)) {
		return n, err
	}
	other := make([]byte, len(p))
	switch otherErr := readAt(t.fs.FS, t.other, other, off); {
	case vfsx.IsShortage(otherErr):
		return 0, otherErr
	case otherErr != nil, err == nil && bytes.Equal(p, other):
		return n, err
	case err == nil && !isIntactBlock(other) && checkTable(t.fs.FS, t.other) != nil:
		t.fs.suspect(t.table)
		return n, nil
	}
	if !t.damaged.Swap(true) {
		t.fs.suspect(t.table)
	}
	return copy(p, other), nil
}

func readAt(fs vfs.FS, path string, p []byte, off int64) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.ReadAt(p, off)
	return err
}

// isIntactBlock reports whether b is one block of a table. A block ends with its type (1 byte), and the masked CRC32C of
// everything before that checksum.
func isIntactBlock(b []byte) bool {
	const checksumBytes = 4
	end := len(b) - checksumBytes
	return end > 0 && maskedCRC(b[:end]) == binary.LittleEndian.Uint32(b[end:])
}
