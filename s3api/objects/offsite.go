package objects

import (
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
)

// ErrRetrieving is the result of Retrieve while the provider of off-site data is still retrieving it from its own archive.
var ErrRetrieving = errors.New("the provider has not retrieved the data yet")

// OffsiteRetriever has a provider keep chunks of one repository readable for some days, and reports whether they are readable
// now. tier is that of RestoreObject.
type OffsiteRetriever func(ctx context.Context, refs []*metapb.ChunkRef, days int, tier string) (ready bool, err error)

const (
	// passOnTime is after how long the requests for the parts of a huge version are left to a later call of Retrieve.
	passOnTime  = 15 * time.Second
	passOnParts = 32 // at a time
)

// offsiteDays returns for how many days a provider must keep data readable, so that it outlasts a restore.
func (s *Store) offsiteDays(expiresMS int64) int {
	const untilHome, daysMax = 7, 30_000 // the most that S3 accepts
	if expiresMS == 0 {                  // INTELLIGENT_TIERING, whose data is on its way to the drives
		return untilHome
	}
	left := max(0, expiresMS-s.cfg.Meta.NowMS())
	return int(min(left/s.cfg.Day.Milliseconds()+2, daysMax))
}

// passOnRestore sends a restore to the provider of a version's data, if it has one. That comes before the restore is recorded,
// so that both waits overlap, and no extension is acknowledged that the provider lacks.
func (s *Store) passOnRestore(ctx context.Context, b Bucket, key storage.Key, row *metapb.ObjectRow, asked *metapb.Restore) error {
	data := row.GetData()
	inParts := data.GetUploadSeq() != 0 && (data.PartsFootprint == nil || data.PartsFootprint.OffsiteBytes > 0)
	if s.cfg.RetrieveOffsite == nil || (data.Repository() == 0 && !inParts) {
		return nil
	}
	o, extends := &Outgoing{s: s, bucket: b, Key: key, Row: row}, rangestate.Readable(row, s.cfg.Meta.NowMS())
	for offset := int64(0); ; {
		if done, err := o.requestOffsite(ctx, &offset, s.offsiteDays(asked.ExpiresMs), asked.Tier); done || err != nil || !extends {
			return err
		}
	}
}

// requestOffsite requests the retrieval of the off-site parts from offset on, for about passOnTime, and advances offset.
func (o *Outgoing) requestOffsite(ctx context.Context, offset *int64, days int, tier string) (done bool, err error) {
	for began := time.Now(); *offset < int64(o.Row.Size); {
		segs, err := o.segmentsFrom(ctx, *offset)
		if err != nil {
			return false, err
		}
		for some := range slices.Chunk(segs, passOnParts) {
			if time.Since(began) > passOnTime {
				return false, nil
			}
			byRepository, length := map[uint64][]*metapb.ChunkRef{}, int64(0)
			for _, seg := range some {
				if length += seg.Length; isOffsite(seg.Chunks) {
					byRepository[seg.Chunks[0].Repository] = append(byRepository[seg.Chunks[0].Repository], seg.Chunks...)
				}
			}
			for _, refs := range byRepository {
				if _, err := o.s.cfg.RetrieveOffsite(ctx, refs, days, tier); err != nil {
					return false, err
				}
			}
			*offset += length
		}
	}
	return true, nil
}

func isOffsite(chunks []*metapb.ChunkRef) bool { return len(chunks) > 0 && chunks[0].IsOffsite() }

// checkRetrieved reports whether the off-site chunks of the part at pos are readable. The first part that is not makes it
// request all later ones, so that they do not wait one after the other. After that, it returns ErrRetrieving.
func (o *Outgoing) checkRetrieved(ctx context.Context, seg *rangestate.Segment, pos *ReadPosition) (ready bool, err error) {
	days, tier := o.s.offsiteDays(o.s.expiryAfterRetrieval(o.Row.Restore)), o.Row.Restore.GetTier()
	if ready, err = o.s.cfg.RetrieveOffsite(ctx, seg.Chunks, days, tier); ready || err != nil {
		return ready, err
	}
	pos.requested = max(pos.requested, pos.offset+seg.Length)
	if done, err := o.requestOffsite(ctx, &pos.requested, days, tier); !done {
		return false, err
	}
	return false, ErrRetrieving
}
