package storage

import (
	"context"
	"errors"
	"time"
)

// RunBytes is the approximate size of a run: the shards of consecutive stripes of a chunk that a hard disk writes or
// reads without a seek between them. At 200 MB/s, a run takes 21 ms, and the seek before it 8 ms. Longer runs would
// gain little and make small requests wait. Runs are not part of the data format, and their shards may lie anywhere.
const RunBytes = 4 << 20

// RunStripes returns the number of stripes in a run of shards with this length. Runs begin at multiples of it.
func RunStripes(shardLen int) int {
	return min(max(1, (RunBytes+shardLen/2)/max(1, shardLen)), 64)
}

// PrefetchStripes is how many stripes an SSD loads ahead of a reader. That keeps it busy, and wastes little if the client
// stops. Readers renew the read-ahead after half of them.
const PrefetchStripes = 8

type readAheadKey struct{}

// WithReadAhead marks the read of a shard: the caller will also read the shards with the same index in this many
// following stripes. A hard disk then loads the rest of the shard's run and the next run, and an SSD up to PrefetchStripes.
// Callers mark only a few of their reads, so that a cache that is too small cannot multiply the work.
func WithReadAhead(ctx context.Context, stripes int) context.Context {
	if stripes <= 0 {
		return ctx
	}
	return context.WithValue(ctx, readAheadKey{}, stripes)
}

// ReadAhead returns the number of stripes given to WithReadAhead, or 0.
func ReadAhead(ctx context.Context) int {
	stripes, _ := ctx.Value(readAheadKey{}).(int)
	return stripes
}

// ErrFirstRead is the cause with which a CachedRunReader declines a long run that is not worth a place in the page cache
// yet. The caller should use BatchReader, and start its reads ahead.
var ErrFirstRead = errors.New("the shards are rarely read")

// BatchReader is an optional capability of a ShardStore in this process, for the reads that follow ErrFirstRead.
type BatchReader interface {
	// ReadBatch fills the first buffer with the beginning of a shard, and the others from the shards with the same index in
	// the following stripes. It loads nothing ahead, and avoids the page cache. For each buffer, it returns the result that
	// ReadAt would have, or ReadUnverified if unverified is true. Like these, it waits for as long as the disk hangs.
	ReadBatch(ctx context.Context, id ShardID, bufs [][]byte, unverified bool) []error
}

// RunVerifier is an optional capability of a ShardStore, for background work.
type RunVerifier interface {
	// SortByLocation puts shards into the order in which the medium reads them fastest.
	SortByLocation(shards []ShardInfo)
	// VerifyRun reads the first shards with their headers from the medium, about RunBytes at most. It returns how many
	// consecutive ones it has found intact. That says nothing about the next one, and a store may always return 0.
	VerifyRun(ctx context.Context, shards []ShardInfo) int
}

// CachedRunReader is an optional capability of a ShardStore in this process. It reads shards from the page cache in the
// caller's goroutine, which saves a goroutine and two wake-ups for each. Only other goroutines access the disk.
type CachedRunReader interface {
	// ReadCachedRun begins to read a shard, and those with the same index in the following count-1 stripes. Each call of
	// next fills p with the beginning of the next shard, and takes at most about the time within. If unverified is true,
	// shards after the first may be corrupt.
	//
	// If next is nil or has failed, the caller must use ReadAt. Its errors are Timeout, and Closed for any other reason.
	ReadCachedRun(id ShardID, count int, unverified bool) (next func(p []byte, within time.Duration) error)
}

// Trust says how much of the protection of a run its reader can do without. The run's first shard always has all of it.
type Trust int

// The levels of Trust. Each includes those before it.
const (
	Protected     Trust = iota
	Authenticated       // the reader authenticates every byte, so shards may be corrupt
	Encrypted           // the shards are ciphertext, so the network may see and change them
)
