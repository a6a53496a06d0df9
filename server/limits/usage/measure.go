package usage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"cairn/server/status"
)

var errClockBehind = errors.New("sizes are not recorded, because the history already has a later day: check the clock")

// measure records the sizes that have changed, and returns the number of buckets. A secondary store gets the sizes from
// its primary, so that no byte counts twice.
func (s *Service) measure(ctx context.Context) (int, error) {
	now := s.cfg.Now().UTC()
	if !s.cfg.Time().Reached(now.Truncate(24 * time.Hour)) { // a sample in the future would hide the true ones
		return 0, nil
	}
	if _, secondary, err := s.cfg.Peer.MirrorPeer(ctx); secondary || err != nil {
		return 0, err
	}
	month := monthOf(now)
	marker, err := s.openMonth(ctx, month)
	if err != nil {
		return 0, err
	}
	for day := range marker.Sizes {
		if day > now.Day() {
			return 0, errClockBehind
		}
	}
	recorded := map[string][]int64{}
	if err := s.scanMonth(ctx, month, "", func(b subject, r *row) {
		recorded[b.key(month)] = r.bytesOn(now.Day())
		if r.Sizes[0] != nil && r.sizeLost(month) {
			recorded[b.key(month)] = []int64{-1} // even an empty bucket needs a sample, or the warning would never end
		}
	}); err != nil {
		return 0, err
	}
	sizes, buckets, err := s.readSizes(ctx, month, recorded)
	if err != nil {
		return buckets, err
	}
	changed := slices.DeleteFunc(slices.Collect(maps.Keys(recorded)), func(key string) bool { return slices.Equal(recorded[key], sizes[key]) })
	full := len(recorded) >= monthRowsMax
	if len(changed) > 0 || len(recorded) > 0 && marker.Sizes == nil || full && !marker.Full {
		changed = append(changed, markerKey(month))
	}
	return buckets, s.updateAll(ctx, changed, func(key string, r *row) {
		second := now.Unix() % daySeconds
		if before := r.Sizes[now.Day()]; len(before) > 0 {
			second = max(second, before[0]+1) // so that it wins a merge, whatever the clocks say
		}
		r.setSample(now.Day(), append(sample{second}, sizes[key]...))
		r.Full = full && key == markerKey(month)
	})
}

// readSizes returns the present bytes by row and class. It adds the keys of new rows to recorded.
func (s *Service) readSizes(ctx context.Context, month time.Time, recorded map[string][]int64) (map[string][]int64, int, error) {
	sizes, buckets, classes := map[string][]int64{}, 0, status.UsageClasses()
	err := s.cfg.Sizes(ctx, func(u *status.BucketUsage) error {
		buckets++
		b := subject{u.Owner, u.Bucket}
		key := b.key(month)
		delete(sizes, key) // a bucket that is created again during the pass appears twice
		if _, exists := recorded[key]; !exists && len(recorded) >= monthRowsMax {
			key = b.others().key(month)
		}
		for _, c := range u.Classes {
			if n, i := c.Bytes+c.UploadBytes+c.HistoryBytes, max(0, slices.Index(classes, c.Class)); n > 0 && !u.Deleted {
				sizes[key] = append(sizes[key], make([]int64, max(0, i+1-len(sizes[key])))...)
				sizes[key][i] += n
			}
		}
		if recorded[key] == nil && sizes[key] != nil {
			recorded[key] = []int64{}
		}
		return nil
	})
	return sizes, buckets, err
}

// openMonth carries the last known sizes through all months up to this one. It returns the marker that the month had.
func (s *Service) openMonth(ctx context.Context, month time.Time) (*row, error) {
	for distance := 1; distance >= -monthsKept-1; distance-- {
		last := month.AddDate(0, distance, 0)
		switch marker, err := s.marker(ctx, last); {
		case err != nil:
			return nil, err
		case marker == nil:
		case distance > 0:
			return nil, errClockBehind
		case distance == 0:
			return marker, nil
		default:
			for i := 0; i < -distance && err == nil; i++ {
				err = s.carryOver(ctx, last.AddDate(0, i, 0))
			}
			return &row{}, err
		}
	}
	return &row{}, nil
}

// carryOver begins the next month with the last sizes of this one. It can be repeated. Sizes of zero are carried too,
// so that they win against the older ones of a former primary.
func (s *Service) carryOver(ctx context.Context, month time.Time) error {
	next, carried := month.AddDate(0, 1, 0), map[string]*row{}
	if err := s.scanMonth(ctx, month, "", func(b subject, r *row) {
		if last := r.lastSample(month); len(r.Sizes) > 0 || r.Incomplete {
			carried[b.key(next)] = &row{Sizes: map[int]sample{0: last}, Incomplete: r.sizeLost(month)}
		}
	}); err != nil {
		return err
	}
	keys := append(slices.Collect(maps.Keys(carried)), markerKey(next))
	carried[markerKey(next)] = &row{Sizes: map[int]sample{0: {0}}}
	return s.updateAll(ctx, keys, func(key string, r *row) { r.merge(carried[key]) })
}
