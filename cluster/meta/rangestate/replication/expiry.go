package replication

import (
	"cairn/proto/metapb"
	"cairn/storage"
)

// Expiry is local. What a lifecycle rule adds or removes reaches only the sites that can take over the bucket: the other
// store of a mirrored pair, and those that share its home. Ranges queue these changes like all others, and senders leave
// them out. So this holds in every format, and also for changes that an earlier release has queued.

// IsExpiry reports whether a row is a delete marker that a lifecycle rule has added, or the tombstone of a version that
// a rule has removed.
func IsExpiry(row *metapb.ObjectRow) bool {
	if row.GetRemovedMs() != 0 {
		return row.GetSync().GetExpiry() != nil
	}
	return row.GetDeleteMarker() && row.Origin == nil && isExpiryNumber(row.Seq, row.ModifiedMs)
}

// isExpiryNumber reports whether a delete marker with this number and date is that of a lifecycle rule. Such a marker
// is numbered directly above the version that it expires, so the time in its number is before its date. The number of a
// client's marker is never earlier than its date, except for the one millisecond of storage.DatedNumber.
func isExpiryNumber(seq uint64, modifiedMS int64) bool {
	number := storage.Seq(seq)
	return number >= storage.CounterLimit && storage.NumberMS(number) < modifiedMS-1
}

// SendingRule is RuleFor for senders and comparisons: an expiry goes only to a mirror, or to a site that shares the
// bucket's home.
func SendingRule(
	cfg *metapb.ReplicationConfig, destination string, sharesHome bool, key []byte, row *metapb.ObjectRow,
) *metapb.ReplicationRule {
	rule := RuleFor(cfg, destination, key, row)
	if rule.GetId() != MirrorRule && !sharesHome && IsExpiry(row) {
		return nil
	}
	return rule
}
