package checker

import (
	"context"
	"sync"
	"time"

	"cairn/server/recovery/backup"
	"cairn/server/recovery/verify"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// outageTimeout is enough for a small read of a group that has a leader.
const outageTimeout = 3 * time.Second

// majorityAbsent reports whether most voters of a group cannot be reached.
func majorityAbsent(members []verify.Replica) bool {
	excess := 0
	for _, r := range members {
		if r.Voter && verify.Unreachable(r.Err) {
			excess++
		} else if r.Voter {
			excess--
		}
	}
	return excess > 0
}

// limit returns the context for a small read. Once a group is known to lack its quorum, the check is incomplete anyway,
// and waits for no more elections.
func (v *verifier) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if v.outage.Load() {
		return context.WithTimeout(ctx, outageTimeout)
	}
	return context.WithCancel(ctx)
}

// rangeFrom returns the range that begins at a position.
func (v *verifier) rangeFrom(ctx context.Context, at topology.Pos) (topology.GroupID, error) {
	limited, cancel := v.limit(ctx)
	defer cancel()
	g, err := v.c.Exporter.RangeFrom(limited, &backup.Pos{Bucket: uint64(at.Bucket), Key: []byte(at.Key)})
	if err != nil && ctx.Err() == nil && (limited.Err() != nil || errs.Is(err, errs.Timeout)) {
		err = errs.New(errs.Unavailable, "", "", "its leader does not respond")
	}
	return g, err
}

// bucketNames returns a function that asks for the name of each bucket once, not for each of its problems.
func (v *verifier) bucketNames(ctx context.Context) func(storage.BucketID) string {
	var mu sync.Mutex
	names := map[storage.BucketID]string{}
	return func(id storage.BucketID) string {
		mu.Lock()
		name, known := names[id]
		mu.Unlock()
		if known {
			return name
		}
		ctx, cancel := v.limit(ctx)
		defer cancel()
		name = v.c.Meta.BucketNames(ctx)(id)
		mu.Lock()
		defer mu.Unlock()
		names[id] = name
		return name
	}
}
