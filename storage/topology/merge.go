package topology

import (
	"slices"
	"sort"
)

// Merge names the state in which a range takes over the one that follows it. A range has each generation only once.
type Merge struct {
	Generation      uint64 // of the left range
	Right           GroupID
	RightGeneration uint64
}

// MergeState is what the state on one drive says about the part of a range in merges.
type MergeState struct {
	Exists     bool // the state has the range; if not, the other fields are zero
	Generation uint64

	Into           GroupID // the range for which this one is frozen; 0: it is not frozen
	IntoGeneration uint64  // the only generation at which that range can take it over
}

// GroupSet is a set of group IDs: the first ID of each run of successive IDs and the one after its last, in order. IDs
// are issued in order and most ranges are merged in the end, so the set of merged ones has about one run for each range
// that exists. A GroupSet is never changed.
type GroupSet []uint64

// above returns the index of the first limit above an ID. It is odd within a run.
func (s GroupSet) above(id GroupID) int {
	return sort.Search(len(s), func(i int) bool { return s[i] > uint64(id) })
}

// Has reports whether the set contains an ID.
func (s GroupSet) Has(id GroupID) bool { return s.above(id)%2 == 1 }

// With returns a set that also contains an ID.
func (s GroupSet) With(id GroupID) GroupSet {
	i, n := s.above(id), uint64(id)
	if i%2 == 1 {
		return s
	}
	before, after, run := s[:i], s[i:], GroupSet{n, n + 1}
	if i > 0 && s[i-1] == n {
		before, run = s[:i-1], run[1:]
	}
	if i < len(s) && s[i] == n+1 {
		after, run = s[i+1:], run[:len(run)-1]
	}
	return slices.Concat(before, run, after)
}

// Merged reports whether a range was merged into another one. Its group never serves a request again. A range that a
// restore from a backup has brought back is in Groups, and so not merged.
func (t *Topology) Merged(g GroupID) bool {
	if !t.Absorbed.Has(g) {
		return false
	}
	_, exists := t.Groups[g]
	return !exists
}

// BoundsTracker remembers the bounds of ranges, for a worker that scans each range once. The zero value is ready to
// use.
type BoundsTracker struct{ seen map[GroupID]Group }

// Unchanged returns groups without those that may have got keys from a merge since the last call. It reuses the slice.
func (r *BoundsTracker) Unchanged(t *Topology, groups []GroupID) []GroupID {
	before := r.seen
	r.seen = t.Groups
	return slices.DeleteFunc(groups, func(g GroupID) bool {
		was, ok := before[g]
		now := t.Groups[g]
		narrower := now.Bounds.End != Pos{} && (was.Bounds.End == Pos{} || now.Bounds.End.Compare(was.Bounds.End) < 0)
		return ok && now.Generation != was.Generation && !narrower
	})
}
