package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// TouchEntriesMax is the maximum number of entries in one Touch.
const TouchEntriesMax = 1000

// TierOf returns the effective tier of INTELLIGENT_TIERING of a version at nowMS (unix ms). It is FREQUENT for a
// restored version, even if its data has not been moved yet, and for other storage classes.
func TierOf(row *metapb.ObjectRow, nowMS int64) metapb.Tiering_Tier {
	tier := row.GetTiering().GetTier()
	if r := row.GetRestore(); archiveTier(tier) && r != nil && r.CompletionMS() <= nowMS {
		return metapb.Tiering_FREQUENT
	}
	return tier
}

// archiveTier reports whether data in a tier can be read only after a restore.
func archiveTier(tier metapb.Tiering_Tier) bool {
	return tier == metapb.Tiering_ARCHIVE || tier == metapb.Tiering_DEEP_ARCHIVE
}

// LastAccess returns the time of the last known access to a version, in unix ms, or the time when it was created if
// there was none.
func LastAccess(row *metapb.ObjectRow) int64 {
	if at := row.GetTiering().GetAccessedMs(); at != 0 {
		return at
	}
	return row.GetModifiedMs()
}

// accessed sets the time of the last access to a version, unless it is later already.
func accessed(row *metapb.ObjectRow, atMS int64) {
	if row.Tiering == nil {
		row.Tiering = &metapb.Tiering{}
	}
	row.Tiering.AccessedMs = max(row.Tiering.AccessedMs, atMS)
}

// tierConflict reports whether the row has changed since a change of its tier was decided.
func tierConflict(row *metapb.ObjectRow, c *metapb.ChangeTier) bool {
	return row.DeleteMarker || classOf(row) != storage.IntelligentTiering || row.GetTiering().GetAccessedMs() != c.IfAccessedMs
}

// retier sets the tier of a version. The caller stores the row. A restore ends with it, because its purpose was to move
// the version to FREQUENT.
func retier(row *metapb.ObjectRow, to metapb.Tiering_Tier) {
	if row.Tiering == nil {
		row.Tiering = &metapb.Tiering{}
	}
	row.Tiering.Tier = to
	row.Restore = nil
}

// touch updates the last access of versions of INTELLIGENT_TIERING. Versions that no longer exist or have another class
// now are skipped, because recording an access should not fail.
func (m *Machine) touch(op *metapb.TouchOp) (*metapb.RangeResult, error) {
	if n := len(op.GetEntries()); n == 0 || n > TouchEntriesMax {
		return refuse(errs.InvalidArgument, "a touch has 1 to 1000 entries"), nil
	}
	for _, e := range op.Entries {
		if detail := checkKey(e.GetBucket(), e.GetKey()); detail != "" {
			return refuse(errs.InvalidArgument, detail), nil
		}
		if e.VersionSeq == 0 || e.AccessedMs <= 0 {
			return refuse(errs.InvalidArgument, "a touch names a version by its sequence, and a time"), nil
		}
	}
	res := &metapb.RangeResult{Ok: true}
	for _, e := range op.Entries {
		if !contains(&m.bounds, e.Bucket, e.Key) {
			wrong, err := m.wrongRangeResult(e.Bucket, e.Key)
			if err != nil {
				return nil, err
			}
			res.Ranges = wrong.Ranges // of one of the entries; the others are sent on one by one
			res.Entries = append(res.Entries, refuse(errs.WrongRange, ""))
			continue
		}
		if err := m.touchEntry(e); err != nil {
			return nil, err
		}
		res.Entries = append(res.Entries, &metapb.RangeResult{Ok: true})
	}
	return res, nil
}

func (m *Machine) touchEntry(e *metapb.TouchEntry) error {
	if _, refused, err := m.live(e.Bucket); refused != nil || err != nil {
		return err
	}
	row, isCurrent, err := m.bySeq(e.Bucket, e.Key, e.VersionSeq)
	if err != nil || row == nil || row.Nonce != e.VersionNonce || row.DeleteMarker || classOf(row) != storage.IntelligentTiering {
		return err
	}
	at := min(e.AccessedMs, m.now()) // the clock of a gateway may be ahead
	if at <= LastAccess(row) {
		return nil
	}
	accessed(row, at)
	m.key = appendRaw(m.key[:0], kindCurrent, e.Bucket, e.Key)
	if !isCurrent {
		m.key = appendSeqRow(m.key[:0], kindVersion, e.Bucket, e.Key, row.Seq)
	}
	return m.put(m.key, row)
}

// bySeq returns the version with this sequence, or nil, and whether it is the current one.
func (m *Machine) bySeq(bucket uint64, key []byte, seq uint64) (row *metapb.ObjectRow, isCurrent bool, err error) {
	if row, err = m.current(bucket, key); err != nil || row != nil && row.Seq == seq {
		return row, true, err
	}
	row, err = m.version(bucket, key, seq)
	return row, false, err
}
