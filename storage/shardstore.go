package storage

import (
	"context"
	"os"
	"time"
)

// ShardHeader describes a shard. It is written together with the bytes of the shard, so that the contents of a drive
// can be interpreted without any index or metadata.
type ShardHeader struct {
	ID     ShardID
	Epoch  Epoch // of the placement group, as known to the writer
	Owner  Owner
	Layout Layout // of the whole chunk, as far as known: Length is 0 while the chunk is still being written

	// Deferred allows the drive to answer the append before its sync: see ShardStore.SyncChunk. It is not stored.
	Deferred bool
}

// ShardStore is one drive as seen by the data plane. A local drive (storage/drive) implements it directly, a remote
// drive over RPC. All methods are safe for concurrent use, respect ctx, and return errors of package errs.
//
// A call may return early when ctx ends, while the drive continues the operation and still uses the buffers. Append
// therefore reports separately when the caller owns its buffer again.
type ShardStore interface {
	// Append stores one shard durably: if it returns nil, the bytes survive a power failure. The payload (1 byte to a few
	// MiB) is read-only and belongs to the store until the store calls done. The store calls done exactly once, possibly
	// after Append has returned the error of ctx. done may be nil.
	//
	// If the shard already exists with the same bytes and owner, Append returns nil. Errors: StaleEpoch; Gone (chunk
	// removed); DriveFull; DriveFailed (also for every later call); Conflict (the shard exists with other bytes). After
	// any error except StaleEpoch, Gone, DriveFull and Conflict, the shard may or may not be durable.
	//
	// The one exception to durability is h.Deferred: see SyncChunk.
	Append(ctx context.Context, h ShardHeader, payload []byte, done func()) error

	// AppendAsync is Append without waiting. It never blocks. It calls done exactly once with the result that Append would
	// have returned, from any goroutine and possibly before AppendAsync returns. From then on, the store neither reads nor
	// keeps the payload. done must not block and may call AppendAsync. If the queue is full, the result is immediately
	// Busy, whereas Append would wait. It saves the caller one goroutine per shard.
	AppendAsync(h ShardHeader, payload []byte, done func(error))

	// SyncChunk returns nil if the shard last is durable, and so are those with its index in all earlier stripes of the
	// chunk. Their appends must have returned. NotFound means that one of them is missing. It may be repeated.
	//
	// So a drive can sync once for many appends. If ShardHeader.Deferred is set, a successful append means only that the
	// shard is written. A crash can lose it, and reads and lists do not find it until the store has synced, which it does
	// by itself after about a second.
	SyncChunk(ctx context.Context, last ShardID) error

	// ReadAt fills p with the bytes of the shard that start at off. Before it returns nil, it verifies every checksum
	// block that it touches. If p is empty, ReadAt reads nothing and only reports whether a file that should contain the
	// shard exists.
	//
	// p belongs to the caller again when ReadAt returns, so a store that cannot cancel an I/O waits for it. To hedge a
	// read, call ReadAt in a separate goroutine with a separate buffer.
	//
	// Errors: NotFound, Gone, Corrupt (names the extent), DriveFailed, InvalidArgument (off+len(p) is past the end of the
	// shard). Busy and Unavailable mean only that the shard cannot be read now.
	ReadAt(ctx context.Context, id ShardID, off int, p []byte) error

	// Header returns the header of a live shard as it was written with its bytes. It reads the header from the location of
	// the bytes, not from an index, and verifies its checksum. Resync and scrub use it to identify a
	// shard that no row describes, and the checker to find the owner of a shard. Errors: see ReadAt.
	Header(ctx context.Context, id ShardID) (ShardHeader, error)

	// Remove durably marks chunks as removed and reclaims their space soon after. From then on, reads of their shards
	// return Gone and appends are rejected. The drive also records chunks that it never stored (for at least
	// TombstoneTTL), so that neither a late append nor a repair can restore them. Remove is idempotent.
	Remove(ctx context.Context, chunks []ChunkRemoval) error

	// List calls fn for every live shard of a placement group whose chunk is >= from, in order of (chunk, stripe, index),
	// until fn returns false. It reads the index in pages and holds no lock while fn runs.
	List(ctx context.Context, pg PGID, from ChunkID, fn func(ShardInfo) bool) error

	// ListSums returns ListSumTable.Of for the shards that List would return. It fails unless all their files exist.
	// Busy means that the drive is still reading its index after a start. The sums show where the lists of two
	// drives differ, without a listing.
	ListSums(ctx context.Context, pg PGID, index uint8) (ListSums, error)

	// Sizes returns the approximate number of bytes that the shards of each placement group use on the drive. The values
	// may be a few minutes old.
	Sizes(ctx context.Context) (map[PGID]int64, error)

	// SetEpochs durably raises the epochs of placement groups. It ignores epochs lower than the known ones. After a start,
	// a drive rejects appends (StaleEpoch) to a group until SetEpochs has set the epoch of that group. SetEpochs also
	// syncs all deferred appends that have returned, so that later lists contain them.
	SetEpochs(ctx context.Context, epochs map[PGID]Epoch) error

	// Wake returns when the disk spins, which is immediately if it is in use. A drive that needs more than WakeTimeout
	// fails. Every other call wakes the disk too, but within the caller's deadline, and one disk after the other.
	Wake(ctx context.Context, cause WakeCause) error

	// Behind returns the same drive for background work. While clients use the drive, its Append, ReadAt and Header wait,
	// except for a small share of the drive's time.
	Behind() ShardStore
}

