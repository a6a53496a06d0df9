package objects

import (
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/rules/limit"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// markerQuotaWait limits how long a delete waits for the usage, which may depend on a range that is unavailable.
const markerQuotaWait = 3 * time.Second

// commitDeletes proposes deletes, and reports the result or rejection of each entry with its index.
//
// Delete markers count as objects. Beyond the overdraft, only those that would hide no object are rejected. So a client
// can always delete what it has, which adds at most one marker for each object.
func (s *Store) commitDeletes(ctx context.Context, acct *Account, b *Bucket, op *metapb.DeleteObjectsOp,
	report func(entry int, r *metapb.RangeResult, rejection error)) error {
	by := s.requester(*acct)
	w, limited := s.markerWrite(ctx, acct, b, op)
	if !limited {
		results, err := s.cfg.Meta.Delete(ctx, by, op)
		for n := 0; n < len(results) && err == nil; n++ {
			report(n, results[n], nil)
		}
		return err
	}
	wait, cancel := context.WithTimeout(ctx, markerQuotaWait)
	defer cancel()
	var results []*metapb.RangeResult
	propose := func() (err error) {
		results, err = s.cfg.Meta.Delete(context.WithoutCancel(ctx), by, op) // see commit
		return err
	}
	admitted, rejections := false, make([]error, len(op.Entries))
	err := s.cfg.Quotas.Admit(wait, w, func() error {
		admitted = true
		return propose()
	})
	if !admitted {
		if rejections, err = s.rejectNeedlessMarkers(ctx, op, err); err == nil && len(op.Entries) > 0 {
			err = propose()
		}
	}
	if err != nil {
		return err
	}
	for n, rejection := range rejections {
		var r *metapb.RangeResult
		if rejection == nil {
			r, results = results[0], results[1:]
		}
		report(n, r, rejection)
	}
	return nil
}

// markerWrite reports whether a quota applies to the markers that deletes would add.
func (s *Store) markerWrite(ctx context.Context, acct *Account, b *Bucket, op *metapb.DeleteObjectsOp) (w QuotaWrite, limited bool) {
	var markers int64
	for _, e := range op.Entries {
		if !e.HasVersion {
			markers++
		}
	}
	if markers == 0 {
		return w, false
	}
	w, limited = s.quotaWrite(ctx, acct, b, "", growth{adds: limit.Quota{Objects: markers}, beside: true})
	w.Overdraft = true
	return w, limited && s.current(ctx, *b).Versioning != metapb.Versioning_VERSIONING_NEVER
}

// rejectNeedlessMarkers removes the entries whose markers would hide no object. It returns why at their former indexes.
func (s *Store) rejectNeedlessMarkers(ctx context.Context, op *metapb.DeleteObjectsOp, why error) (rejections []error, err error) {
	rejections = make([]error, len(op.Entries))
	var kept []*metapb.DeleteEntry
	seen := map[storage.Key]bool{}
	for n, e := range op.Entries {
		key, needed := storage.Key(e.Key), e.HasVersion
		if !needed && !seen[key] {
			seen[key] = true
			if needed, err = s.objectExists(ctx, storage.BucketID(op.Bucket), key); err != nil {
				return nil, err
			}
		}
		if needed {
			kept = append(kept, e)
		} else {
			rejections[n] = why
		}
	}
	op.Entries = kept
	return rejections, nil
}

// objectExists reports whether a key has a current version that is no delete marker.
func (s *Store) objectExists(ctx context.Context, id storage.BucketID, key storage.Key) (bool, error) {
	err := s.cfg.Meta.Read(ctx, id, key, func(r rangestate.Reader) error {
		_, err := r.Object(id, key, nil)
		return err
	})
	if errs.Is(err, errs.NoSuchKey) || errs.Is(err, errs.IsDeleteMarker) {
		return false, nil
	}
	return err == nil, err
}
