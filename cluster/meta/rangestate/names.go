package rangestate

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Scrub and repair ask for one chunk after another which row names it. A key may have a hundred thousand versions, and
// a range as many garbage rows, so the rows that were read for one query are remembered for later ones. Otherwise the
// cost of a full pass would be quadratic.
//
// If the remembered data says that a row names a chunk, this is only a hint, and the row is read again. If it says that
// no row does, no row needs to be read: if no row named a chunk when it was already too old to be committed
// (storage.ChunkCommitMax), no later row names it either.

const (
	namesRows = 64      // number of a key's rows that are read for each query before the key is treated as large
	namesMax  = 1 << 20 // maximum number of remembered chunks, for all keys together and for the garbage of each range; about 50 bytes each
)

// naming remembers which chunks rows name. It is safe for concurrent use.
type naming struct {
	mu      sync.Mutex
	count   int // in keys
	keys    map[nameKey]*keyNames
	garbage map[topology.GroupID]*garbageNames
}

type nameKey struct {
	group  topology.GroupID
	bucket storage.BucketID
	key    storage.Key
}

// keyNames contains the chunks of all versions and parts of a key. It is never changed.
type keyNames struct {
	timeMS int64 // range time, not later than when the rows were read
	places map[storage.ChunkID]place
}

// place identifies a row of a key: a version, or a part of an upload.
type place struct {
	seq  uint64 // of the version or the upload
	part uint32 // 0: a version
}

func (n *naming) of(id nameKey) *keyNames {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.keys[id]
}

func (n *naming) keep(id nameKey, k *keyNames) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.keys[id]; old != nil {
		n.count -= len(old.places)
		delete(n.keys, id)
	}
	if n.keys == nil || n.count+len(k.places) > namesMax {
		n.keys, n.count = map[nameKey]*keyNames{}, 0
	}
	if len(k.places) <= namesMax {
		n.keys[id] = k
		n.count += len(k.places)
	}
}

// drop removes the data of a group.
func (n *naming) drop(group topology.GroupID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.garbage, group)
	for id, k := range n.keys {
		if id.group == group {
			n.count -= len(k.places)
			delete(n.keys, id)
		}
	}
}

// garbageNames contains the chunks that garbage rows name, and these rows. The rows up to upTo have been read.
type garbageNames struct {
	mu   sync.Mutex // held while rows are read
	rows map[storage.ChunkID]garbageRef
	upTo garbageRef
}

type garbageRef struct {
	seq uint64
	n   uint32
}

func (n *naming) garbageOf(group topology.GroupID) *garbageNames {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.garbage == nil {
		n.garbage = map[topology.GroupID]*garbageNames{}
	}
	g := n.garbage[group]
	if g == nil {
		g = &garbageNames{}
		n.garbage[group] = g
	}
	return g
}

// read reads the garbage rows after upTo. New rows have higher sequences. It reports whether all chunks fit.
func (g *garbageNames) read(r pebble.Reader, group topology.GroupID) (bool, error) {
	start := appendGroup(nil, group, subGarbage)
	end := prefixEnd(slices.Clone(start))
	if g.rows == nil {
		g.rows, g.upTo = map[storage.ChunkID]garbageRef{}, garbageRef{}
	} else {
		start = append(appendGarbage(nil, group, g.upTo.seq, g.upTo.n), 0)
	}
	err := iterate(r, start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(raw) != groupHeadLen+12 {
			return false, corrupt(raw, errMalformed)
		}
		row := &metapb.GarbageRow{}
		if err := decode(raw, value, row); err != nil {
			return false, err
		}
		g.upTo = garbageRef{binary.BigEndian.Uint64(raw[groupHeadLen:]), suffixNumber(raw)}
		eachChunk(row.Chunks, func(id storage.ChunkID) { g.rows[id] = g.upTo })
		return len(g.rows) <= namesMax, nil
	})
	if err != nil || len(g.rows) > namesMax {
		g.rows = nil
		return false, err
	}
	return true, nil
}

// eachChunk calls fn with the IDs of references, except malformed ones.
func eachChunk(chunks []*metapb.ChunkRef, fn func(storage.ChunkID)) {
	for _, c := range chunks {
		if len(c.GetId()) == len(storage.ChunkID{}) {
			fn(storage.ChunkID(c.Id))
		}
	}
}

// names reports whether a garbage row names the chunk. known is false if there are too many chunks to remember.
func (g *garbageNames) names(r pebble.Reader, group topology.GroupID, chunk storage.ChunkID) (found, known bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	again := g.rows != nil // most of the remembered rows may have been deleted long ago
	if known, err = g.read(r, group); err == nil && !known && again {
		known, err = g.read(r, group)
	}
	if err != nil || !known {
		return false, false, err
	}
	at, ok := g.rows[chunk]
	if !ok {
		return false, true, nil
	}
	found, err = getRow(r, appendGarbage(nil, group, at.seq, at.n), &metapb.GarbageRow{})
	if err == nil && !found {
		delete(g.rows, chunk)
	}
	return found, err == nil, err
}

// garbageNames reports whether any garbage row of the group names the chunk.
func (v *View) garbageNames(r pebble.Reader, chunk storage.ChunkID) (found bool, err error) {
	if v.names != nil {
		if found, known, err := v.names.garbageOf(v.group).names(r, v.group, chunk); err != nil || known {
			return found, err
		}
	}
	start := appendGroup(nil, v.group, subGarbage)
	err = iterate(r, start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row := &metapb.GarbageRow{}
		err := decode(raw, value, row)
		found = findChunk(row.Chunks, chunk[:]) >= 0
		return !found, err
	})
	return found && err == nil, err
}
