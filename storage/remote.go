package storage

import (
	"context"
	"crypto/sha256"
	"time"
)

// Remote is an optional capability of a ShardStore on another node.
type Remote interface {
	// AppendLink and ReadLink return the state of the network for this drive's appends and reads. They are fast.
	AppendLink() LinkState
	ReadLink() LinkState
	// Digest is ReadAt for the first n bytes of a shard, but transfers only their SHA-256. NotImplemented means that the
	// caller must use ReadAt.
	Digest(ctx context.Context, id ShardID, n int) ([sha256.Size]byte, error)
}

// LinkState describes one direction of the network between this node and a drive. It is zero for a local drive.
type LinkState struct {
	// Progress is when the link last carried payload of the drive's oldest request, or payload ahead of it. Until then,
	// the drive's requests have waited for the network. Pings and later requests do not count, so they hide no failure.
	Progress  time.Time
	RoundTrip time.Duration // without load; 0 if unknown
	Slow      bool          // the link limits transfers, or carries them and was not measured yet
	Unproven  bool          // it is Slow, but was not measured yet, or was also fast lately: busy processors look like that
	Backlog   time.Duration // how long a new request would wait for a slow link, in addition to RoundTrip
}
