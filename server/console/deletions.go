package console

import (
	"maps"
	"slices"
	"time"
)

// deletion is a group of files that were deleted together. S3 deletes no folders, only files, so the times of their
// delete markers are all that connects them.
type deletion struct {
	Since time.Time `json:"since"` // for a restore of this deletion and all later ones
	Files int64     `json:"files"`

	first, last int64 // positions of its files in the order of keys
}

const (
	deletionsMax    = 20     // of a response; the last one includes all earlier ones
	deleteTimesMax  = 20_000 // seconds that are counted separately
	deletePause     = time.Second
	deletePauseLong = time.Minute // after a full request of a client that deletes in the order of keys
)

// deleteTimes counts deleted files by the second of their deletion, which is as precise as listings are.
type deleteTimes struct {
	seconds map[int64]*deletion
	files   int64
	old     deletion // the files before horizon
	horizon time.Time
}

// add counts the next file in the order of keys.
func (d *deleteTimes) add(at time.Time) {
	d.files++
	if at.Before(d.horizon) {
		d.old.include(deletion{Since: at, Files: 1})
		return
	}
	if d.seconds == nil {
		d.seconds = map[int64]*deletion{}
	}
	if d.seconds[at.Unix()] == nil {
		d.seconds[at.Unix()] = &deletion{first: d.files}
	}
	d.seconds[at.Unix()].include(deletion{Since: at, Files: 1, last: d.files})
	if len(d.seconds) < deleteTimesMax {
		return
	}
	for _, second := range slices.Sorted(maps.Keys(d.seconds))[:deleteTimesMax/2] {
		d.old.include(*d.seconds[second])
		d.horizon = time.Unix(second+1, 0)
		delete(d.seconds, second)
	}
}

func (d *deletion) include(other deletion) {
	if d.Files == 0 || other.Since.Before(d.Since) {
		d.Since = other.Since
	}
	d.Files += other.Files
	d.last = max(d.last, other.last)
}

// deletions returns the groups, the latest first.
func (d *deleteTimes) deletions() (all []deletion) {
	var previous time.Time
	for _, second := range slices.Sorted(maps.Keys(d.seconds)) {
		next := *d.seconds[second]
		if n := len(all); n > 0 && all[n-1].continues(next, next.Since.Sub(previous)) {
			all[n-1].include(next)
		} else {
			all = append(all, next)
		}
		previous = next.Since
	}
	slices.Reverse(all)
	if d.old.Files > 0 {
		all = append(all, d.old)
	}
	for n := len(all); n > deletionsMax; n-- {
		all[n-2].include(all[n-1])
		all = all[:n-1]
	}
	return all
}

// continues reports whether files that were deleted after a pause belong to the same deletion.
func (d *deletion) continues(next deletion, pause time.Duration) bool {
	return pause <= deletePause || pause <= deletePauseLong && d.Files >= batchMax && next.first > d.last
}
