package objects

import (
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// RetrievalLead is how long before the end of a restore's tier its data may be read. Most restores thus end on time,
// and the drives are still awake for the client.
const RetrievalLead = time.Minute

// retrievalBytes is about the most that one call of Retrieve reads, so that a huge version does not delay the others.
const retrievalBytes = 256 << 20

// ReadPosition is how far the stored data of a version has been read. The zero value is its start.
type ReadPosition struct {
	offset int64 // of the part in the version, in bytes
	chunks int   // of that part

	requested int64 // the providers have been asked for the off-site parts before this offset
}

// VerifyStored reads the version's data as it is stored, which needs no key, and verifies its checksums. It starts at
// pos, advances it, and stops after the chunk that reaches bytesMax. done reports that it has reached the end. Off-site data
// is not downloaded, but must be readable. Until it is, the error is ErrRetrieving.
func (o *Outgoing) VerifyStored(ctx context.Context, pos *ReadPosition, bytesMax int64) (done bool, err error) {
	for size := int64(o.Row.Size); pos.offset < size; {
		segs, err := o.segmentsFrom(ctx, pos.offset)
		if err != nil {
			return false, err
		}
		for _, seg := range segs {
			if isOffsite(seg.Chunks) {
				if bytesMax <= 0 {
					return false, nil
				}
				if ready, err := o.checkRetrieved(ctx, &seg, pos); !ready {
					return false, err
				}
				pos.chunks, bytesMax = len(seg.Chunks), bytesMax-seg.Length
			}
			for ; pos.chunks < len(seg.Chunks); pos.chunks++ {
				if bytesMax <= 0 {
					return false, nil
				}
				ref := seg.Chunks[pos.chunks]
				if err := o.s.cfg.Chunks.VerifyStored(ctx, storage.Owner{Bucket: o.bucket.ID, Key: o.Key, Write: seg.Write}, ref); err != nil {
					return false, err
				}
				bytesMax -= int64(ref.Length)
			}
			pos.offset, pos.chunks = pos.offset+seg.Length, 0
		}
	}
	return true, nil
}

// segmentsFrom returns some of the version's parts from an offset on, and at least one.
func (o *Outgoing) segmentsFrom(ctx context.Context, offset int64) ([]rangestate.Segment, error) {
	left := int64(o.Row.Size) - offset
	segs, inRow, err := rangestate.InRow(o.Row, offset, left)
	if err == nil && !inRow {
		err = o.s.viewOf(ctx, o.bucket, o.Key, func(v rangestate.Reader) (err error) {
			segs, err = v.Segments(o.bucket.ID, o.Key, o.Row, offset, left, segmentBytes)
			return err
		})
	}
	if err == nil && len(segs) == 0 {
		err = errs.Newf(errs.Corrupt, "restore", string(o.Key), "no part holds the bytes from %d on", offset)
	}
	return segs, err
}

// Retrieve reads more of a version that is being restored, and confirms the restore at the end of its data. done
// reports that nothing is left to do, also if the version or its restore no longer exists.
func (s *Store) Retrieve(ctx context.Context, id *metapb.EventTimerID, pos *ReadPosition) (done bool, err error) {
	bucket, key := storage.BucketID(id.Bucket), storage.Key(id.Key)
	o, err := s.openVersion(ctx, Bucket{ID: bucket}, key, func(v rangestate.Reader) (*metapb.ObjectRow, error) {
		return v.VersionBySeq(bucket, key, storage.Seq(id.VersionSeq))
	})
	op := &metapb.FireTimersOp{Ids: []*metapb.EventTimerID{id}}
	switch {
	case errs.Is(err, errs.NotFound), errs.Is(err, errs.NoSuchBucket): // the command removes the timer
	case err != nil:
		return false, err
	default:
		defer o.Close()
		// An import fetches a version on demand only after its restore, so that restore cannot wait for the data.
		if o.Row.Restore.GetUnconfirmed() && !rangestate.Remote(o.Row) {
			if done, err = o.VerifyStored(ctx, pos, retrievalBytes); !done {
				return false, err
			}
		}
		op.Found = &metapb.Restore{RequestedMs: o.Row.Restore.GetRequestedMs(), ExpiresMs: s.expiryAfterRetrieval(o.Row.Restore)}
	}
	_, err = s.cfg.Meta.Do(ctx, bucket, key, &metapb.RangeCommand{Op: &metapb.RangeCommand_FireTimers{FireTimers: op}})
	return err == nil, err
}

// expiryAfterRetrieval returns the expiry of a restore whose data was found now. A delay of over an hour does not count
// toward its days.
func (s *Store) expiryAfterRetrieval(r *metapb.Restore) int64 {
	now, expires := s.cfg.Meta.NowMS(), r.GetExpiresMs()
	if late := now - r.GetReadyMs(); expires != 0 && (late > s.cfg.Day.Milliseconds()/24 || expires <= now) {
		return s.dayAfter(expires + late)
	}
	return expires
}
