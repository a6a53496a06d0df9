package drive

import (
	"slices"
	"testing"

	"cairn/test/testkit"
)

func TestScanContinuesAfterEveryFrame(t *testing.T) {
	d := told(t, small(newMem(t)))
	for i := range uint64(12) {
		testkit.Must(t, put(d, shardID(1, i, 0), 100_001))
	}
	scan := func(from uint64) (positions []uint64) {
		testkit.Must(t, d.ScanFrom(ctx, from, func(f FrameInfo) error {
			positions = append(positions, f.Next())
			return f.Err
		}))
		return positions
	}
	all := scan(0)
	for i := range 12 {
		if got := scan(all[i]); !slices.Equal(got, all[i+1:]) {
			t.Errorf("after frame %d: got the positions %x, want %x", i, got, all[i+1:])
		}
	}
}
