package history

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
)

// never is a time after all others.
const never = math.MaxInt64

// completeSinceMS returns the time after which the bucket has kept all removed versions, except for purges of
// single keys and prefixes.
func (s *selection) completeSinceMS() int64 {
	h := s.bucket.History
	if h.GetDays() == 0 || h.SinceMs == 0 {
		return never
	}
	return max(h.SinceMs, h.PurgedMs, s.nowMS-int64(h.Days)*s.cfg.Day.Milliseconds())
}

// keyCompleteSinceMS returns the time after which the bucket has kept all removed versions of a key.
func (s *selection) keyCompleteSinceMS(k *keyState) int64 {
	return max(s.completeSinceMS(), purgedMS(s.bucket.History, k.key, true))
}

// unseenWrites returns the reasons why this site may not have seen all writes up to the selected time.
func (s *selection) unseenWrites(ctx context.Context) (gaps []string, err error) {
	if s.LocalView {
		return nil, nil
	}
	for _, home := range s.bucket.FormerHomes {
		if home.FromMs <= s.atMS && s.atMS < home.UntilMs {
			gaps = append(gaps, fmt.Sprintf("At that time, site %s may have accepted writes that this site had not received. "+
				"Even after it has caught up, only its own history shows that time. "+
				"For an exact result, fail over to it and restore there. To accept what this site knows, add --local-view.", home.Name))
			break
		}
	}
	var recoveredMS int64
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		store, err := r.Store()
		recoveredMS = sysstate.RecoveredMS(store)
		return err
	})
	if s.atMS < recoveredMS {
		gaps = append(gaps, fmt.Sprintf("This site may have forgotten writes when its metadata was restored or recovered at %s. "+
			"To accept what it knows, add --local-view.", textOfMS(recoveredMS)))
	}
	return gaps, err
}

// findLateDeletes marks the keys whose version of the selected time had already been deleted at another site. Only its
// tombstone shows when that was.
func (s *selection) findLateDeletes(ctx context.Context, keys []*keyState) error {
	var after, through *metapb.VersionPos
	deleted := map[string]*keyState{}
	for _, k := range keys {
		if !s.LocalView && rangestate.Hidden(k.then) && k.then.History.CopyOnly {
			after, through = cmp.Or(after, rangestate.Before([]byte(k.key))), &metapb.VersionPos{Key: []byte(k.key)}
			deleted[k.key] = k
		}
	}
	for len(deleted) > 0 {
		page, more, err := s.cfg.Meta.Versions(ctx, storage.BucketID(s.BucketID), after, through, scanRows)
		for _, v := range page {
			if k, at := deleted[string(v.Key)], storage.Seq(v.Row.GetSync().GetRemovedAt()); k != nil && k.then.Seq == v.Row.Seq && at != 0 {
				k.late = k.late || storage.NumberMS(at) <= s.atMS
			}
			after = &metapb.VersionPos{Key: v.Key, Seq: v.Row.Seq}
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// warnings returns the reasons why versions of the selected time may be missing.
func (s *selection) warnings() []string {
	out := []string{}
	switch h, since := s.bucket.History, s.completeSinceMS(); {
	case s.atMS >= since:
		if ms := purgedMS(h, cmp.Or(s.Key, s.Prefix), s.Key != ""); s.atMS < ms {
			out = append(out, fmt.Sprintf("History up to %s was purged for some keys. Their purged versions cannot be seen or restored. Other keys are not affected.", textOfMS(ms)))
		}
	case since == never && h != nil:
		out = append(out, "The bucket keeps no history now. Permanently deleted or replaced versions can only be seen or restored if an earlier history still holds them.")
	case since == never:
		out = append(out, "The bucket has no history. Versions that clients or lifecycle rules have permanently deleted or replaced cannot be seen or restored.")
	case since == h.PurgedMs:
		out = append(out, fmt.Sprintf("History up to %s was purged, for some or all keys. Purged versions cannot be seen or restored, and the earlier state of every key is uncertain.", textOfMS(since)))
	case since == h.SinceMs:
		out = append(out, fmt.Sprintf("The bucket's history begins at %s. Versions that were permanently deleted or replaced before then cannot be seen or restored.", textOfMS(since)))
	default:
		out = append(out, fmt.Sprintf("The time is before the bucket's %d-day history. Versions that have left the history cannot be seen or restored.", h.Days))
	}
	if s.cfg.Meta.Recovery() > s.atMS {
		out = append(out, "The store's metadata was restored or recovered around or after that time. Changes that were lost then cannot be seen or restored.")
	}
	return out
}
