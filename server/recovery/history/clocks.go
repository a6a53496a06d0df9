package history

import (
	"cmp"
	"context"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// markNow returns a time that separates all earlier changes of the selected keys from all later ones. Each range has
// its own clock, so it takes the latest of their times, and waits until all have passed it.
func (s *selection) markNow(ctx context.Context) (ms int64, err error) {
	op := &metapb.RestoreKeysOp{Bucket: s.BucketID, AfterMs: s.atMS}
	for key, more := cmp.Or(s.Key, s.Prefix, "\x00"), true; more; {
		probe := rangestate.ClockProbe(key)
		results, err := s.cfg.Meta.RestoreKeys(ctx, nil, &metapb.RestoreKeysOp{Bucket: s.BucketID, Entries: []*metapb.RestoreEntry{probe}})
		if err != nil {
			return 0, err
		}
		clock := results[0]
		if len(clock.Ranges) == 0 {
			return 0, errs.New(errs.Corrupt, restoreOp, key, "a range does not report its bounds")
		}
		op.Entries, op.AfterMs = append(op.Entries, probe), max(op.AfterMs, clock.TimeMs)
		end := clock.Ranges[0].End // this node may not know of a recent split
		key = string(end.GetKey())
		more = s.Key == "" && end.GetBucket() == s.BucketID && strings.HasPrefix(key, s.Prefix)
	}
	_, err = s.cfg.Meta.RestoreKeys(ctx, nil, op)
	return op.AfterMs, err
}
