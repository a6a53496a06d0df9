package repository

import (
	"bytes"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
)

// table has two numbers and a flag for each file, in about 22 bytes. A store has 65,000 packs for each TB, and a map would take
// five times as much. Files whose IDs begin alike share a shelf, which is sorted, and short because IDs are random.
type table map[shelf][]entry

// shelf is the writer of some files, and the next 12 bits of their IDs.
type shelf [tailStart + 1]byte

const tailStart = len(Writer{}) + 1

type entry struct {
	tail  [len(FileID{}) - tailStart]byte
	flag  bool
	bytes uint32
	other uint32
}

// narrow saturates. No pack or piece comes near the limit, and times reach it in the year 2106.
func narrow(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }

// find returns where the entry of a file is, or belongs.
func (t table) find(id FileID) (s shelf, i int, found bool) {
	s = shelf(id[:])
	s[tailStart] &= 0xf0
	i, found = slices.BinarySearchFunc(t[s], id, func(e entry, id FileID) int { return bytes.Compare(e.tail[:], id[tailStart:]) })
	return s, i, found
}

func (t table) get(id FileID) (entry, bool) {
	s, i, found := t.find(id)
	if !found {
		return entry{}, false
	}
	return t[s][i], true
}

// at returns the entry of a file, which it adds if necessary. The result is valid until the next change.
func (t table) at(id FileID) *entry {
	s, i, found := t.find(id)
	entries := t[s]
	if !found {
		if n := len(entries); n == cap(entries) { // append would double it
			entries = append(slices.Grow([]entry(nil), n+n/8+1), entries...)
		}
		entries = slices.Insert(entries, i, entry{})
		copy(entries[i].tail[:], id[tailStart:])
		t[s] = entries
	}
	return &entries[i]
}

func (t table) count() (n int) {
	for _, entries := range t {
		n += len(entries)
	}
	return n
}

// all may begin with any file, so that the first ones are a sample. The table must not change meanwhile.
func (t table) all(yield func(FileID, entry) bool) {
	for s, entries := range t {
		first := rand.IntN(len(entries))
		for i := range entries {
			e := entries[(first+i)%len(entries)]
			var id FileID
			copy(id[:], s[:])
			copy(id[tailStart:], e.tail[:])
			if !yield(id, e) {
				return
			}
		}
	}
}

// FileTable is like a map from FileID to File. Nil is empty, and cannot be set.
type FileTable table

func (e entry) file() File {
	return File{Bytes: int64(e.bytes), Written: int64(e.other), Archived: e.flag}
}

// Get returns a file, or the zero value and false.
func (t FileTable) Get(id FileID) (File, bool) {
	e, found := table(t).get(id)
	return e.file(), found
}

// Of returns a file, or the zero value.
func (t FileTable) Of(id FileID) File {
	file, _ := t.Get(id)
	return file
}

// Set adds or replaces a file.
func (t FileTable) Set(id FileID, f File) {
	e := table(t).at(id)
	e.bytes, e.other, e.flag = narrow(f.Bytes), narrow(f.Written), f.Archived
}

// Delete removes a file, if it is there.
func (t FileTable) Delete(id FileID) {
	switch s, i, found := table(t).find(id); {
	case !found:
	case len(t[s]) == 1:
		delete(t, s)
	default:
		t[s] = slices.Delete(t[s], i, i+1)
	}
}

// Len returns the number of files.
func (t FileTable) Len() int { return table(t).count() }

// All yields the files in a random order.
func (t FileTable) All() iter.Seq2[FileID, File] {
	return func(yield func(FileID, File) bool) {
		table(t).all(func(id FileID, e entry) bool { return yield(id, e.file()) })
	}
}

// UseTable sums up the uses of packs in one repository. Nil is empty, and cannot be added to.
type UseTable table

// Add adds a use.
func (t UseTable) Add(use PackUse) {
	e := table(t).at(use.Pack)
	e.bytes, e.other, e.flag = narrow(int64(e.bytes)+use.Bytes), max(e.other, narrow(use.End)), e.flag || use.Only
}

// Has reports whether a pack is used.
func (t UseTable) Has(pack FileID) bool {
	_, found := table(t).get(pack)
	return found
}

// Len returns the number of packs.
func (t UseTable) Len() int { return table(t).count() }

// All yields the sum for each pack, without its Repository, in a random order.
func (t UseTable) All() iter.Seq[PackUse] {
	return func(yield func(PackUse) bool) {
		table(t).all(func(pack FileID, e entry) bool {
			return yield(PackUse{Pack: pack, Bytes: int64(e.bytes), End: int64(e.other), Only: e.flag})
		})
	}
}
