package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// S3's names of the retrieval tiers.
const (
	TierExpedited = "Expedited"
	TierStandard  = "Standard"
	TierBulk      = "Bulk"
)

// tierRank returns the position of a tier, starting with 1 for the fastest one, or 0 if there is no such tier.
func tierRank(tier string) int {
	switch tier {
	case TierExpedited:
		return 1
	case TierStandard:
		return 2
	case TierBulk:
		return 3
	}
	return 0
}

// Archived reports whether the data of a version can be read only after a restore, because of its class or its tier of
// INTELLIGENT_TIERING.
func Archived(row *metapb.ObjectRow) bool {
	c := classOf(row)
	return !row.GetDeleteMarker() && (c == storage.Glacier || c == storage.DeepArchive || c == storage.IntelligentTiering && archiveTier(row.GetTiering().GetTier()))
}

// Readable reports whether the data of a version may be read at nowMS (unix ms), because it is not archived or is
// restored at that time.
func Readable(row *metapb.ObjectRow, nowMS int64) bool {
	r := row.GetRestore()
	return !Archived(row) || r != nil && r.CompletionMS() <= nowMS && (nowMS < r.ExpiresMs || classOf(row) == storage.IntelligentTiering)
}

// checkRestore checks a requested restore without looking at the version. It returns what is wrong, or "" if nothing
// is. A restore without an expiry time is one of INTELLIGENT_TIERING.
func checkRestore(r *metapb.Restore) string {
	switch {
	case r.GetReadyMs() <= 0 || r.GetExpiresMs() != 0 && r.GetExpiresMs() <= r.GetReadyMs():
		return "a restore is ready before it expires"
	case r.GetRequestedMs() != 0:
		return "the range says when a restore was asked for"
	case tierRank(r.GetTier()) == 0:
		return "unknown retrieval tier"
	}
	return ""
}

// restore changes the restore of a version as requested, and records this in res. If the version is readable, it gets a
// new expiry time. If a restore is in progress, it can only become faster. Otherwise a restore is started. Any other
// result than res is a rejection.
func (m *Machine) restore(res *metapb.RangeResult, row *metapb.ObjectRow, asked *metapb.Restore) *metapb.RangeResult {
	now, r := m.now(), row.Restore
	tiered := classOf(row) == storage.IntelligentTiering
	switch {
	case !Archived(row) || tiered && Readable(row, now):
		no := refuse(errs.InvalidObjectState, "the version is not of an archive class")
		no.StorageClass = string(classOf(row))
		return no
	case tiered != (asked.ExpiresMs == 0):
		return refuse(errs.InvalidArgument, "a restore has an end in the archive classes, and none in INTELLIGENT_TIERING")
	case tiered && r == nil:
		row.Restore = &metapb.Restore{RequestedMs: now, ReadyMs: asked.ReadyMs, Tier: asked.Tier, Unconfirmed: asked.Unconfirmed}
		accessed(row, asked.ReadyMs)
	case tiered && tierRank(asked.Tier) < tierRank(r.Tier) && asked.ReadyMs < r.ReadyMs:
		r.Tier, r.ReadyMs = asked.Tier, asked.ReadyMs
	case tiered:
		return slower()
	case r == nil || !r.Unconfirmed && r.ExpiresMs <= now:
		row.Restore = &metapb.Restore{RequestedMs: now, ReadyMs: asked.ReadyMs, ExpiresMs: asked.ExpiresMs, Tier: asked.Tier, Unconfirmed: asked.Unconfirmed}
	case r.CompletionMS() <= now:
		r.ExpiresMs = asked.ExpiresMs
		res.Restored = true
	case tierRank(asked.Tier) < tierRank(r.Tier) && asked.ReadyMs < r.ReadyMs:
		r.Tier, r.ReadyMs = asked.Tier, asked.ReadyMs
	default:
		return slower()
	}
	return res
}

// confirmRestore records that the data of a version was read for the restore that found identifies.
func (m *Machine) confirmRestore(id *metapb.EventTimerID, found *metapb.Restore) error {
	row, isCurrent, err := m.bySeq(id.Bucket, id.Key, id.VersionSeq)
	r := row.GetRestore()
	if err != nil || !r.GetUnconfirmed() || r.RequestedMs != found.RequestedMs {
		return err
	}
	r.Unconfirmed, r.ExpiresMs = false, max(r.ExpiresMs, found.ExpiresMs)
	if classOf(row) == storage.IntelligentTiering {
		accessed(row, m.now())
	}
	return m.store(id.Bucket, id.Key, row, isCurrent)
}

func slower() *metapb.RangeResult {
	return refuse(errs.RestoreInProgress, "a restore of the version is under way, and this one would not be faster")
}
