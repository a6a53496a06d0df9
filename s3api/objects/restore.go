package objects

import (
	"cmp"
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// restoreDaysMax limits the days of a restore: a hundred years.
const restoreDaysMax = 36500

// promptRetrievalWait limits how long the request for a restore reads the data itself.
const promptRetrievalWait = 5 * time.Second

// archived returns the error of an operation that the class or tier of a version forbids.
func archived(op string, key storage.Key, row *metapb.ObjectRow, detail string) error {
	class := cmp.Or(storage.StorageClass(row.GetAttributes().GetStorageClass()), storage.Standard)
	e := &ArchivedError{Class: class, Err: errs.New(errs.InvalidObjectState, op, string(key), detail)}
	if rangestate.Archived(row) {
		e.Tier = row.GetTiering().GetTier()
	}
	return e
}

// RestoreTime returns how long S3 takes at most to restore an object from an archive class with a tier of that class.
// The archive tiers of INTELLIGENT_TIERING take as long as the classes whose drives they use.
func RestoreTime(class storage.StorageClass, tier string) time.Duration {
	deep := class == storage.DeepArchive
	switch {
	case tier == rangestate.TierExpedited:
		return 5 * time.Minute
	case tier == rangestate.TierStandard && !deep:
		return 5 * time.Hour
	case tier == rangestate.TierStandard, !deep:
		return 12 * time.Hour
	}
	return 48 * time.Hour
}

// RestoreObject makes an archived version readable for some days, after the time that the tier takes and once
// Retrieve has read its data.
//
//   - If the version is already readable, only its expiry changes.
//   - If it is being restored, a faster tier makes it available sooner, and its expiry does not change. Otherwise, the
//     error is RestoreInProgress.
//   - If it is of INTELLIGENT_TIERING, it becomes readable permanently.
//
// *ArchivedError: the version is not archived. *DaysError: days is below 1 or above 36,500, or is not 0 for
// INTELLIGENT_TIERING. InvalidArgument: the class does not have the tier.
func (s *Store) RestoreObject(ctx context.Context, acct Account, v VersionRef, r RestoreRequest) (out RestoreResult, err error) {
	err = s.withBucket(ctx, acct, v.Bucket, v.Key, func(b Bucket) error {
		row, err := s.versionToRestore(ctx, b, v)
		if err != nil {
			return err
		}
		asked, err := s.planRestore(row, v, r)
		if err != nil {
			return err
		}
		if err := s.passOnRestore(ctx, b, v.Key, row, asked); err != nil {
			return err
		}
		res, err := s.updateIn(ctx, acct, b, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Restore{Restore: asked}})
		if err != nil {
			return err
		}
		out = RestoreResult{AlreadyRestored: res.Restored, VersionID: resultVersion(res)}
		if asked.Unconfirmed && !res.Restored && asked.ReadyMs <= s.cfg.Meta.NowMS()+RetrievalLead.Milliseconds() {
			// The range's leader would come too late for so short a restore. It takes over if this attempt fails.
			ctx, cancel := context.WithTimeout(ctx, promptRetrievalWait)
			defer cancel()
			_, _ = s.Retrieve(ctx, &metapb.EventTimerID{Bucket: uint64(b.ID), Key: []byte(v.Key), VersionSeq: row.Seq}, &ReadPosition{})
		}
		return nil
	})
	return out, err
}

func (s *Store) versionToRestore(ctx context.Context, b Bucket, v VersionRef) (*metapb.ObjectRow, error) {
	if err := s.refreshKey(ctx, &b, v.Key, v.VersionID, RefreshNeed{}); err != nil {
		return nil, err
	}
	var row *metapb.ObjectRow
	err := s.viewOf(ctx, b, v.Key, func(view rangestate.Reader) (err error) {
		row, _, err = s.findRow(view, b, v.Key, v.VersionID)
		return err
	})
	return row, err
}

// planRestore returns the request for the version's range. The class determines how long the restore takes. If the
// version is replaced before the range receives the request, the range checks only that the new one is archived, too.
func (s *Store) planRestore(row *metapb.ObjectRow, v VersionRef, r RestoreRequest) (*metapb.Restore, error) {
	now := s.cfg.Meta.NowMS()
	class := storage.StorageClass(row.GetAttributes().GetStorageClass())
	tiered := class == storage.IntelligentTiering
	switch {
	case tiered && r.Days != 0:
		return nil, &DaysError{errs.New(errs.InvalidArgument, "restore", string(v.Key), "The restore of an INTELLIGENT_TIERING object does not expire: 'Days' must not be specified.")}
	case !rangestate.Archived(row) || tiered && rangestate.Readable(row, now):
		return nil, archived("restore", v.Key, row, "the version is not archived")
	case !tiered && r.Days == 0:
		return nil, &DaysError{errs.New(errs.InvalidArgument, "restore", string(v.Key), "'Days' is required to restore an object of this class.")}
	case !tiered && (r.Days < 1 || r.Days > restoreDaysMax):
		return nil, &DaysError{errs.Newf(errs.InvalidArgument, "restore", string(v.Key), "'Days' must be a positive integer, at most %d.", restoreDaysMax)}
	}
	class = placement.PlaceOf(class, row.GetTiering().GetTier())
	switch r.Tier {
	case rangestate.TierStandard, rangestate.TierBulk:
	case rangestate.TierExpedited:
		if class == storage.DeepArchive {
			return nil, errs.New(errs.InvalidArgument, "restore", string(v.Key), "deep archives have no retrieval tier Expedited")
		}
	default:
		return nil, errs.Newf(errs.InvalidArgument, "restore", string(v.Key), "no such retrieval tier: %.20q", r.Tier)
	}
	days := int64(r.Days) * s.cfg.Day.Milliseconds()
	asked := &metapb.Restore{ReadyMs: now + s.cfg.RestoreTimes(class, r.Tier).Milliseconds(), Tier: r.Tier, Unconfirmed: true}
	if tiered {
		return asked, nil
	}
	// As at S3, days begin with the request. If a slow tier takes longer than that, they begin when the version is ready.
	if asked.ExpiresMs = s.dayAfter(now + days); asked.ExpiresMs <= asked.ReadyMs {
		asked.ExpiresMs = s.dayAfter(asked.ReadyMs + days)
	}
	return asked, nil
}

// dayAfter returns the first beginning of a day (UTC) that is not before ms. Both are Unix times in milliseconds.
func (s *Store) dayAfter(ms int64) int64 {
	day := s.cfg.Day.Milliseconds()
	return (ms + day - 1) / day * day
}
