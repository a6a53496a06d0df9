package rangestate

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// bucketCommand runs a command on a bucket's row in this range. The command takes effect only once, because its outcome
// is stored under the key of the row. Late commands of other gateways have other IDs; they are recognized by the
// generation of the row.
//
// from is the key at which the proposer, which visits all ranges of the bucket, continues. The result contains the
// bounds of this range at the time of the command. A later split copies the row.
func (m *Machine) bucketCommand(cmd *metapb.RangeCommand, bucket, generation uint64, from []byte, run func(start []byte) (*metapb.RangeResult, error)) ([]byte, error) {
	if bucket == 0 || generation == 0 {
		return m.encode(refuse(errs.InvalidArgument, "no bucket, or no generation of it"))
	}
	start, ok := m.bounds.bucketStart(bucket)
	if !ok || len(from) > 0 && !contains(&m.bounds, bucket, from) {
		return m.wrongRange(bucket, from)
	}
	if out, err := m.enter(cmd, bucket, start); out != nil || err != nil {
		return out, err
	}
	res, err := run(start)
	if err != nil {
		return nil, err
	}
	res.Ranges = []*metapb.SysGroup{rangeOf(m.desc)}
	return m.leave(cmd, bucket, start, res)
}

func (m *Machine) storeBucket(start []byte, row *metapb.BucketRow) error {
	m.buckets[row.Id] = &keptBucket{row: row}
	m.configChanged()
	m.key = appendRaw(m.key[:0], kindBucket, row.Id, start)
	return m.put(m.key, row)
}

// configChanged must be called for every change of the descriptor or of a bucket row, because readers cache them by
// this count (see Views).
func (m *Machine) configChanged() {
	m.clock.Config++
	m.clockDirty = true
}

// putBucket stores a bucket's configuration. A live row of the same or a newer generation is kept. Only a higher
// generation removes a fence, and a dropped bucket remains dropped: the command may be late and come from a gateway
// that does not know of later decisions. Versioning never returns to "never enabled", because versions may exist.
func (m *Machine) putBucket(cmd *metapb.RangeCommand, op *metapb.PutBucketOp) ([]byte, error) {
	row := op.GetRow()
	return m.bucketCommand(cmd, row.GetId(), row.GetGeneration(), op.GetFrom(), func(start []byte) (*metapb.RangeResult, error) {
		old, err := m.bucketRow(row.Id)
		if err != nil {
			return nil, err
		}
		kept := cmd.Version >= uint32(topology.Format3) && keepForgotten(old, row)
		switch v := row.Versioning; {
		case old.GetDropped():
			return refuse(errs.NoSuchBucket, "the bucket has been deleted"), nil
		case old.GetFenced() && old.Generation >= row.Generation:
			return refuse(errs.BucketBusy, "the bucket is being deleted"), nil
		case old.GetGeneration() >= row.Generation:
			return &metapb.RangeResult{Ok: true}, nil
		case v < metapb.Versioning_VERSIONING_NEVER || v > metapb.Versioning_VERSIONING_SUSPENDED:
			return refuse(errs.InvalidArgument, "unknown versioning state"), nil
		case v == metapb.Versioning_VERSIONING_NEVER && old.GetVersioning() != metapb.Versioning_VERSIONING_NEVER:
			return refuse(errs.InvalidRequest, "versioning can be suspended, not undone"), nil
		case row.ObjectLock && v != metapb.Versioning_VERSIONING_ENABLED:
			return refuse(errs.InvalidRequest, "object lock needs versioning enabled"), nil
		case row.Fenced || row.Dropped:
			return refuse(errs.InvalidArgument, "a bucket's row is put live"), nil
		}
		row.Format = 1
		if err := m.waitFor(row, old); err != nil {
			return nil, err
		}
		if err := m.configureQueues(old, row); err != nil {
			return nil, err
		}
		if old.GetImport() != nil && row.Import == nil {
			if err := m.dropRows(row.Id, kindImport); err != nil {
				return nil, err
			}
		}
		res := &metapb.RangeResult{Ok: true}
		if kept {
			res.Kept = old
		}
		return res, m.storeBucket(start, row)
	})
}

// keepForgotten keeps the settings that protect versions, versioning, object lock and history, if they were decided
// before the system group was recovered from a copy that lacks them. The system group learns them from the result.
// Other decisions that are missing in the copy are lost.
func keepForgotten(old, row *metapb.BucketRow) (kept bool) {
	if old.GetDropped() || topology.EraOf(row.Generation) <= topology.EraOf(old.GetGeneration()) {
		return false
	}
	if row.Versioning == metapb.Versioning_VERSIONING_NEVER && old.GetVersioning() != metapb.Versioning_VERSIONING_NEVER {
		row.Versioning, kept = old.Versioning, true
	}
	if !row.ObjectLock && old.GetObjectLock() {
		row.Versioning, row.ObjectLock, kept = old.Versioning, true, true
		row.DefaultLockMode, row.DefaultLockDays, row.DefaultLockYears = old.DefaultLockMode, old.DefaultLockDays, old.DefaultLockYears
	}
	if old.GetHistory().GetDays() > row.GetHistory().GetDays() {
		row.History, kept = old.History, true
	}
	return kept
}

