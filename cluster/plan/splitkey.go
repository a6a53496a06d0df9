package plan

import (
	"math"
	"slices"

	"cairn/storage/topology"
)

// Sample is the key of one request, and the load that it represents.
type Sample struct {
	At   topology.Pos
	Load float64
}

// shareMin is the smallest share of a range's load that is worth a range of its own.
const shareMin = 0.1

// SplitKey returns the key at which a range splits so that it keeps about the given share of its load. ok is false if
// no key leaves at least shareMin on both sides. earlier and later are samples of two consecutive periods.
//
// The candidates come from the earlier period and are judged by the later one, so a key counts only if it divides
// requests that arrived after it was seen. This rejects a single hot key, and every key in one stream of increasing or
// decreasing keys, where all later requests are on one side. Several such streams are divided between two of them.
func SplitKey(earlier, later []Sample, share float64) (at topology.Pos, ok bool) {
	byKey := func(a, b Sample) int { return a.At.Compare(b.At) }
	earlier, later = slices.SortedFunc(slices.Values(earlier), byKey), slices.SortedFunc(slices.Values(later), byKey)
	var total, left float64
	for _, s := range later {
		total += s.Load
	}
	if total == 0 {
		return at, false
	}
	best := math.Inf(1)
	for _, c := range earlier {
		for ; len(later) > 0 && later[0].At.Compare(c.At) < 0; later = later[1:] {
			left += later[0].Load
		}
		kept := left / total
		if miss := math.Abs(kept - share); min(kept, 1-kept) >= shareMin && miss < best {
			at, ok, best = c.At, true, miss
		}
	}
	return at, ok
}
