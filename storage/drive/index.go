package drive

import (
	"encoding/binary"
	"errors"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// Kinds of rows in the index; see the package documentation.
const (
	rowIdentity  = 'i'
	rowShard     = 's'
	rowTombstone = 't'
	rowEpoch     = 'e'
	rowExtent    = 'x'
	rowClear     = 'q'
	rowBad       = 'b'

	rowVersion = 1

	shardKeyBytes = 24
	chunkKeyBytes = 21 // length of the key prefix of a chunk's shards, and of a tombstone's key
)

var errRow = errs.New(errs.Corrupt, "drive.index", "", "a row of the index can't be read")

// place is the location of a frame.
type place struct {
	extent uint32
	off    uint32 // offset of the frame
}

func (p place) after(o place) bool {
	return p.extent > o.extent || p.extent == o.extent && p.off > o.off
}

// location is the location and the length of a shard.
type location struct {
	place
	header  uint16 // bytes
	payload uint32 // bytes
}

// frameBytes returns the length of the frame.
func (l location) frameBytes() int64 { return int64(l.header) + int64(extent.Padded(int(l.payload))) }

func appendShardKey(dst []byte, id *storage.ShardID) []byte {
	dst = appendChunkKey(dst, rowShard, id.PG, &id.Chunk)
	dst = binary.BigEndian.AppendUint16(dst, id.Stripe)
	return append(dst, id.Index)
}

// appendChunkKey appends the key of a tombstone or, with rowShard, the key prefix of the chunk's shards.
func appendChunkKey(dst []byte, row byte, pg storage.PGID, chunk *storage.ChunkID) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, row), uint32(pg))
	return append(dst, chunk[:]...)
}

func parseShardKey(k []byte) (id storage.ShardID, err error) {
	if len(k) != shardKeyBytes {
		return id, errRow
	}
	return storage.ShardID{
		PG:     storage.PGID(binary.BigEndian.Uint32(k[1:])),
		Chunk:  storage.ChunkID(k[5:21]),
		Stripe: binary.BigEndian.Uint16(k[21:]),
		Index:  k[23],
	}, nil
}

func numberKey(row byte, n uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{row}, n)
}

// keyNumber returns the number in a key from numberKey.
func keyNumber(k []byte) uint32 {
	if len(k) < 5 {
		return 0
	}
	return binary.BigEndian.Uint32(k[1:])
}

func clearKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{rowClear}, n) }

// clearNumber returns the number in a key from clearKey.
func clearNumber(k []byte) uint64 {
	if len(k) < 9 {
		return 0
	}
	return binary.BigEndian.Uint64(k[1:])
}

func badKey(p place) []byte {
	return binary.BigEndian.AppendUint32(numberKey(rowBad, p.extent), p.off)
}

// rowEnd returns the first key after all rows of a kind.
func rowEnd(row byte) []byte { return []byte{row + 1} }

func appendShardRow(dst []byte, l location, sums []byte) []byte {
	dst = binary.LittleEndian.AppendUint16(append(dst, rowVersion), l.header)
	dst = binary.LittleEndian.AppendUint32(dst, l.extent)
	dst = binary.LittleEndian.AppendUint32(dst, l.off)
	dst = binary.LittleEndian.AppendUint32(dst, l.payload)
	return append(dst, sums...)
}

func parseShardRow(v []byte) (l location, sums []byte, err error) {
	if len(v) < 15 || v[0] != rowVersion {
		return l, nil, errRow
	}
	l = location{
		place:   place{binary.LittleEndian.Uint32(v[3:]), binary.LittleEndian.Uint32(v[7:])},
		header:  binary.LittleEndian.Uint16(v[1:]),
		payload: binary.LittleEndian.Uint32(v[11:]),
	}
	if sums = v[15:]; len(sums) != 4*extent.Blocks(int(l.payload)) {
		return l, nil, errRow
	}
	return l, sums, nil
}

func appendNumberRow(dst []byte, n uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, rowVersion), n)
}

func parseNumberRow(v []byte) (uint64, error) {
	if len(v) != 9 || v[0] != rowVersion {
		return 0, errRow
	}
	return binary.LittleEndian.Uint64(v[1:]), nil
}

// dead is a row of the clear queue: a frame without any reference to it.
type dead struct {
	place
	bytes   uint32
	sinceMS int64
}

func (c dead) row() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{rowVersion}, c.extent)
	b = binary.LittleEndian.AppendUint32(b, c.off)
	b = binary.LittleEndian.AppendUint32(b, c.bytes)
	return binary.LittleEndian.AppendUint64(b, uint64(c.sinceMS))
}

func parseDead(v []byte) (c dead, err error) {
	if len(v) != 21 || v[0] != rowVersion {
		return c, errRow
	}
	c.extent, c.off = binary.LittleEndian.Uint32(v[1:]), binary.LittleEndian.Uint32(v[5:])
	c.bytes, c.sinceMS = binary.LittleEndian.Uint32(v[9:]), int64(binary.LittleEndian.Uint64(v[13:]))
	return c, nil
}

// extentRow is the row of an extent in the index.
type extentRow struct {
	sealed     bool
	salt       uint64
	size       int64 // end of the last frame in the index
	live       int64 // bytes of frames that the index refers to
	liveFrames int64
	others     int64 // bytes of frames that are not shards
	othersMS   int64 // when the last of them was written, Unix ms
}

