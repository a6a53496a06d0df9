package reports

import (
	"cmp"
	"context"
	"math"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
)

// usagePage is how many buckets' counters are added up in one step.
const usagePage = 500

// Usage calls fn with the usage of each bucket, in the order of their creation, and then with the usage of all deleted
// buckets, if any. With a name, it calls fn with that bucket only. It returns the totals of all calls. An error from fn
// ends it. Errors: NoSuchBucket; Unavailable if a range cannot be read.
func (rep *Reporter) Usage(ctx context.Context, name string, fn func(*status.BucketUsage) error) (total status.UsageTotal, err error) {
	if total, err = rep.sumUsage(ctx, name, fn); err == nil && name == "" {
		total.Drives = rep.driveUse(ctx)
		total.Repositories, err = rep.repositoryUsage(ctx)
	}
	return total, err
}

// EachBucket is Usage for all buckets, without the totals.
func (rep *Reporter) EachBucket(ctx context.Context, fn func(*status.BucketUsage) error) error {
	_, err := rep.sumUsage(ctx, "", fn)
	return err
}

// sumUsage is Usage without the numbers of the drives.
func (rep *Reporter) sumUsage(ctx context.Context, name string, fn func(*status.BucketUsage) error) (total status.UsageTotal, err error) {
	u := usageScan{rep: rep, drives: rep.onDrives(), total: map[storage.StorageClass]*status.ClassUsage{}, fn: fn}
	if name != "" {
		row, err := rep.Meta.BucketNamed(ctx, name)
		if err != nil {
			return total, err
		}
		if err := u.emitWindow(ctx, storage.BucketID(row.Id), storage.BucketID(row.Id), []*metapb.SysBucket{row}); err != nil {
			return total, err
		}
	} else if err := u.emitAll(ctx); err != nil {
		return total, err
	}
	return status.UsageTotal{Buckets: u.buckets, Day: rep.Day.String(), Classes: sortedUsage(u.total)}, nil
}

// usageScan is one calculation of the usage. Its memory does not grow with the number of buckets.
type usageScan struct {
	rep     *Reporter
	drives  func(storage.StorageClass, uint64) int64
	fn      func(*status.BucketUsage) error
	buckets int64
	total   map[storage.StorageClass]*status.ClassUsage
	deleted map[storage.StorageClass]*metapb.CounterRow
}

func (u *usageScan) emitAll(ctx context.Context) error {
	for first := storage.BucketID(0); ; {
		var page []*metapb.SysBucket
		err := u.rep.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
			page, err = r.AllBuckets(max(first, 1)-1, usagePage)
			return err
		})
		if err != nil {
			return err
		}
		last := storage.BucketID(math.MaxUint64)
		if len(page) == usagePage {
			last = storage.BucketID(page[len(page)-1].Id)
		}
		if err := u.emitWindow(ctx, first, last, page); err != nil {
			return err
		}
		if last == math.MaxUint64 {
			break
		}
		first = last + 1
	}
	if len(u.deleted) == 0 {
		return nil
	}
	return u.emit(&status.BucketUsage{Deleted: true}, u.deleted)
}

// emitWindow adds up the counters of the buckets with IDs from first to last. Buckets that are not listed were deleted.
func (u *usageScan) emitWindow(ctx context.Context, first, last storage.BucketID, listed []*metapb.SysBucket) error {
	sums := map[storage.BucketID]map[storage.StorageClass]*metapb.CounterRow{}
	err := u.rep.Meta.Pass(ctx, func() error {
		clear(sums)
		return u.sum(ctx, first, last, sums)
	})
	if err != nil {
		return err
	}
	for id, classes := range sums {
		if _, ok := slices.BinarySearchFunc(listed, id, func(b *metapb.SysBucket, id storage.BucketID) int { return cmp.Compare(b.Id, uint64(id)) }); ok {
			continue
		}
		for class, row := range classes {
			u.addDeleted(class, row)
		}
	}
	for _, b := range listed {
		if b.State == metapb.BucketState_BUCKET_CREATING {
			continue
		}
		u.buckets++
		if err := u.emit(&status.BucketUsage{Bucket: b.Name, Owner: b.Owner}, sums[storage.BucketID(b.Id)]); err != nil {
			return err
		}
	}
	return nil
}

// sum adds the counters of all ranges for the buckets with IDs from first to last to sums.
func (u *usageScan) sum(ctx context.Context, first, last storage.BucketID, sums map[storage.BucketID]map[storage.StorageClass]*metapb.CounterRow) error {
	for _, g := range u.rep.Meta.AllRanges() {
		var counters []rangestate.Counter
		err := u.rep.Meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
			counters, err = v.CountersOf(first, last)
			return err
		})
		if err != nil {
			return err
		}
		for _, k := range counters {
			if sums[k.Bucket] == nil {
				sums[k.Bucket] = map[storage.StorageClass]*metapb.CounterRow{}
			}
			addCounters(sums[k.Bucket], k.Class, k.Row)
		}
	}
	return nil
}

// addDeleted adds up the counters of buckets that are not listed. If such a bucket contains anything, it was not
// deleted, but is newer than the list. After a split, both sides may have counters of a deleted bucket. These cancel
// each other out when all ranges have been added.
func (u *usageScan) addDeleted(class storage.StorageClass, row *metapb.CounterRow) {
	if row.Objects != 0 || row.Versions != 0 || row.Markers != 0 || row.Uploads != 0 || row.Hidden != 0 || row.SizeVT() == 0 {
		return
	}
	if u.deleted == nil {
		u.deleted = map[storage.StorageClass]*metapb.CounterRow{}
	}
	addCounters(u.deleted, class, row)
}

