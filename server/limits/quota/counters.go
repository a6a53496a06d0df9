package quota

import (
	"context"
	"slices"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Counters is the Source that reads the metadata.
type Counters struct{ *metaclient.Client }

// Buckets implements Source.
func (c Counters) Buckets(ctx context.Context, account string) (ids []storage.BucketID, err error) {
	err = c.Configuration(ctx, func(r sysstate.Reader) (err error) {
		ids, err = objects.OwnedBuckets(r, account)
		return err
	})
	return ids, err
}

// Usage implements Source.
func (c Counters) Usage(ctx context.Context, first, last storage.BucketID) (map[storage.BucketID]limit.Quota, error) {
	sums, err := c.Sums(ctx, first, last)
	usage := make(map[storage.BucketID]limit.Quota, len(sums))
	for id, row := range sums {
		usage[id] = Used(row)
	}
	return usage, err
}

// Used returns the part of some counters that counts toward quotas.
func Used(row *metapb.CounterRow) limit.Quota {
	return limit.Quota{
		Bytes:   row.GetBytes() + row.GetUploadBytes() + row.GetHiddenBytes(),
		Objects: row.GetObjects() + row.GetVersions() + row.GetHidden() + row.GetMarkers() + row.GetUploads(),
		Parts:   row.GetUploadParts(),
	}
}

// Sums returns the counters of the buckets with IDs from first to last, for all ranges and classes together.
//
// Counters stay behind in a split and move to the range before in a merge, so only their sum means something. The list
// of ranges in the topology may be outdated. Sums therefore follows the bounds that the ranges report, and starts
// over if a second walk finds that any of them has changed.
func (c Counters) Sums(ctx context.Context, first, last storage.BucketID) (sums map[storage.BucketID]*metapb.CounterRow, err error) {
	err = c.Pass(ctx, func() error {
		sums = map[storage.BucketID]*metapb.CounterRow{}
		before, err := c.walk(ctx, first, last, sums)
		if err != nil {
			return err
		}
		after, err := c.walk(ctx, first, last, nil)
		if err == nil && !slices.Equal(before, after) {
			return errs.New(errs.Gone, "quota", "", "ranges were split or merged while they were read")
		}
		return err
	})
	return sums, err
}

type rangeVersion struct {
	bounds     topology.Bounds
	generation uint64
}

// walk returns the ranges that can have counters of these buckets, and adds the counters to sums unless that is nil.
func (c Counters) walk(ctx context.Context, first, last storage.BucketID, sums map[storage.BucketID]*metapb.CounterRow) ([]rangeVersion, error) {
	var ranges []rangeVersion
	for at := (topology.Pos{}); ; {
		var info rangestate.Info
		var counters []rangestate.Counter
		_, err := c.ReadFrom(ctx, at, func(r rangestate.Reader) (_ topology.Bounds, err error) {
			if info, err = r.Info(); err == nil && sums != nil {
				counters, err = r.CountersOf(first, last)
			}
			return info.Bounds, err
		})
		if err != nil {
			return nil, err
		}
		for _, k := range counters {
			if sums[k.Bucket] == nil {
				sums[k.Bucket] = &metapb.CounterRow{}
			}
			rangestate.AddCounters(sums[k.Bucket], k.Row)
		}
		ranges = append(ranges, rangeVersion{info.Bounds, info.Descriptor.GetGeneration()})
		if at = info.Bounds.End; at == (topology.Pos{}) || at.Bucket > last {
			return ranges, nil
		}
	}
}
