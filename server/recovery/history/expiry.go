package history

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// passesPerDay limits how often the hidden rows of a bucket are read.
const passesPerDay = 24

// Expirer is the worker that frees hidden versions at their end, and begins shorter periods. It does this where the
// system group is led. On every node, it creates the token before a full disk could prevent that, and updates
// Keeper.Troubles. All exported fields are required.
type Expirer struct {
	Keeper      *Keeper
	Clock       *multiraft.Host
	LeadsSystem func() bool
	Resting     func() bool // whether a command would wake drives. Freeing then waits, but alarms do not

	passes map[uint64]expiryPass // by bucket
}

// expiryPass says when the next pass over a bucket is due, unless its period changes.
type expiryPass struct {
	days  uint32
	dueMS int64
}

// Name implements worker.Worker.
func (*Expirer) Name() string { return "history" }

// Interval returns the time between steps.
func (e *Expirer) Interval() time.Duration {
	return min(time.Minute, max(e.Keeper.Day/passesPerDay, 100*time.Millisecond))
}

// Step implements worker.Worker. It returns the number of freed versions.
func (e *Expirer) Step(ctx context.Context) (freed int64, _ bool, err error) {
	var sums map[storage.BucketID]*metapb.CounterRow
	var failed error // the last one; it does not delay other buckets
	leads, used, passes := e.LeadsSystem(), false, map[uint64]expiryPass{}
	if e.Resting() || leads && e.Keeper.MayExpire(ctx) != nil {
		leads, passes = false, e.passes
	}
	if leads { // a restore hides versions even in a bucket that has never had a period
		sums, failed = e.Keeper.Sums(ctx, 1, math.MaxUint64)
	}
	counted := failed == nil
	var shortened []*metapb.SysBucket
	exists := map[uint64]bool{}
	err = e.Keeper.Meta.EachBucket(ctx, func(b *metapb.SysBucket) error {
		used, exists[b.Id] = used || b.History != nil, true
		if b.History.GetNextMs() != 0 {
			shortened = append(shortened, b)
		}
		if !leads || b.State != metapb.BucketState_BUCKET_ACTIVE || e.datedTooEarly(b.History) {
			return nil
		}
		err := e.settlePeriod(ctx, b)
		if err == nil && (sums[storage.BucketID(b.Id)].GetHidden() > 0 || !counted && b.History != nil) {
			var n int64
			n, passes[b.Id], err = e.freeEnded(ctx, b)
			freed += n
		}
		if err != nil && !errs.Is(err, errs.NoSuchBucket) && !errs.Is(err, errs.BucketBusy) {
			failed = fmt.Errorf("bucket %s: %w", b.Name, err)
		}
		return ctx.Err()
	})
	if err == nil {
		failed = errors.Join(failed, e.Keeper.updateTroubles(ctx, exists, shortened))
	}
	if e.passes = passes; err == nil && used {
		_, err = e.Keeper.Token()
	}
	return freed, false, errors.Join(err, failed)
}

// datedTooEarly reports whether a period may seem to have passed only because it began while the clock was behind.
func (e *Expirer) datedTooEarly(h *metapb.BucketHistory) bool {
	now, period := e.Clock.Time(), int64(max(h.GetDays(), 1))*e.Keeper.Day.Milliseconds()
	for _, late := range e.Clock.KeptClock().Late {
		if now.ReachedMS(late.From+period) && !now.ReachedMS(late.Until+period) {
			return true
		}
	}
	return false
}

// settlePeriod begins a shorter period that is due, and completes an interrupted start of history.
func (e *Expirer) settlePeriod(ctx context.Context, b *metapb.SysBucket) error {
	due := func(h *metapb.BucketHistory) bool { return h.GetNextMs() != 0 && e.Clock.Time().ReachedMS(h.NextMs) }
	if h := b.History; !due(h) && (h.GetDays() == 0 || h.SinceMs != 0) {
		return nil
	}
	return e.Keeper.Objects.ChangeHistory(ctx, b, func(h *metapb.BucketHistory) {
		if due(h) { // an operator may have canceled it since
			beginNextPeriod(h)
		}
	})
}

func (e *Expirer) freeEnded(ctx context.Context, b *metapb.SysBucket) (int64, expiryPass, error) {
	now, days := e.Clock.Time(), b.History.GetDays()
	if pass := e.passes[b.Id]; pass.days == days && !now.ReachedMS(pass.dueMS) {
		return 0, pass, nil
	}
	freed, err := e.Keeper.Meta.FreeHistory(ctx, metaclient.FreeRequest{Bucket: storage.BucketID(b.Id)})
	if err != nil {
		return freed.Versions, expiryPass{}, err
	}
	return freed.Versions, expiryPass{days, max(freed.NextMS, now.UnixMilli()+e.Keeper.Day.Milliseconds()/passesPerDay)}, nil
}
