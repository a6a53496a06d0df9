package drive

import (
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestRestingDriveAsksForSpaceOnlyIfItIsFull(t *testing.T) {
	for capacity, asks := range map[int64]bool{100 << 20: true, 1 << 30: false} {
		bubble.Test(t, func(t *testing.T) {
			m := newMem(t)
			m.SetCapacity(capacity)
			d := told(t, Config{FS: m, Dir: testDir, Rotating: true, ReserveBytes: 100 << 20})
			before, err := d.DiskUsage()
			testkit.Must(t, err)
			for range 3 { // the index is flushed first
				time.Sleep(RestAfter)
				d.TryRest()
			}
			m.SetCapacity(2 << 30) // as if a snapshot were deleted
			after, err := d.DiskUsage()
			if err != nil || !d.Resting() || (after != before) != asks {
				t.Errorf("%+v became %+v (%v, resting: %t), want a resting drive and a new result: %t", before, after, err, d.Resting(), asks)
			}
		})
	}
}
