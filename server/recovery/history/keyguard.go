package history

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// KeyGuard keeps KMS keys beyond their scheduled deletion while history needs them. It is also the worker that reports
// these keys, where the system group is led. All exported fields are required.
//
// A hidden version needs its key until it is freed. A visible one needs it for its bucket's period, as if the request
// to delete the key had deleted the version. The guard stores nothing, so a purge releases a key without further steps.
type KeyGuard struct {
	Keeper      *Keeper
	Keys        *kms.Service
	LeadsSystem func() bool

	known atomic.Pointer[keyNeeds] // read-only
}

// keyNeeds has an entry for each key that was searched for, by its ID.
type keyNeeds map[string]keyNeed

// keyNeed names the object that needs a KMS key for the longest time. While it does, no new search is necessary.
type keyNeed struct {
	kms.PendingKey
	bucket, object string // "": there is none
	untilMS        int64
}

// Name implements worker.Worker.
func (*KeyGuard) Name() string { return "history keys" }

// Step implements worker.Worker.
func (g *KeyGuard) Step(ctx context.Context) (int64, bool, error) {
	if !g.LeadsSystem() {
		g.known.Store(nil)
		return 0, false, nil
	}
	pending, err := g.Keys.PendingKeys(ctx)
	if err != nil {
		return 0, false, err
	}
	all, unknown := keyNeeds{}, keyNeeds{}
	for _, key := range pending {
		if all[key.ID], err = g.confirm(ctx, key); err != nil {
			return 0, false, err
		}
		if last := g.lastNeeds()[key.ID]; all[key.ID].bucket == "" && (last.bucket != "" || !last.DeleteAt.Equal(key.DeleteAt)) {
			unknown[key.ID] = all[key.ID]
		}
	}
	if err := g.search(ctx, unknown); err != nil {
		return 0, false, err
	}
	maps.Copy(all, unknown)
	g.known.Store(&all)
	return 0, false, nil
}

// Needed is kms.Config.Needed. Only a new search of all history lets a key go.
func (g *KeyGuard) Needed(ctx context.Context, key kms.PendingKey) (bool, error) {
	if g.Keeper.MayExpire(ctx) != nil {
		return true, nil
	}
	need, err := g.confirm(ctx, key)
	if err != nil || need.bucket != "" {
		return true, err
	}
	needs := keyNeeds{key.ID: need}
	if err := g.search(ctx, needs); err != nil || needs[key.ID].bucket == "" {
		return false, err
	}
	all := keyNeeds{}
	maps.Copy(all, g.lastNeeds())
	maps.Copy(all, needs)
	g.known.Store(&all) // if a concurrent Step overwrites this, the next call searches again
	return true, nil
}

func (g *KeyGuard) lastNeeds() keyNeeds {
	if known := g.known.Load(); known != nil {
		return *known
	}
	return nil
}

// confirm reads the object that last needed a key, and returns the need that it has now.
func (g *KeyGuard) confirm(ctx context.Context, key kms.PendingKey) (need keyNeed, err error) {
	needs := keyNeeds{key.ID: {PendingKey: key}}
	if last := g.lastNeeds()[key.ID]; last.bucket != "" {
		var b *metapb.SysBucket
		if b, err = g.Keeper.Meta.BucketNamed(ctx, last.bucket); err == nil {
			err = g.searchBucket(ctx, b, last.object, needs)
		}
	}
	return needs[key.ID], unlessBucketIsGone(err)
}

// search completes the entries of needs from all buckets with history.
func (g *KeyGuard) search(ctx context.Context, needs keyNeeds) error {
	if len(needs) == 0 {
		return nil
	}
	sums, err := g.Keeper.Sums(ctx, 1, math.MaxUint64)
	if err != nil {
		return err
	}
	return g.Keeper.Meta.EachBucket(ctx, func(b *metapb.SysBucket) error {
		if b.History.GetDays() == 0 && sums[storage.BucketID(b.Id)].GetHidden() == 0 {
			return nil
		}
		return unlessBucketIsGone(g.searchBucket(ctx, b, "", needs))
	})
}

// searchBucket reads the versions of one object or, for "", of all.
func (g *KeyGuard) searchBucket(ctx context.Context, b *metapb.SysBucket, object string, needs keyNeeds) error {
	q := &metapb.HistoryQuery{Bucket: b.Id, Prefix: []byte(object), Exact: object != "", Limit: scanRows}
	for more := true; more; more = q.After != nil {
		page, err := readHistory(ctx, g.Keeper.Meta, q)
		if err != nil {
			return err
		}
		for _, v := range page.Rows {
			_, id, _ := strings.Cut(kmsKeyOf(v.Row), ":key/")
			if need, pending := needs[id]; pending {
				if ms := g.neededUntilMS(page.Bucket, v.Row, need.PendingKey); ms > need.untilMS {
					needs[id] = keyNeed{need.PendingKey, b.Name, string(v.Key), ms}
				}
			}
		}
		q.After = page.Next
	}
	return nil
}

// neededUntilMS returns 0 if a version no longer keeps its key.
func (g *KeyGuard) neededUntilMS(b *metapb.BucketRow, row *metapb.ObjectRow, key kms.PendingKey) int64 {
	day, days := g.Keeper.Day.Milliseconds(), int64(b.GetHistory().GetDays())
	if rangestate.Hidden(row) {
		return rangestate.HistoryEndMS(b, row.History, day)
	}
	requested := key.DeleteAt.AddDate(0, 0, -kms.DeletionDaysMin) // at the latest
	if ms := requested.UnixMilli() + days*day; days > 0 && !g.Keeper.Meta.Time().ReachedMS(ms) {
		return ms
	}
	return 0
}

// Troubles returns the keys that history needs although their deletion is scheduled.
func (g *KeyGuard) Troubles() (found []status.Trouble) {
	needs := g.lastNeeds()
	for _, id := range slices.Sorted(maps.Keys(needs)) {
		if n := needs[id]; n.bucket != "" && len(found) < troublesMax {
			found = append(found, status.Trouble{Name: "history-key", Subject: n.bucket, Text: fmt.Sprintf(
				"cairn keeps the key until %s. If the deletion is not intended, run 'cairn keys cancel-deletion %s'",
				textOfMS(max(n.untilMS, n.DeleteAt.UnixMilli())), id)})
		}
	}
	return found
}

func unlessBucketIsGone(err error) error {
	if errs.Is(err, errs.NoSuchBucket) {
		return nil
	}
	return err
}
