package history

import (
	"cmp"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
)

// eventsMax limits a timeline. A key with more is counted in pieces, each like a key of its own.
const eventsMax = 100_000

// timeline replays the versions of one key, and counts what happened to it.
type timeline struct {
	changes  *status.Changes
	versions []versionInfo // the newest first
	events   []visibilityEvent
	visible  []int32 // indexes of versions, the newest last
}

type versionInfo struct {
	size   int64
	marker bool
}

type visibilityEvent struct {
	ms      int64
	version int32
	change  int32 // +1: it appears; -1: it is hidden
}

// add takes the next older version.
func (t *timeline) add(row *metapb.ObjectRow) {
	if len(t.events) >= eventsMax {
		t.flush()
	}
	n := int32(len(t.versions))
	t.versions = append(t.versions, versionInfo{int64(row.Size), row.DeleteMarker})
	t.events = append(t.events, visibilityEvent{rangestate.CreatedMS(row), n, +1})
	for _, gap := range row.GetHistory().GetGaps() {
		t.events = append(t.events, visibilityEvent{gap.FromMs, n, -1}, visibilityEvent{gap.ToMs, n, +1})
	}
	if rangestate.Hidden(row) {
		t.events = append(t.events, visibilityEvent{row.History.HiddenMs, n, -1})
	}
}

// flush counts the changes, and empties the timeline for the next key.
func (t *timeline) flush() {
	// Within a millisecond, a version appears before the one that it replaces is hidden.
	slices.SortFunc(t.events, func(a, b visibilityEvent) int {
		return cmp.Or(cmp.Compare(a.ms, b.ms), cmp.Compare(b.change, a.change), cmp.Compare(b.version, a.version))
	})
	writtenMS := int64(never)
	for _, e := range t.events {
		old := t.newest()
		i, found := slices.BinarySearchFunc(t.visible, e.version, func(a, b int32) int { return cmp.Compare(b, a) })
		if e.change > 0 {
			t.visible, writtenMS = slices.Insert(t.visible, i, e.version), e.ms
		} else if found {
			t.visible = slices.Delete(t.visible, i, i+1)
		}
		t.count(e.ms, old, t.newest(), writtenMS == e.ms)
	}
	t.versions, t.events, t.visible = t.versions[:0], t.events[:0], t.visible[:0]
}

// newest returns the current object, or nil.
func (t *timeline) newest() *versionInfo {
	if n := len(t.visible); n > 0 && !t.versions[t.visible[n-1]].marker {
		return &t.versions[t.visible[n-1]]
	}
	return nil
}

// count adds an event after which the current object is now instead of old. written means that it is part of a write.
func (t *timeline) count(ms int64, old, now *versionInfo, written bool) {
	c := t.changes
	if ms < c.Since.UnixMilli() || ms > c.Until.UnixMilli() || old == now && written {
		return
	}
	in := &c.Intervals[(ms-c.Intervals[0].Start.UnixMilli())/int64(c.StepSeconds*1000)]
	switch {
	case old == now || old == nil && !written:
		in.VersionsDeleted++
	case old == nil:
		in.Created, in.Bytes = in.Created+1, in.Bytes+now.size
		return
	case now != nil && written:
		in.Overwritten, in.Bytes = in.Overwritten+1, in.Bytes+now.size
	default:
		in.Deleted++
	}
	if before := timeOfMS(ms - 1); in.Before.IsZero() || before.Before(in.Before) {
		in.Before = before
	}
}
