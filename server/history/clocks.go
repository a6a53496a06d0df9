package history

import (
	"cmp"
	"context"
	"sort"
	"strings"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
)

// markStart returns a time that separates all earlier changes of the selected keys from all later ones. Each range has
// its own clock, so it takes the latest of their times, and waits until all have passed it.
func (s *selection) markStart(ctx context.Context) (ms int64, ahead startNumbers, err error) {
	op := &metapb.RestoreKeysOp{Bucket: s.BucketID, AfterMs: s.atMS}
	var clocks []*metapb.RangeResult
	for key, more := cmp.Or(s.Key, s.Prefix, "\x00"), true; more; {
		probe := rangestate.ClockProbe(key)
		results, err := s.cfg.Meta.RestoreKeys(ctx, nil, &metapb.RestoreKeysOp{Bucket: s.BucketID, Entries: []*metapb.RestoreEntry{probe}})
		if err != nil {
			return 0, nil, err
		}
		clock := results[0]
		if len(clock.Ranges) == 0 {
			return 0, nil, errs.New(errs.Corrupt, restoreOp, key, "a range does not report its bounds")
		}
		op.Entries, op.AfterMs, clocks = append(op.Entries, probe), max(op.AfterMs, clock.TimeMs), append(clocks, clock)
		end := clock.Ranges[0].End // this node may not know of a recent split
		key = string(end.GetKey())
		more = s.Key == "" && end.GetBucket() == s.BucketID && strings.HasPrefix(key, s.Prefix)
	}
	_, err = s.cfg.Meta.RestoreKeys(ctx, nil, op)
	return op.AfterMs, numbersAhead(op, clocks), err
}

// startNumbers is the version numbers that ranges had reached at the start of a restore, in the order of their keys.
// Changes of tags and ACLs are dated only by such numbers, which another site's fast clock moves ahead of the time.
type startNumbers []startNumber

type startNumber struct {
	From   []byte      `json:"from"`
	Number storage.Seq `json:"number"` // 0: it was not ahead
}

// A job must fit into a row. In further ranges, keys with numbers from the future are left alone.
const startNumbersBytesMax, startNumberBytes = 48 << 10, 32

// numbersAhead takes clock probes and their results, and keeps the numbers that are later than op.AfterMs.
func numbersAhead(op *metapb.RestoreKeysOp, clocks []*metapb.RangeResult) (ahead startNumbers) {
	size, last := 0, storage.Seq(0)
	for i, e := range op.Entries {
		n := storage.Seq(clocks[i].VersionSeq)
		if storage.NumberMS(n) <= op.AfterMs || size > startNumbersBytesMax {
			n = 0
		}
		if n != last {
			ahead, last, size = append(ahead, startNumber{e.Key, n}), n, size+len(e.Key)+startNumberBytes
		}
	}
	return ahead
}

// afterStart reports whether a change of a key with this version number was made after the start of the restore.
func (s *selection) afterStart(key string, n storage.Seq) bool {
	if storage.NumberMS(n) <= s.startedMS {
		return false
	}
	i := sort.Search(len(s.ahead), func(i int) bool { return string(s.ahead[i].From) > key })
	return i == 0 || n > s.ahead[i-1].Number
}
