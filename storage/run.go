package storage

import "context"

// RunBytes is the approximate size of a run: the shards of consecutive stripes of a chunk that a hard disk writes or
// reads without a seek between them. At 200 MB/s, a run takes 21 ms, and the seek before it 8 ms. Longer runs would
// gain little and make small requests wait. Runs are not part of the data format, and their shards may lie anywhere.
const RunBytes = 4 << 20

// RunStripes returns the number of stripes in a run of shards with this length. Runs begin at multiples of it.
func RunStripes(shardLen int) int {
	return min(max(1, (RunBytes+shardLen/2)/max(1, shardLen)), 64)
}

type readAheadKey struct{}

// WithReadAhead marks the read of a shard: the caller will also read the shards with the same index in this many
// following stripes. A hard disk then loads the rest of the shard's run and the next run. Callers mark only their first
// read and the first read of each run, so that a cache that is too small cannot multiply the work.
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

// RunVerifier is an optional capability of a ShardStore, for background work.
type RunVerifier interface {
	// SortByLocation puts shards into the order in which the medium reads them fastest.
	SortByLocation(shards []ShardInfo)
	// VerifyRun reads the first shards with their headers from the medium, about RunBytes at most. It returns how many
	// consecutive ones it has found intact. That says nothing about the next one, and a store may always return 0.
	VerifyRun(ctx context.Context, shards []ShardInfo) int
}