func addCounters[K comparable](sums map[K]*metapb.CounterRow, key K, row *metapb.CounterRow) {
	if sums[key] == nil {
		sums[key] = &metapb.CounterRow{}
	}
	rangestate.AddCounters(sums[key], row)
}

// emit calls fn and adds the usage to the total.
func (u *usageScan) emit(b *status.BucketUsage, sums map[storage.StorageClass]*metapb.CounterRow) error {
	b.Classes = []status.ClassUsage{}
	for class, row := range sums {
		if row.SizeVT() == 0 {
			continue
		}
		k := u.rep.classUsage(class, row, u.drives)
		if u.total[class] == nil {
			u.total[class] = &status.ClassUsage{Class: string(class)}
		}
		u.total[class].Add(&k)
		b.Classes = append(b.Classes, k)
	}
	slices.SortFunc(b.Classes, byClass)
	return u.fn(b)
}

// classUsage converts counters to the usage of a class. It treats data without a counted footprint as large and
// uncompressed.
func (rep *Reporter) classUsage(class storage.StorageClass, row *metapb.CounterRow, drives func(storage.StorageClass, uint64) int64) status.ClassUsage {
	const small, large = 1 << 10, 1 << 30 // sizes of objects that are copied and coded
	planned := func(class storage.StorageClass, size uint64, bytes int64) int64 {
		return int64(float64(drives(class, size)) / float64(size) * float64(bytes))
	}
	estimated := max(0, row.Bytes+row.UploadBytes+row.HiddenBytes-row.RemoteBytes-row.MeasuredBytes)
	u := status.ClassUsage{
		Class: string(class), Objects: row.Objects, Versions: row.Versions, Markers: row.Markers, Bytes: row.Bytes, Uploads: row.Uploads,
		UploadBytes: row.UploadBytes, DriveBytes: row.ShardBytes + planned(class, large, estimated), EstimatedBytes: estimated,
		HistoryVersions: row.Hidden, HistoryBytes: row.HiddenBytes, OffsiteBytes: row.OffsiteBytes,
		EarlyByteDays: rep.byteDays(row), RestoredBytes: row.RestoredBytes,
	}
	if class != storage.Standard {
		standard := planned(storage.Standard, small, row.SmallBytes) + planned(storage.Standard, large, row.LargeBytes+estimated)
		u.SavedBytes = standard - u.DriveBytes
	}
	return u
}

func byClass(a, b status.ClassUsage) int {
	rank := func(c string) int {
		if i := slices.Index(overview.Classes(), storage.StorageClass(c)); i >= 0 {
			return i
		}
		return len(overview.Classes())
	}
	return cmp.Or(cmp.Compare(rank(a.Class), rank(b.Class)), cmp.Compare(a.Class, b.Class))
}

func sortedUsage(sums map[storage.StorageClass]*status.ClassUsage) []status.ClassUsage {
	out := make([]status.ClassUsage, 0, len(sums))
	for _, k := range sums {
		out = append(out, *k)
	}
	slices.SortFunc(out, byClass)
	return out
}

// driveUse returns the space that is used on the drives, as reported by all nodes.
func (rep *Reporter) driveUse(ctx context.Context) *status.DriveUse {
	out := &status.DriveUse{}
	for _, d := range rep.Nodes.AllDrives(ctx) {
		if d.BytesTotal == 0 {
			out.Silent++
		}
		out.Live += d.BytesLive
		out.Dead += d.BytesDead
	}
	return out
}

// BucketUsage returns the usage of every bucket if there are at most max. If there are more, ok is false.
func (rep *Reporter) BucketUsage(ctx context.Context, max int) (out []status.BucketUsage, ok bool, err error) {
	var n int64
	err = rep.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		n, err = r.CountBuckets()
		return err
	})
	if err != nil || n > int64(max) {
		return nil, false, err
	}
	seen := map[string]bool{} // a bucket that was deleted and recreated in the meantime may appear twice
	_, err = rep.sumUsage(ctx, "", func(b *status.BucketUsage) error {
		if !b.Deleted && !seen[b.Bucket] {
			seen[b.Bucket] = true
			out = append(out, *b)
		}
		return nil
	})
	return out, err == nil, err
}

// Totals sums the counters of all ranges.
func (rep *Reporter) Totals(ctx context.Context) (u status.Usage) {
	sums, read := map[storage.StorageClass]*metapb.CounterRow{}, 0
	buckets := map[storage.BucketID]*metapb.CounterRow{}
	for _, g := range rep.Meta.AllRanges() {
		var counters []rangestate.Counter
		err := rep.Meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
			counters, err = v.Counters()
			return err
		})
		if err != nil {
			u.Partial = true
			continue
		}
		read++
		for _, k := range counters {
			u.Objects += k.Row.Objects
			u.Bytes += k.Row.Bytes
			u.HistoryBytes += k.Row.HiddenBytes
			addCounters(buckets, k.Bucket, k.Row)
			addCounters(sums, k.Class, k.Row)
		}
	}
	drives := rep.onDrives()
	for class, row := range sums {
		u.Classes = append(u.Classes, rep.classUsage(class, row, drives))
	}
	slices.SortFunc(u.Classes, byClass)
	if err := rep.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		if holder, id := largestHolder(buckets); holder != nil {
			if b, err := r.BucketByID(id); err == nil { // otherwise, it was deleted meanwhile
				holder.Bucket, u.Holder = b.Name, holder
			}
		}
		u.Buckets, err = r.CountBuckets()
		return err
	}); err != nil {
		u.Unknown = append(u.Unknown, "buckets")
	}
	if read == 0 {
		u.Unknown = append(u.Unknown, "objects")
	}
	return u
}
