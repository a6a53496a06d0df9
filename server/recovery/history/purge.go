package history

import (
	"cmp"
	"context"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const purgePageRows = 2000

// PlanPurge counts what Purge would free. With the plan's Through, Purge spares what clients remove in the meantime.
// progress may be nil.
func (k *Keeper) PlanPurge(ctx context.Context, r status.PurgeRequest, progress func(status.Purge)) (status.Purge, error) {
	row, err := k.Meta.BucketNamed(ctx, r.Bucket)
	if err != nil {
		return status.Purge{}, err
	}
	if nowMS := k.Meta.NowMS(); r.Through.UnixMilli() > nowMS { // a mistyped year would select everything
		return status.Purge{}, errs.Newf(errs.InvalidArgument, "", "", "the time is in the future: the store's time is %s. Check the date and the time zone", textOfMS(nowMS))
	}
	plan, err := k.countHidden(ctx, row, r, progress)
	if err == nil && plan.Versions > 0 {
		_, err = k.Token() // the caller needs it next
	}
	return plan, err
}

func (k *Keeper) countHidden(ctx context.Context, bucket *metapb.SysBucket, r status.PurgeRequest, progress func(status.Purge)) (plan status.Purge, err error) {
	if r.Key != "" && r.Prefix != "" {
		return plan, errs.New(errs.InvalidArgument, "", "", "specify a key or a prefix, not both")
	}
	q := &metapb.HistoryQuery{Bucket: bucket.Id, Prefix: []byte(cmp.Or(r.Key, r.Prefix)), Exact: r.Key != "", Limit: purgePageRows}
	for lastMS := int64(0); ; {
		page, err := k.Meta.History(ctx, q)
		if err != nil {
			return plan, err
		}
		for _, v := range page.Rows {
			switch hiddenMS := v.Row.GetHistory().GetHiddenMs(); {
			case !rangestate.Hidden(v.Row):
				plan.Visible++
			case r.Through.IsZero() || hiddenMS <= r.Through.UnixMilli():
				plan.Versions, plan.Bytes, lastMS = plan.Versions+1, plan.Bytes+int64(v.Row.Size), max(lastMS, hiddenMS)
				countKey(&plan, string(v.Key))
			}
		}
		if plan.Through, q.After = optionalTime(lastMS), page.Next; page.Next == nil {
			return plan, nil
		}
		if progress != nil {
			progress(plan)
		}
	}
}

// countKey takes keys in their order. The examples include both ends, where a prefix that selects too much shows.
func countKey(plan *status.Purge, key string) {
	if n := len(plan.Examples); n == 0 || plan.Examples[n-1] != key {
		kept := min(n, examplesMax-1)
		plan.Keys, plan.Examples = plan.Keys+1, append(plan.Examples[:kept:kept], key) // a copy: progress may hold the old one
	}
}

// Purge frees hidden versions at this site before their end. It can be repeated after an interruption. progress may be
// nil.
func (k *Keeper) Purge(ctx context.Context, r status.PurgeRequest, progress func(status.Purge)) (status.Purge, error) {
	row, err := k.Meta.BucketNamed(ctx, r.Bucket)
	if err == nil {
		err = k.CheckToken(ctx, r.Bucket, r.Token)
	}
	if err != nil {
		return status.Purge{}, err
	}
	report := func(f metaclient.Freed) {
		if progress != nil {
			progress(status.Purge{Versions: f.Versions, Bytes: f.Bytes})
		}
	}
	done, err := k.countHidden(ctx, row, r, func(status.Purge) { report(metaclient.Freed{}) })
	if err != nil || done.Versions == 0 {
		return status.Purge{Visible: done.Visible}, err
	}
	// The mark comes first, so that no restore takes the history for complete after a crash.
	name, throughMS := cmp.Or(r.Key, r.Prefix), done.Through.UnixMilli()
	if err := k.Objects.ChangeHistory(ctx, row, func(h *metapb.BucketHistory) { markPurged(h, name, r.Key != "", throughMS) }); err != nil {
		return status.Purge{}, err
	}
	freed, err := k.Meta.FreeHistory(ctx, metaclient.FreeRequest{
		Bucket: storage.BucketID(row.Id), Prefix: cmp.Or(r.Key, r.Prefix), Exact: r.Key != "", PurgeThroughMS: throughMS, Progress: report,
	})
	k.Logger.Warn("history purged", "bucket", r.Bucket, "versions", freed.Versions, "bytes", freed.Bytes, "complete", err == nil)
	done.Versions, done.Bytes = freed.Versions, freed.Bytes
	return done, err
}
