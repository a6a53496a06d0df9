package history

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// sizeTimeout limits how long the counters are read. The period must be visible during an outage, too.
const sizeTimeout = 5 * time.Second

// Keeper shows and changes for how long buckets keep removed versions, and purges them. All exported fields are
// required. Its callers check the permissions.
type Keeper struct {
	// MayExpire returns an error while the settings may be outdated. Then neither history nor keys expire.
	MayExpire func(context.Context) error

	Meta    *metaclient.Client
	Objects *objects.Store
	// Sums returns the counters of the buckets with IDs from first to last.
	Sums    func(ctx context.Context, first, last storage.BucketID) (map[storage.BucketID]*metapb.CounterRow, error)
	Day     time.Duration
	FS      vfsx.FS
	DataDir string
	Rand    io.Reader
	Logger  *slog.Logger

	Self     topology.NodeID
	Topology func() *topology.Topology

	tokenMu  sync.Mutex // held while the token is created
	troubles atomic.Pointer[[]status.Trouble]
}

// Get returns the period of a bucket and the size of its history.
func (k *Keeper) Get(ctx context.Context, bucket string) (*status.History, error) {
	row, err := k.Meta.BucketNamed(ctx, bucket)
	if err != nil {
		return nil, err
	}
	h, id := row.History, storage.BucketID(row.Id)
	out := &status.History{
		Bucket: bucket, Days: int(h.GetDays()), NextDays: int(h.GetNextDays()),
		NextAt: optionalTime(h.GetNextMs()), PurgedThrough: optionalTime(purgedMS(h, "", false)),
	}
	if h.GetSinceMs() != 0 {
		out.Since = optionalTime(max(h.SinceMs, k.Meta.NowMS()-int64(h.Days)*k.Day.Milliseconds()))
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	sums, err := k.Sums(ctx, id, id)
	if out.SizeUnknown = err != nil; err == nil {
		out.Versions, out.Bytes = sums[id].GetHidden(), sums[id].GetHiddenBytes()
	}
	return out, nil
}

// Set changes the period of a bucket. A shorter one begins after the present one has passed, or immediately with this
// node's token.
func (k *Keeper) Set(ctx context.Context, to status.HistoryChange) (*status.History, error) {
	row, err := k.Meta.BucketNamed(ctx, to.Bucket)
	if err == nil && to.Now {
		err = k.CheckToken(ctx, to.Bucket, to.Token)
	}
	if err == nil {
		err = k.Objects.SetHistory(ctx, to.Bucket, to.Days)
	}
	if err == nil && to.Now {
		err = k.Objects.ChangeHistory(ctx, row, func(h *metapb.BucketHistory) {
			if int(h.NextDays) == to.Days { // not what another caller has asked for since
				beginNextPeriod(h)
			}
		})
	}
	if err != nil {
		return nil, err
	}
	if to.Days < int(row.History.GetDays()) {
		k.Logger.Warn("shorter history requested", "bucket", to.Bucket, "days", to.Days, "immediately", to.Now)
	}
	_, _ = k.Token() // Expirer tries again, and reports a failure
	return k.Get(ctx, to.Bucket)
}

func beginNextPeriod(h *metapb.BucketHistory) {
	h.Days, h.NextDays, h.NextMs = objects.RequestedHistoryDays(h), 0, 0
}

// optionalTime returns the zero time for 0.
func optionalTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}