func (x extentRow) encode() []byte {
	b := make([]byte, 0, 50)
	b = append(b, rowVersion, 0)
	if x.sealed {
		b[1] = 1
	}
	b = binary.LittleEndian.AppendUint64(b, x.salt)
	for _, n := range []int64{x.size, x.live, x.liveFrames, x.others, x.othersMS} {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func parseExtentRow(v []byte) (x extentRow, err error) {
	if len(v) != 50 || v[0] != rowVersion {
		return x, errRow
	}
	n := func(at int) int64 { return int64(binary.LittleEndian.Uint64(v[at:])) }
	return extentRow{v[1]&1 != 0, uint64(n(2)), n(10), n(18), n(26), n(34), n(42)}, nil
}

func badRow(r BadRange) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{rowVersion}, uint64(r.Bytes))
	return append(append(b, byte(r.State)), r.Reason[:min(len(r.Reason), reasonBytesMax)]...)
}

func parseBad(k, v []byte) (r BadRange, err error) {
	if len(k) != 9 || len(v) < 10 || v[0] != rowVersion {
		return r, errRow
	}
	return BadRange{
		Extent: binary.BigEndian.Uint32(k[1:]),
		Off:    int64(binary.BigEndian.Uint32(k[5:])),
		Bytes:  int64(binary.LittleEndian.Uint64(v[1:])),
		State:  BadState(v[9]),
		Reason: string(v[10:]),
	}, nil
}

// index is the Pebble database of a drive. Its users have entered the gate of the drive, or are the writer or the
// keeper, which stop before the index is closed.
type index struct {
	db      *pebble.DB
	stallAt uint64 // size of the memtables at which Pebble blocks writers until some are flushed
}

// memTablesMax is the number of full memtables at which Pebble blocks writers.
const memTablesMax = 2

// stalls reports whether Pebble blocks writers, or would block them if another flush were requested.
func (ix *index) stalls() bool { return ix.db.Metrics().MemTable.Size >= ix.stallAt }

// openIndex opens or creates the index in dir.
func openIndex(d *Drive) (*index, error) {
	opts := &pebble.Options{
		FS:                          &indexFS{FS: d.fs, d: d},
		DisableWAL:                  true, // the extents serve as the log
		Cache:                       d.cfg.Cache,
		FileCache:                   d.cfg.FileCache,
		FormatMajorVersion:          pebble.FormatWALSyncChunks, // fixed; raise it one release after every supported version can read the new format
		MemTableSize:                uint64(d.cfg.MemTableBytes),
		MemTableStopWritesThreshold: memTablesMax,
		Logger:                      indexLogger{d},
		MaxManifestFileSize:         2 << 20, // Pebble keeps several, and a start reads the last one
		MaxOpenFiles:                256,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 1 },
		EventListener: &pebble.EventListener{
			// Pebble calls these functions while holding its lock, so they must not block.
			BackgroundError: func(err error) { d.indexError(err) },
			DataCorruption:  func(i pebble.DataCorruptionInfo) { d.indexCorrupt(i.Details) },
		},
	}
	// If Open fails, it frees its caches without waiting for compactions, which then end the process. So it takes their
	// turn.
	compactions := &scheduler{}
	compactions.mu.running = true
	opts.Experimental.CompactionScheduler = compactions
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // every append looks up a shard that does not exist
	}
	// IDs and checksums are not compressible.
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	db, err := pebble.Open(d.fs.PathJoin(d.dir, indexName), opts)
	if err != nil {
		return nil, err
	}
	compactions.Done()
	return &index{db: db, stallAt: memTablesMax * uint64(d.cfg.MemTableBytes)}, nil
}

// get is like Pebble's Get, but reports a missing row with ok = false. The value is valid until close is called.
func (ix *index) get(key []byte) (v []byte, close func() error, ok bool, err error) {
	v, closer, err := ix.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil, false, nil
	}
	if err != nil {
		return nil, nil, false, err
	}
	return v, closer.Close, true, nil
}

// location returns the location of the shard whose row has the given key.
func (ix *index) location(key []byte) (l location, ok bool, err error) {
	v, closer, err := ix.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return l, false, nil
	}
	if err != nil {
		return l, false, err
	}
	l, _, err = parseShardRow(v)
	return l, err == nil, errors.Join(err, closer.Close())
}

// number reads a row that contains a number.
func (ix *index) number(key []byte) (n uint64, ok bool, err error) {
	v, closer, err := ix.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	n, err = parseNumberRow(v)
	return n, err == nil, errors.Join(err, closer.Close())
}

// each calls fn for the rows in [from, to) until fn returns false. k and v are valid only during the call.
func (ix *index) each(from, to []byte, fn func(k, v []byte) (bool, error)) error {
	return eachOf(ix.db, from, to, fn)
}

// eachOf is like each, but for any reader: the current index or a snapshot of it.
func eachOf(r pebble.Reader, from, to []byte, fn func(k, v []byte) (bool, error)) error {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return err
	}
	more := true
	for ok := it.First(); ok && more && err == nil; ok = it.Next() {
		var v []byte
		if v, err = it.ValueAndErr(); err == nil {
			more, err = fn(it.Key(), v)
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

// ours reports whether the index belongs to this drive. It assigns an empty index to the drive.
func (ix *index) ours(id storage.DriveID) (bool, error) {
	v, close, ok, err := ix.get([]byte{rowIdentity})
	if err != nil {
		return false, err
	}
	if ok {
		same := len(v) == 17 && v[0] == rowVersion && storage.DriveID(v[1:]) == id
		return same, close()
	}
	return true, ix.db.Set([]byte{rowIdentity}, append([]byte{rowVersion}, id[:]...), pebble.NoSync)
}
