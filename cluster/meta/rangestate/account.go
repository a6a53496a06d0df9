package rangestate

import (
	"math/bits"

	"cairn/proto/metapb"
	"cairn/storage"
)

// deletedBuckets is the bucket ID under which the remaining counts of deleted buckets are kept. IDs of buckets start at
// 1.
const deletedBuckets = 0

// EarlyMS returns how many milliseconds of the minimum storage duration of its class remain at nowMS (unix ms) for a
// version that is removed or moved to another class at that time. It is 0 for delete markers. day is the length of a
// day in milliseconds; any value that is not positive, or above 24 hours, means 24 hours.
func EarlyMS(row *metapb.ObjectRow, nowMS, day int64) int64 {
	days := classOf(row).MinimumDays()
	if days == 0 || row.DeleteMarker {
		return 0
	}
	day = DayLength(day)
	since := row.ModifiedMs
	if row.ClassSinceMs != 0 {
		since = row.ClassSinceMs
	}
	return min(max(since+int64(days)*day-nowMS, 0), int64(days)*day)
}

// DayLength returns the length of a day in milliseconds for a value of RangeCommand.day_ms.
func DayLength(day int64) int64 {
	if day <= 0 || day > dayMS {
		return dayMS
	}
	return day
}

// early counts the bytes and the remaining minimum duration of a version that is removed or leaves its class. The sum
// needs more than 64 bits: a petabyte of DEEP_ARCHIVE alone would overflow them.
func (m *Machine) early(c *metapb.CounterRow, row *metapb.ObjectRow) {
	AddEarly(c, row.Size, uint64(EarlyMS(row, m.now(), m.day)))
}

// AddEarly counts bytes that were removed the given number of milliseconds before the end of their minimum duration.
// The sum has 128 bits.
func AddEarly(c *metapb.CounterRow, bytes, ms uint64) {
	hi, lo := bits.Mul64(bytes, ms)
	var carry uint64
	c.EarlyLo, carry = bits.Add64(c.EarlyLo, lo, 0)
	c.EarlyHi, _ = bits.Add64(c.EarlyHi, hi, carry)
}

// keepDeleted moves the remaining counts of a dropped bucket to deletedBuckets, so that the bucket's counter rows are
// deleted. The bucket has no objects or uploads any more. If the range was split, the counts of keys that now belong to
// a child remain in this range, as those of the other counters do.
func (m *Machine) keepDeleted(bucket uint64) error {
	for _, class := range append(storage.MinimumClasses(), storage.IntelligentTiering) { // no other class has any of these counts
		from, err := m.count(bucket, string(class))
		if err != nil {
			return err
		}
		if from.EarlyHi == 0 && from.EarlyLo == 0 && from.RestoredBytes == 0 {
			continue
		}
		to, err := m.count(deletedBuckets, string(class))
		if err != nil {
			return err
		}
		AddCounters(to, &metapb.CounterRow{EarlyHi: from.EarlyHi, EarlyLo: from.EarlyLo, RestoredBytes: from.RestoredBytes})
		from.EarlyHi, from.EarlyLo, from.RestoredBytes = 0, 0, 0
	}
	return nil
}

// AddCounters adds a range's counters to a sum.
func AddCounters(sum, c *metapb.CounterRow) {
	sum.Objects += c.GetObjects()
	sum.Bytes += c.GetBytes()
	sum.Uploads += c.GetUploads()
	sum.UploadBytes += c.GetUploadBytes()
	sum.UploadParts += c.GetUploadParts()
	sum.Versions += c.GetVersions()
	sum.Markers += c.GetMarkers()
	sum.Hidden += c.GetHidden()
	sum.HiddenBytes += c.GetHiddenBytes()
	sum.Remote += c.GetRemote()
	sum.RemoteBytes += c.GetRemoteBytes()
	sum.MeasuredBytes += c.GetMeasuredBytes()
	sum.ShardBytes += c.GetShardBytes()
	sum.SmallBytes += c.GetSmallBytes()
	sum.LargeBytes += c.GetLargeBytes()
	sum.OffsiteBytes += c.GetOffsiteBytes()
	var carry uint64
	sum.EarlyLo, carry = bits.Add64(sum.EarlyLo, c.GetEarlyLo(), 0)
	sum.EarlyHi, _ = bits.Add64(sum.EarlyHi, c.GetEarlyHi(), carry)
	sum.RestoredBytes += c.GetRestoredBytes()
}
