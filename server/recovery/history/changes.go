package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const defaultIntervals, intervalsMax = 60, 2000

// Changes counts the writes and deletes of a period, as far as versions and history show them. progress may be nil.
func (r *Restorer) Changes(ctx context.Context, q status.ChangesQuery, progress func(status.ScanProgress)) (*status.Changes, error) {
	s, err := r.selectKeys(ctx, status.RestoreRequest{Bucket: q.Bucket, Prefix: q.Prefix, At: q.Since})
	if err != nil {
		return nil, err
	}
	if now := timeOfMS(s.nowMS); q.Until.IsZero() || q.Until.After(now) {
		q.Until = now
	}
	out, err := emptyChanges(q)
	if err != nil {
		return nil, err
	}
	line := timeline{changes: out}
	var key []byte
	var keys int64
	for after, more := (*metapb.VersionPos)(nil), true; more; more = after != nil {
		page, err := s.readPage(ctx, after, scanRows)
		if err != nil {
			return nil, err
		}
		for _, row := range page.Rows {
			if !bytes.Equal(key, row.Key) {
				line.flush()
				key, keys = row.Key, keys+1
			}
			line.add(row.Row)
		}
		if after = page.Next; progress != nil {
			progress(status.ScanProgress{Keys: keys})
		}
	}
	line.flush()
	out.Warnings, out.Suggested = s.warnings(), beforeBurst(out.Intervals)
	return out, nil
}

// emptyChanges divides a period into intervals.
func emptyChanges(q status.ChangesQuery) (*status.Changes, error) {
	length := q.Until.Sub(q.Since)
	step := cmp.Or(q.Step, roundStep(length/(defaultIntervals-1)))
	switch {
	case length < 0:
		return nil, errs.Newf(errs.InvalidArgument, "changes", "", "the period begins at %s, which is in the future or after its end. Check the time zone", status.ExactTime(q.Since))
	case q.Since.Unix() < 0:
		return nil, errs.New(errs.InvalidArgument, "changes", "", "the period must begin in 1970 or later")
	case step < time.Second || step%time.Second != 0:
		return nil, errs.New(errs.InvalidArgument, "changes", "", "the step must be a positive number of whole seconds")
	case length/step >= intervalsMax:
		return nil, errs.Newf(errs.InvalidArgument, "changes", "", "the period has more than %d steps: choose a longer step or a shorter period", intervalsMax)
	}
	out := &status.Changes{Bucket: q.Bucket, Prefix: q.Prefix, Since: q.Since.UTC(), Until: q.Until.UTC(), StepSeconds: step.Seconds()}
	_, offset := q.Since.Zone() // days begin at the caller's midnight
	zone := time.Duration(offset) * time.Second
	for t := out.Since.Add(zone).Truncate(step).Add(-zone); !t.After(q.Until); t = t.Add(step) {
		out.Intervals = append(out.Intervals, status.ChangeInterval{Start: t})
	}
	return out, nil
}

func roundStep(atLeast time.Duration) time.Duration {
	const s, m, h, day = time.Second, time.Minute, time.Hour, 24 * time.Hour
	for _, step := range []time.Duration{s, 2 * s, 5 * s, 15 * s, 30 * s, m, 2 * m, 5 * m, 15 * m, 30 * m, h, 3 * h, 6 * h, 12 * h} {
		if step >= atLeast {
			return step
		}
	}
	return atLeast.Truncate(day) + day
}

// beforeBurst returns the moment before the first large burst of overwrites and deletions. The first one counts,
// because an attack may overwrite objects long before it deletes their versions.
func beforeBurst(intervals []status.ChangeInterval) time.Time {
	counts := make([]int64, len(intervals))
	for i, in := range intervals {
		counts[i] = in.Overwritten + in.Deleted + in.VersionsDeleted
	}
	sorted := slices.Sorted(slices.Values(counts))
	usual, peak := sorted[(len(sorted)-1)/4], sorted[len(sorted)-1]
	i := slices.IndexFunc(counts, func(n int64) bool { return n > 3*usual && n >= peak/5 })
	if i < 0 {
		return time.Time{}
	}
	for i > 0 && counts[i] > 3*usual && counts[i-1] > 0 { // it may have begun at the end of an ordinary interval
		i--
	}
	return intervals[i].Before
}
