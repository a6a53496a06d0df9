package lifecycle

import (
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/monitoring/audit"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// StoreMeta implements Meta with the metadata of a store.
type StoreMeta struct {
	RangeRows
	Audit *audit.Audit // gets the expirations for access logs
}

// bucketsPage is the number of buckets that are read at a time: their rules may be long.
const bucketsPage = 64

// Buckets implements Meta.
func (m StoreMeta) Buckets(ctx context.Context, tiered []storage.BucketID) ([]Bucket, error) {
	out, err := m.withRules(ctx)
	if err != nil {
		return nil, err
	}
	ruled := make(map[storage.BucketID]bool, len(out))
	for _, b := range out {
		ruled[b.ID] = true
	}
	for ids := range slices.Chunk(tiered, bucketsPage) {
		var rows []*metapb.SysBucket
		err := m.Client.Configuration(ctx, func(r sysstate.Reader) error {
			rows = rows[:0]
			for _, id := range ids {
				if ruled[id] {
					continue
				}
				row, err := r.BucketByID(id)
				if err == nil {
					rows = append(rows, row)
				} else if !errs.Is(err, errs.NoSuchBucket) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if row.State == metapb.BucketState_BUCKET_ACTIVE {
				out = append(out, bucketOf(row))
			}
		}
	}
	return out, nil
}

// withRules returns the buckets that have rules.
func (m StoreMeta) withRules(ctx context.Context) (out []Bucket, err error) {
	for after := storage.BucketID(0); ; {
		var rows []*metapb.SysBucket
		err := m.Client.Configuration(ctx, func(r sysstate.Reader) (err error) {
			rows, err = r.LifecycleBuckets(after, bucketsPage)
			return err
		})
		if err != nil || len(rows) == 0 {
			return out, err
		}
		for _, b := range rows {
			out = append(out, bucketOf(b))
		}
		after = storage.BucketID(rows[len(rows)-1].Id)
	}
}

func bucketOf(b *metapb.SysBucket) Bucket {
	return Bucket{
		ID: storage.BucketID(b.Id), Name: b.Name, Owner: b.Owner, Versioning: b.Versioning, Generation: b.Generation,
		Rules: b.Lifecycle, Tiering: b.Tiering,
	}
}

// tieredWait limits how long the counters of all ranges are read.
const tieredWait = 5 * time.Second

// Tiered implements Meta.
func (m StoreMeta) Tiered(ctx context.Context) (ids []storage.BucketID, err error) {
	ctx, cancel := context.WithTimeout(ctx, tieredWait)
	defer cancel()
	var silent error
	versions := map[storage.BucketID]int64{} // only the sum is correct: a range does not count the versions that it got from a split
	for _, g := range m.Client.AllRanges() {
		var here []rangestate.Counter
		err := m.Client.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
			here, err = v.Counters()
			return err
		})
		if err != nil {
			silent = err
			continue
		}
		for _, c := range here {
			if c.Class == storage.IntelligentTiering {
				versions[c.Bucket] += c.Row.Objects + c.Row.Versions
			}
		}
	}
	for id, n := range versions {
		if n != 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, silent
}

// Expire implements Meta.
func (m StoreMeta) Expire(ctx context.Context, g topology.GroupID, op *metapb.ExpireOp) ([]*metapb.RangeResult, error) {
	res, err := m.Client.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Expire{Expire: op}})
	if err == nil {
		m.logExpired(ctx, op, res.GetEntries())
	}
	return res.GetEntries(), err
}

// logExpired adds the objects that lifecycle rules have removed to the access log of their bucket, if it has one.
func (m StoreMeta) logExpired(ctx context.Context, op *metapb.ExpireOp, results []*metapb.RangeResult) {
	var row *metapb.SysBucket
	err := m.Client.Configuration(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByID(storage.BucketID(op.Bucket))
		return err
	})
	if err != nil || len(results) != len(op.Entries) {
		return
	}
	at := slices.IndexFunc(row.Settings, func(s *metapb.BucketSetting) bool { return s.Name == objects.LoggingSetting })
	if at < 0 {
		return
	}
	var all []audit.Expired
	for i, e := range op.Entries {
		if results[i].Ok && e.What != metapb.ExpireEntry_UPLOAD {
			all = append(all, audit.Expired{
				Owner: row.Owner, Bucket: row.Name, Logging: string(row.Settings[at].Value), Key: string(e.Key),
				Marker: e.What == metapb.ExpireEntry_CURRENT && row.Versioning != metapb.Versioning_VERSIONING_NEVER,
			})
		}
	}
	m.Audit.Expired(all)
}