// TombstoneTTL is how long a drive remembers that a chunk was removed. It is longer than any append to the chunk can be
// in progress.
const TombstoneTTL = 48 * time.Hour

// ChunkRemoval identifies a chunk to remove and the placement group that contains it.
type ChunkRemoval struct {
	PG    PGID
	Chunk ChunkID
}

// ShardInfo is the information about a live shard in the index of a drive.
type ShardInfo struct {
	ID    ShardID
	Bytes int
}

// Releaser is an optional capability of a ShardStore: it frees the space of shards that have moved to another drive.
type Releaser interface {
	// Release forgets the shards of these chunks of a placement group that no longer uses the drive, and reclaims their
	// space soon after. Unlike the shards of removed chunks, they are then NotFound, not Gone, and may be appended again,
	// because the group may return to this drive. After a crash, some of them may exist again.
	//
	// epoch is the epoch of the group in the table that no longer assigns the drive to the group. If the drive knows a
	// later epoch, Release returns StaleEpoch. After an error, some of the shards may be forgotten. Release is idempotent.
	Release(ctx context.Context, pg PGID, epoch Epoch, chunks []ChunkID) error
}

// MediumReader is an optional capability of a ShardStore. A check of a drive must read the medium, not the contents of
// a cache.
type MediumReader interface {
	// ReadMedium is like ReadAt, but bypasses any caches.
	ReadMedium(ctx context.Context, id ShardID, off int, p []byte) error
}

// UnverifiedReader is an optional capability of a ShardStore, for callers that authenticate every byte themselves.
type UnverifiedReader interface {
	// ReadUnverified is like ReadAt, but does not verify checksums. So p may contain corrupt bytes.
	ReadUnverified(ctx context.Context, id ShardID, off int, p []byte) error
}

// RunOpener is an optional capability of a ShardStore whose shards are in files of the operating system.
type RunOpener interface {
	// OpenRun returns where a shard begins, and those with the same index in the following count-1 stripes, and starts to
	// load them. Each has at least n bytes, which are not verified. The files stay valid until release, whatever happens to
	// the store. If OpenRun returns no places, the caller must use ReadAt, and not call release.
	OpenRun(id ShardID, count, n int) (places []FilePlace, release func())
}

// FilePlace is an offset in a file.
type FilePlace struct {
	File *os.File
	Off  int64
}