// fenceBucket fences the bucket if this range contains neither versions nor uploads of it. Uploads are allowed if they
// are to be aborted after the fence. Rows that only wait for background work do not count. A range without a row of the
// bucket is fenced too, so that a late command cannot create the row. Hidden versions prevent the fence, and
// nothing can be hidden after it.
func (m *Machine) fenceBucket(cmd *metapb.RangeCommand, op *metapb.FenceBucketOp) ([]byte, error) {
	return m.bucketCommand(cmd, op.GetBucket(), op.GetGeneration(), op.GetFrom(), func(start []byte) (*metapb.RangeResult, error) {
		row, err := m.bucketRow(op.Bucket)
		switch {
		case err != nil:
			return nil, err
		case row.GetDropped():
			return refuse(errs.NoSuchBucket, ""), nil
		case row.GetFenced() && row.Generation == op.Generation:
			return &metapb.RangeResult{Ok: true, Empty: true}, nil
		case row.GetGeneration() >= op.Generation:
			return refuse(errs.Conflict, "the bucket's row is newer than this deletion"), nil
		}
		empty, err := m.empty(op.Bucket, !op.Uploads)
		empty = empty && row.GetImport() == nil // the old store may have more
		if err == nil && empty {                // otherwise, the last deletes would never reach the other site
			if empty, err = m.drained(row); err == nil && !empty {
				return &metapb.RangeResult{Ok: true, Unsent: m.format >= topology.Format4}, nil
			}
		}
		if err != nil || !empty {
			return &metapb.RangeResult{Ok: true}, err
		}
		one := m.bounds.within(op.Bucket)
		span := one.span(kindHidden)
		if hidden, err := m.exists(span.Start, span.End); hidden || err != nil {
			return &metapb.RangeResult{Ok: true, Hidden: 1}, err
		}
		fenced := &metapb.BucketRow{Format: 1, Id: op.Bucket}
		if row != nil {
			fenced = proto.CloneOf(row)
		}
		fenced.Fenced, fenced.Generation = true, op.Generation
		return &metapb.RangeResult{Ok: true, Empty: true}, m.storeBucket(start, fenced)
	})
}

// empty reports whether the range has no version of the bucket and, if uploads is true, no upload either.
func (m *Machine) empty(bucket uint64, uploads bool) (bool, error) {
	one, kinds := m.bounds.within(bucket), []byte{kindCurrent, kindVersion}
	if uploads {
		kinds = append(kinds, kindUpload)
	}
	for _, kind := range kinds {
		span := one.span(kind)
		if found, err := m.exists(span.Start, span.End); err != nil || found {
			return false, err
		}
	}
	return true, nil
}

// dropBucket drops a fenced bucket. It leaves a small row that records this permanently: bucket IDs are never reused,
// and there is no time limit after which a gateway can no longer send an earlier decision.
func (m *Machine) dropBucket(cmd *metapb.RangeCommand, op *metapb.DropBucketOp) ([]byte, error) {
	return m.bucketCommand(cmd, op.GetBucket(), op.GetGeneration(), op.GetFrom(), func(start []byte) (*metapb.RangeResult, error) {
		row, err := m.bucketRow(op.Bucket)
		if err != nil {
			return nil, err
		}
		res := &metapb.RangeResult{Ok: true}
		if cmd.Version >= uint32(topology.Format3) {
			if res.Waits, err = m.undelivered(); err != nil {
				return nil, err
			}
		}
		switch {
		case row.GetDropped():
			return res, nil
		case row != nil && !row.Fenced:
			return refuse(errs.Conflict, "the bucket is not fenced"), nil
		case row.GetGeneration() > op.Generation:
			return refuse(errs.Conflict, "the bucket was fenced by a later deletion"), nil
		}
		if cmd.Version >= uint32(topology.Format3) {
			if empty, err := m.empty(op.Bucket, true); err != nil {
				return nil, err
			} else if !empty { // uploads that were to be aborted after the fence
				return refuse(errs.Conflict, "the bucket still has uploads in progress"), nil
			}
		}
		if err := m.keepDeleted(op.Bucket); err != nil {
			return nil, err
		}
		if err := m.keepTold(op.Bucket); err != nil {
			return nil, err
		}
		if err := errors.Join(m.configureQueues(row, nil), m.dropRows(op.Bucket, kindRemoved, kindAlias, kindImport)); err != nil {
			return nil, err
		}
		return res, m.storeBucket(start, &metapb.BucketRow{Format: 1, Id: op.Bucket, Generation: op.Generation, Dropped: true})
	})
}
