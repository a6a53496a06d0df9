package history

import (
	"fmt"
	"math"
)

// never is a time after all others.
const never = math.MaxInt64

// completeSinceMS returns the time after which the bucket has kept all removed versions.
func (s *selection) completeSinceMS() int64 {
	h := s.bucket.History
	if h.GetDays() == 0 || h.SinceMs == 0 {
		return never
	}
	return max(h.SinceMs, h.PurgedMs, s.nowMS-int64(h.Days)*s.cfg.Day.Milliseconds())
}

// warnings returns the reasons why versions of the selected time may be missing.
func (s *selection) warnings() []string {
	out := []string{}
	switch h, since := s.bucket.History, s.completeSinceMS(); {
	case s.atMS >= since:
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
