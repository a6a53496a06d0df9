package checker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// bucketRows are the rows that ranges have about buckets. Without the row of a bucket, a range rejects all requests of
// clients for that bucket.
type bucketRows struct {
	rows   map[storage.BucketID]bucketRules // of the range that is being read
	ranges []bucketRange
}

type bucketRange struct {
	bounds topology.Bounds
	rows   map[storage.BucketID]bucketRules
}

// bucketRules are the settings that a range uses for its decisions.
type bucketRules struct {
	versioning  metapb.Versioning
	lock        bool
	mode        string
	days, years uint32
	historyDays uint32
}

func rulesOf(row *metapb.BucketRow) bucketRules {
	return bucketRules{row.Versioning, row.ObjectLock, row.DefaultLockMode, row.DefaultLockDays, row.DefaultLockYears, row.History.GetDays()}
}

func rulesIn(row *metapb.SysBucket) bucketRules {
	l := row.GetDefaultLock()
	return bucketRules{row.Versioning, row.ObjectLock, l.GetMode(), l.GetDays(), l.GetYears(), row.History.GetDays()}
}

func (b *bucketRows) add(it *rangestate.Item) {
	if row := it.InBucket; row != nil && !row.Dropped {
		if b.rows == nil {
			b.rows = map[storage.BucketID]bucketRules{}
		}
		b.rows[it.Bucket] = rulesOf(row)
	}
}

func (b *bucketRows) addRange(bounds topology.Bounds, of bucketRows) {
	b.ranges = append(b.ranges, bucketRange{bounds, of.rows})
}

// bucketMismatch is a bucket whose row in a range differs from the system group.
type bucketMismatch struct {
	bucket storage.BucketID
	from   storage.Key // where the range begins inside the bucket
}

// bucketPage is the number of buckets that are read at a time: their rules may be long.
const bucketPage = 64

// mismatches compares the ranges' rows with the buckets of the system group, in r. A difference may be a recent change.
func (b *bucketRows) mismatches(r pebble.Reader) (out []bucketMismatch, err error) {
	known := map[storage.BucketID]bool{}
	for after := storage.BucketID(0); ; {
		page, err := sysstate.AllBuckets(r, after, bucketPage)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			break
		}
		for _, row := range page {
			after = storage.BucketID(row.Id)
			known[after] = true
			if row.State == metapb.BucketState_BUCKET_CREATING {
				continue
			}
			for _, rg := range b.ranges {
				if from, ok := firstKeyIn(rg.bounds, after); ok {
					if rules, there := rg.rows[after]; !there || rules != rulesIn(row) {
						out = append(out, bucketMismatch{after, from})
					}
				}
			}
		}
	}
	for _, rg := range b.ranges {
		for id := range rg.rows {
			if from, _ := firstKeyIn(rg.bounds, id); !known[id] {
				out = append(out, bucketMismatch{id, from})
			}
		}
	}
	slices.SortFunc(out, func(a, b bucketMismatch) int {
		return cmp.Or(cmp.Compare(a.bucket, b.bucket), cmp.Compare(a.from, b.from))
	})
	return out, nil
}

// firstKeyIn returns the first key of a bucket that a range can contain; ok is false if it can contain none.
func firstKeyIn(b topology.Bounds, id storage.BucketID) (from storage.Key, ok bool) {
	if b.Start.Bucket == id {
		from = b.Start.Key
	}
	return from, b.Contains(topology.Pos{Bucket: id, Key: from})
}

// A bucket that is created, deleted or changed during the check differs for a moment.
const (
	mismatchTries = 3
	mismatchDelay = 2 * time.Second
)

// checkBuckets reports the buckets whose rows in ranges are missing or wrong. With repairs, it writes these rows again.
func (v *verifier) checkBuckets(ctx context.Context, mismatches []bucketMismatch, found func(status.Problem)) error {
	for try := range mismatchTries {
		if len(mismatches) == 0 {
			return nil
		}
		if try > 0 && !retry.Sleep(ctx, mismatchDelay) {
			return context.Cause(ctx)
		}
		var still []bucketMismatch
		for _, s := range mismatches {
			p, err := v.checkBucket(ctx, s)
			if err != nil {
				return err
			}
			if p == nil {
				continue
			}
			if still = append(still, s); try == mismatchTries-1 {
				v.repairBucket(ctx, s, p)
				found(*p)
			}
		}
		mismatches = still
	}
	return nil
}

// checkBucket reads both sides again. It returns nil if they agree, or if the bucket is being changed.
func (v *verifier) checkBucket(ctx context.Context, s bucketMismatch) (*status.Problem, error) {
	var want *metapb.SysBucket
	pending := false
	err := v.c.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		if want, err = r.BucketByID(s.bucket); err != nil {
			return err
		}
		page, err := r.PendingBuckets(s.bucket-1, 1)
		pending = len(page) > 0 && page[0].Id == uint64(s.bucket)
		return err
	})
	if err != nil && !errs.Is(err, errs.NoSuchBucket) {
		return nil, err
	}
	var have *metapb.BucketRow
	rerr := v.c.Meta.Read(ctx, s.bucket, s.from, func(r rangestate.Reader) (err error) {
		have, err = r.Bucket(s.bucket)
		return err
	})
	if errs.Is(rerr, errs.Corrupt) {
		return nil, nil // reported with the row. A command on it would stop the replicas
	}
	if rerr != nil && !errs.Is(rerr, errs.NoSuchBucket) {
		return nil, rerr
	}
	name := fmt.Sprint(uint64(s.bucket))
	if want != nil {
		name = want.Name
	}
	p := &status.Problem{Kind: verify.KindRowLost, Bucket: name}
	switch {
	case pending, want == nil && have == nil:
		return nil, nil
	case want == nil:
		p.Detail = "the system group has lost the bucket's row, so that no client finds the bucket; its objects are still there. " +
			"Restore the metadata from a backup (docs/failures/recovery.md)"
	case have == nil:
		p.Detail = fmt.Sprintf("the range of its keys from %q on has lost the bucket's row: clients get NoSuchBucket", string(s.from))
	case rulesOf(have) != rulesIn(want):
		p.Kind, p.Detail = verify.KindRow, fmt.Sprintf("the range of its keys from %q on has other settings of versioning, object lock or history than the bucket", string(s.from))
	default:
		return nil, nil
	}
	return p, nil
}

// repairBucket writes the rows of a bucket again, by a change of its configuration that changes nothing.
func (v *verifier) repairBucket(ctx context.Context, s bucketMismatch, p *status.Problem) {
	const how = "; 'cairn verify --repair' writes it again"
	row, err := (*metapb.SysBucket)(nil), error(nil)
	err = v.c.Meta.System(ctx, func(r sysstate.Reader) (err error) { row, err = r.BucketByID(s.bucket); return err })
	switch {
	case err != nil:
		return // there is nothing to write it from
	case !v.repairs:
		p.Detail += how
		return
	}
	_, err = v.c.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketConfig{SetBucketConfig: &metapb.SetBucketConfigOp{Bucket: row.Id, Lifecycle: &metapb.SetLifecycle{Config: row.Lifecycle}}}})
	if err == nil {
		_, err = v.c.Objects.FinishBuckets(ctx, 0)
	}
	var again *status.Problem
	if err == nil {
		again, err = v.checkBucket(ctx, s)
	}
	switch {
	case err != nil:
		p.Detail += "; it could not be written again: " + err.Error()
	case again != nil:
		p.Detail += "; it was written again, and still differs"
	default:
		p.Detail, p.Repaired = p.Detail+"; it was written again", true
	}
}
