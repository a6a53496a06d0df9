package repair

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"cairn/storage"
)

// sumsRetry is the time after which a pass asks again for checksums that it did not get. A large drive has them only
// minutes after its start, and the pass compares everything in the meantime.
const sumsRetry = 30 * time.Second

// dayFilter limits a pass to the days for which the drives of its group list different chunks.
// If objects of many different days were deleted during the outage, the pass still compares most shards.
type dayFilter struct {
	known   bool               // otherwise, all days must be compared
	differ  []storage.BirthDay // in order
	retryAt time.Time
}

// afterOutage reports whether the dirty drives were only away: none was replaced, rolled back or given a new position.
func (run *resyncRun) afterOutage() bool {
	return !slices.Contains(run.pg.DirtySince, 1) && !slices.ContainsFunc(run.pg.Previous, func(id storage.DriveID) bool { return !id.IsZero() })
}

// learnDays compares the checksums of the drives' lists. Like the lists, they must be read after tellEpoch.
func (run *resyncRun) learnDays(ctx context.Context) {
	if run.days.known || time.Now().Before(run.days.retryAt) || !run.afterOutage() {
		return
	}
	all, failed := make([]storage.ListSums, len(run.srcs)), make([]error, len(run.srcs))
	var wg sync.WaitGroup
	for i, s := range run.srcs {
		wg.Go(func() {
			all[i], failed[i] = s.store.ListSums(ctx, run.pg.ID, uint8(slices.Index(run.pg.Drives, s.drive)))
		})
	}
	if wg.Wait(); errors.Join(failed...) != nil {
		run.days.retryAt = time.Now().Add(sumsRetry)
		return
	}
	var differ []storage.BirthDay
	for _, sums := range all {
		for day, sum := range sums {
			if slices.ContainsFunc(all, func(other storage.ListSums) bool { return other[day] != sum }) {
				differ = append(differ, day)
			}
		}
	}
	slices.Sort(differ)
	run.days = dayFilter{known: true, differ: slices.Compact(differ)}
}

// next returns the first ID from a chunk on that must be compared. ok is false if there is none.
func (f *dayFilter) next(from storage.ChunkID) (id storage.ChunkID, ok bool) {
	switch at, found := slices.BinarySearch(f.differ, from.BirthDay()); {
	case found || !f.known:
		return from, true
	case at < len(f.differ):
		return f.differ[at].FirstChunk(), true
	}
	return from, false
}

// skips reports whether all drives list the same shards for the day of a chunk.
func (f *dayFilter) skips(c chunk) bool {
	_, found := slices.BinarySearch(f.differ, c.id.BirthDay())
	return f.known && !found
}
