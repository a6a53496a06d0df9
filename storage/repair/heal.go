package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// BadShard is a shard that a read could not use. It has the same fields as chunkio.BadShard.
type BadShard struct {
	Owner  storage.Owner
	Ref    *metapb.ChunkRef // read-only
	Stripe int
	Index  int
	Drive  storage.DriveID
	Err    error
}

// HealerConfig is the configuration of a Healer. Plane, Damage and Wake are required. Zero values are replaced by the
// defaults given here.
type HealerConfig struct {
	Plane    Plane
	Damage   *DamageRegistry // receives corrupt shards and shards that could not be repaired
	Logger   *slog.Logger
	Wake     func() // called when there is work, for example worker.Handle.Wake
	QueueMax int    // maximum number of queued shards; others are dropped and left to scrub; default 4096
	TriesMax int    // attempts per shard; after that, it is left to DamageRegistry and scrub; default 6
}

// Backoff of a shard that could not be repaired.
const (
	healBackoffMin = time.Second
	healBackoffMax = 5 * time.Minute
)

// Healer is the worker that rebuilds shards that reads found missing or corrupt. Report is safe for concurrent use.
type Healer struct {
	cfg    HealerConfig
	warner warner
	mu     struct {
		sync.Mutex
		queue   []healing        // shards that wait for their next attempt
		queued  map[healKey]bool // in the queue or being repaired
		dropped int64
	}
}

// healing is a shard in the queue, with the results of its attempts.
type healing struct {
	BadShard
	tried Problem // zero before the first failure
}

func (b *healing) key() healKey { return healKey{storage.ChunkID(b.Ref.Id), b.Index} }

// healKey identifies the work of one rebuild, which repairs an index in all stripes of a chunk.
type healKey struct {
	chunk storage.ChunkID
	index int
}

// NewHealer returns a Healer.
func NewHealer(cfg HealerConfig) *Healer {
	cfg.QueueMax = defInt(cfg.QueueMax, 4096)
	cfg.TriesMax = defInt(cfg.TriesMax, 6)
	cfg.Logger = defLog(cfg.Logger)
	h := &Healer{cfg: cfg, warner: warner{log: cfg.Logger}}
	h.mu.queued = make(map[healKey]bool)
	return h
}

// Name returns the name of the worker.
func (h *Healer) Name() string { return "heal" }

// Left returns the number of waiting shards.
func (h *Healer) Left() (int64, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int64(len(h.mu.queued)), true
}

// Dropped returns the number of reports that were dropped, either because the queue was full or after too many
// attempts.
func (h *Healer) Dropped() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.dropped
}

// Problems returns the shards that could not be repaired yet, oldest problem first.
func (h *Healer) Problems() []Problem {
	h.mu.Lock()
	var out []Problem
	for _, b := range h.mu.queue {
		if b.tried.Tries > 0 {
			out = append(out, b.tried)
		}
	}
	h.mu.Unlock()
	return longestFirst(out)
}

// Report queues a shard. It never blocks. Only missing and corrupt shards are repaired, because nothing is known about
// a shard on an unreachable drive.
func (h *Healer) Report(b BadShard) {
	if k := errs.KindOf(b.Err); k != errs.Corrupt && k != errs.NotFound {
		return
	}
	if len(b.Ref.GetId()) != len(storage.ChunkID{}) {
		return
	}
	k := healKey{storage.ChunkID(b.Ref.Id), b.Index}
	h.mu.Lock()
	fresh := !h.mu.queued[k]
	switch {
	case !fresh:
	case len(h.mu.queued) >= h.cfg.QueueMax:
		h.mu.dropped++
		fresh = false
	default:
		h.mu.queued[k] = true
		h.mu.queue = append(h.mu.queue, healing{BadShard: b})
	}
	h.mu.Unlock()
	if fresh && errs.Is(b.Err, errs.Corrupt) {
		h.cfg.Damage.RecordCorruption(b.Drive, k.chunk, b.Index)
	}
	if fresh {
		h.cfg.Wake()
	}
}

// Step repairs the first shard in the queue whose backoff has ended.
func (h *Healer) Step(ctx context.Context) (done int64, more bool, err error) {
	b, ok := h.take()
	if !ok {
		return 0, false, nil
	}
	err = h.cfg.Plane.Rebuild(ctx, b.Owner, b.Ref, []int{b.Index})
	if ctx.Err() != nil {
		h.requeue(b)
		return 0, false, ctx.Err()
	}
	k := b.key()
	if err == nil || errs.Is(err, errs.Gone) {
		h.finish(k, false)
		h.cfg.Logger.Info("repaired shard", "bucket", b.Owner.Bucket, "key", string(b.Owner.Key), "chunk", k.chunk, "index", b.Index, "drive", b.Drive.Short(), "was", b.Err)
		return 1, true, nil
	}
	now := time.Now()
	if b.tried.Tries == 0 {
		b.tried.Item, b.tried.Since = chunkItem(b.Owner, k.chunk), now
		b.tried.What += fmt.Sprintf(" shard %d", b.Index)
	}
	b.tried.failed(now, healBackoffMin, healBackoffMax, err)
	h.cfg.Damage.Found(Damage{Owner: b.Owner, Chunk: k.chunk, Shards: 1 << b.Index, Repair: true, Why: b.Err.Error()})
	h.warner.warn(ctx, "failed to repair shard, will retry", err, "what", b.tried.What, "drive", b.Drive.Short(), "tries", b.tried.Tries)
	if b.tried.Tries >= h.cfg.TriesMax {
		h.finish(k, true)
	} else {
		h.requeue(b)
	}
	return 0, true, nil
}

// take removes the first shard whose backoff has ended from the queue. The shard still counts as queued.
func (h *Healer) take() (healing, bool) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, b := range h.mu.queue {
		if !now.Before(b.tried.Next) {
			h.mu.queue = slices.Delete(h.mu.queue, i, i+1)
			return b, true
		}
	}
	return healing{}, false
}

func (h *Healer) requeue(b healing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.queue = append(h.mu.queue, b)
}

func (h *Healer) finish(k healKey, givenUp bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.mu.queued, k)
	if givenUp {
		h.mu.dropped++
	}
}
