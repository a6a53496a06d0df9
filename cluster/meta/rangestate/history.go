package rangestate

import (
	"cmp"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// HistoryBatchMax is the maximum number of versions in one RestoreKeys or FreeHistory.
const HistoryBatchMax = 1000

// Hidden reports whether a version was removed, and is only kept for a restore. row may be nil.
func Hidden(row *metapb.ObjectRow) bool { return row.GetHistory().GetHiddenMs() != 0 }

// CreatedMS returns the range time at which a version first became visible at this site. For a replica that arrived
// while its bucket had no history, that is not known, and it returns the version's date.
func CreatedMS(row *metapb.ObjectRow) int64 {
	return cmp.Or(row.GetHistory().GetArrivedMs(), row.ModifiedMs)
}

// VisibleAt reports whether a version was visible at the end of the millisecond ms. Of the visible versions of a key,
// the one with the highest number was the newest. For times before History.ForgottenMs, it may wrongly return true.
func VisibleAt(row *metapb.ObjectRow, ms int64) bool {
	if CreatedMS(row) > ms || Hidden(row) && row.History.HiddenMs <= ms {
		return false
	}
	return !slices.ContainsFunc(row.GetHistory().GetGaps(), func(g *metapb.HistoryGap) bool { return g.FromMs <= ms && ms < g.ToMs })
}

// ChangedSince reports whether a version was written or removed after ms. What RestoreKeys did does not count.
func ChangedSince(row *metapb.ObjectRow, ms int64) bool {
	return CreatedMS(row) > ms || Hidden(row) && row.History.HiddenMs > ms && !row.History.ByRestore
}

// Movable reports whether RestoreKeys can hide a version, apart from its lock, or show it under its ID. A version that
// has a tombstone never returns under its number (design rule 36), so hiding it could not be undone exactly.
func Movable(b *metapb.BucketRow, row *metapb.ObjectRow) bool {
	return b.GetImport() == nil && !Remote(row) && !row.GetHistory().GetCopyOnly() && !getsTombstone(b, row)
}

// hiddenVersion returns the hidden version with this number, or nil.
func (m *Machine) hiddenVersion(bucket uint64, key []byte, seq uint64) (*metapb.ObjectRow, error) {
	row := &metapb.ObjectRow{}
	m.key = appendSeqRow(m.key[:0], kindHidden, bucket, key, seq)
	ok, err := m.get(m.key, row)
	if err != nil || !ok {
		return nil, err
	}
	if !Hidden(row) {
		return nil, corrupt(m.key, errMalformed)
	}
	return row, nil
}

// hideOrFree hides a version that is being removed if its bucket, the command or an earlier removal asks for that.
// Otherwise, it releases its data. c are the counters of its class.
func (m *Machine) hideOrFree(bucket uint64, key []byte, row *metapb.ObjectRow, c *metapb.CounterRow) error {
	b, err := m.bucketRow(bucket)
	if err != nil {
		return err
	}
	days := max(b.GetHistory().GetDays(), m.keepDays)
	if Remote(row) || days == 0 && (row.History == nil || row.History.KeepUntilMs <= m.sure) {
		return m.free(bucket, key, row)
	}
	if row.Restore.GetUnconfirmed() {
		row.Restore = nil // its timer is gone, so it would never end
	}
	h := historyOf(row)
	h.HiddenMs, h.CopyOnly = m.since(), getsTombstone(b, row)
	// At least a day, so that a scan for ended rows can tell how long the next one may wait.
	h.KeepUntilMs = max(h.KeepUntilMs, m.now()+int64(max(days, 1))*DayLength(m.historyDay))
	countHidden(c, row, 1)
	m.key = appendSeqRow(m.key[:0], kindHidden, bucket, key, row.Seq)
	return m.put(m.key, row)
}

// historyOf returns the row's VersionHistory for changing.
func historyOf(row *metapb.ObjectRow) *metapb.VersionHistory {
	if row.History == nil {
		row.History = &metapb.VersionHistory{}
	}
	return row.History
}

// countHidden adds a hidden version to the counters of its class, or subtracts it if sign is -1.
func countHidden(c *metapb.CounterRow, row *metapb.ObjectRow, sign int64) {
	c.Hidden += sign
	c.HiddenBytes += sign * int64(row.Size)
	countFootprint(c, row, sign)
}

// takeHidden deletes the row of a hidden version. The caller must show the version or release its data.
func (m *Machine) takeHidden(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	c, err := m.count(bucket, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	countHidden(c, row, -1)
	m.key = appendSeqRow(m.key[:0], kindHidden, bucket, key, row.Seq)
	return m.del(m.key)
}

// stampArrival begins the history of a version from another site or store. Its sender chooses its date, and could
// otherwise change what the bucket has contained in the past.
func (m *Machine) stampArrival(b *metapb.BucketRow, row *metapb.ObjectRow) {
	if row.History = nil; b.GetHistory().GetDays() != 0 {
		row.History = &metapb.VersionHistory{ArrivedMs: m.since()}
	}
}

// vacateNumber makes room for a version that brings its own number. A hidden version with that number is kept, even if
// both seem to be the same: nothing proves that they have the same data.
func (m *Machine) vacateNumber(bucket uint64, key []byte, seq uint64) error {
	row, err := m.hiddenVersion(bucket, key, seq)
	if row == nil {
		return err
	}
	return m.moveHidden(bucket, key, row, seq+1)
}

// moveHidden gives a hidden version the first free number from seq on.
func (m *Machine) moveHidden(bucket uint64, key []byte, row *metapb.ObjectRow, seq uint64) error {
	for ; ; seq++ {
		taken, _, err := m.versionBySeq(bucket, key, seq)
		if taken == nil && err == nil {
			taken, err = m.hiddenVersion(bucket, key, seq)
		}
		if err != nil {
			return err
		}
		if taken == nil {
			break
		}
	}
	if err := m.del(appendSeqRow(nil, kindHidden, bucket, key, row.Seq)); err != nil {
		return err
	}
	row.Seq, historyOf(row).CopyOnly = seq, true
	m.clock.Version, m.clockDirty = max(m.clock.Version, seq), true
	if err := m.put(appendSeqRow(nil, kindHidden, bucket, key, seq), row); err != nil {
		return err
	}
	return m.repair(bucket, key, &metapb.RepairRow{VersionSeq: seq, WriteId: row.WriteId}, row.GetData().GetChunks())
}

// renumberHidden is renumber for hidden versions, which must stay in order with the visible ones.
func (m *Machine) renumberHidden(bucket uint64, key []byte) (more bool, err error) {
	_, end := keySpan(kindHidden, bucket, key)
	left := renumberMax
	err = m.iterate(appendSeqRow(nil, kindHidden, bucket, key, uint64(storage.CounterLimit)), end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row := &metapb.ObjectRow{}
		if err := decode(raw, value, row); err != nil || !hasCounterNumber(row) {
			return true, err
		}
		if more = left == 0; more {
			return false, nil
		}
		left--
		return true, m.moveHidden(bucket, key, row, datedNumber(row))
	})
	return more, err
}

// HistoryEndMS returns the time until which a hidden version is kept. A longer period of its bucket applies to it, and
// a shorter one does not. day is as in EarlyMS.
func HistoryEndMS(b *metapb.BucketRow, h *metapb.VersionHistory, day int64) int64 {
	return max(h.GetKeepUntilMs(), h.GetHiddenMs()+int64(b.GetHistory().GetDays())*DayLength(day))
}

// isDue reports whether a hidden version may be freed.
func isDue(b *metapb.BucketRow, h *metapb.VersionHistory, due *metapb.HistoryDue) bool {
	return HistoryEndMS(b, h, due.DayMs) <= due.EndedMs || h.HiddenMs <= due.HiddenMs
}

// freeHistory releases the data of hidden versions. It judges each one again, because a restore may have shown it, or
// hidden it with a later end, since it was read.
func (m *Machine) freeHistory(cmd *metapb.RangeCommand, op *metapb.FreeHistoryOp) ([]byte, error) {
	detail := m.checkHistoryBatch(len(op.GetVersions()))
	for _, at := range op.GetVersions() {
		detail = cmp.Or(detail, checkKey(op.Bucket, at.GetKey()))
	}
	if detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	first := op.Versions[0].Key
	if out, err := m.enter(cmd, op.Bucket, first); out != nil || err != nil {
		return out, err
	}
	b, err := m.bucketRow(op.Bucket)
	if err != nil {
		return nil, err
	}
	res, due := &metapb.RangeResult{Ok: true}, &metapb.HistoryDue{EndedMs: m.sure, HiddenMs: op.PurgeThroughMs, DayMs: m.historyDay}
	for _, at := range op.Versions {
		if !contains(&m.bounds, op.Bucket, at.Key) {
			res.More = true
			continue
		}
		row, err := m.hiddenVersion(op.Bucket, at.Key, at.Seq)
		if err != nil {
			return nil, err
		}
		if row == nil || !isDue(b, row.History, due) {
			continue
		}
		if err := m.takeHidden(op.Bucket, at.Key, row); err != nil {
			return nil, err
		}
		if err := m.free(op.Bucket, at.Key, row); err != nil {
			return nil, err
		}
		res.Hidden++
		res.Size += row.Size
	}
	return m.leave(cmd, op.Bucket, first, res)
}

// checkHistoryBatch returns what is wrong with a command on so many versions, or "".
func (m *Machine) checkHistoryBatch(versions int) string {
	switch {
	case m.format < topology.Format4:
		return "the command needs a later format"
	case versions == 0 || versions > HistoryBatchMax:
		return "the command names 1 to 1000 versions"
	}
	return ""
}
