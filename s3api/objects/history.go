package objects

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// No S3 request changes the history setting. The callers of the methods that change it check the permissions.

// HistoryDaysMax is the longest period of history.
const HistoryDaysMax = 3650

// historyTries is how often a change is decided again if another node changes the bucket at the same time.
const historyTries = 5

// hiddenVersions begins as package s3err expects it to.
const hiddenVersions = "history still keeps removed versions of the bucket: wait until their period has ended, or see 'cairn bucket purge --help'"

// RequestedHistoryDays returns the period that was last asked for, which may not have begun yet.
func RequestedHistoryDays(h *metapb.BucketHistory) uint32 {
	if h.GetNextMs() != 0 {
		return h.NextDays
	}
	return h.GetDays()
}

// KeepsHistory reports whether hidden versions may remain after all visible ones are deleted. Even without a period, a
// restore or an earlier period may have left some, and restored versions keep their end.
func (s *Store) KeepsHistory(ctx context.Context, acct Account, name string) (bool, error) {
	b, err := s.HeadBucket(ctx, acct, name)
	if err != nil {
		return false, err
	}
	if b.HistoryDays > 0 {
		return true, nil
	}
	for q := (&metapb.HistoryQuery{Bucket: uint64(b.ID), Limit: rangestate.HistoryBatchMax}); ; {
		page, err := s.cfg.Meta.History(ctx, q)
		if err != nil {
			return false, err
		}
		for _, v := range page.Rows {
			if end := v.Row.GetHistory().GetKeepUntilMs(); rangestate.Hidden(v.Row) || end != 0 && !s.cfg.Meta.Time().ReachedMS(end) {
				return true, nil
			}
		}
		if q.After = page.Next; q.After == nil {
			return false, nil
		}
	}
}

// SetHistory makes a bucket keep removed versions for a number of days, and returns when all its ranges do. A shorter
// period begins only after the present one has passed.
func (s *Store) SetHistory(ctx context.Context, name string, days int) error {
	row, err := s.cfg.Meta.BucketNamed(ctx, name)
	if err != nil {
		return err
	}
	acct := Account{ID: row.Owner}
	if days == int(RequestedHistoryDays(row.History)) { // a secondary site, too, can repeat what the primary has set
		acct = Internal(row.Owner)
	}
	return s.setHistory(ctx, acct, row, days)
}

// MirrorHistory is SetHistory on behalf of the primary store. A shorter period waits here too, by this store's clock.
func (s *Store) MirrorHistory(ctx context.Context, row *metapb.SysBucket, days uint32) error {
	if days == RequestedHistoryDays(row.History) {
		return nil
	}
	return s.setHistory(ctx, Internal(row.Owner), row, int(days))
}

func (s *Store) setHistory(ctx context.Context, acct Account, row *metapb.SysBucket, days int) error {
	if days < 0 || days > HistoryDaysMax {
		return errs.Newf(errs.InvalidArgument, "", "", "history cannot last %d days: specify 1 to %d, or 0 to turn it off", days, HistoryDaysMax)
	}
	return s.changeHistory(ctx, acct, row, func(h *metapb.BucketHistory) {
		requestPeriod(h, uint32(days), s.cfg.Meta.NowMS(), s.cfg.HistoryDay.Milliseconds())
	})
}

// requestPeriod applies a longer period to h, or schedules a shorter one.
func requestPeriod(h *metapb.BucketHistory, days uint32, nowMS, dayMS int64) {
	period := int64(h.Days) * dayMS
	switch {
	case days >= h.Days:
		if h.SinceMs != 0 { // older versions have already been freed
			h.SinceMs = max(h.SinceMs, nowMS-period)
		}
		h.Days, h.NextDays, h.NextMs = days, 0, 0
	case days < RequestedHistoryDays(h): // the wait for a longer period does not count for this one
		h.NextDays, h.NextMs = days, nowMS+period
	default:
		h.NextDays = days
	}
}

// ChangeHistory changes the history setting of a bucket at this site, without any wait, and returns when all its ranges
// apply it. It may call change repeatedly.
func (s *Store) ChangeHistory(ctx context.Context, row *metapb.SysBucket, change func(*metapb.BucketHistory)) error {
	return s.changeHistory(ctx, Internal(row.Owner), row, change)
}

func (s *Store) changeHistory(ctx context.Context, acct Account, row *metapb.SysBucket, change func(*metapb.BucketHistory)) error {
	unlock, err := s.lockBucket(ctx, row.Name)
	if err != nil {
		return err
	}
	defer unlock()
	h, err := s.proposeHistory(ctx, acct, row, change)
	if err != nil || h.Days == 0 || h.SinceMs != 0 {
		return err
	}
	// Until now, some ranges may have freed versions. So history begins only here.
	_, err = s.proposeHistory(ctx, acct, row, func(h *metapb.BucketHistory) { h.SinceMs = cmp.Or(h.SinceMs, s.cfg.Meta.NowMS()) })
	return err
}

// proposeHistory reads the setting, changes it, and returns the result. The caller holds the bucket's lock.
func (s *Store) proposeHistory(ctx context.Context, acct Account, row *metapb.SysBucket, change func(*metapb.BucketHistory)) (h *metapb.BucketHistory, err error) {
	for range historyTries {
		if row, err = s.reread(ctx, row); err != nil {
			return nil, err
		}
		h = cmp.Or(proto.CloneOf(row.History), &metapb.BucketHistory{})
		if change(h); h.Days == 0 {
			h.SinceMs = 0
		}
		err = s.applyConfig(ctx, acct, bucketFromRow(row), &metapb.SetBucketConfigOp{History: h, IfGeneration: row.Generation})
		if !errs.Is(err, errs.Conflict) {
			break
		}
	}
	return h, err
}
