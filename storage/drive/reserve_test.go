package drive

import (
	"fmt"
	"sync"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// Drives on one file system do not each spend all of its free space.
func TestDrivesShareTheFreeSpaceOfTheirFileSystem(t *testing.T) {
	const capacity, reserve, shardBytes = 12 << 20, 4 << 20, 100_000
	for _, writers := range []int{1, 40} {
		t.Run(fmt.Sprint(writers, " writers per drive"), func(t *testing.T) {
			m := memfs.New()
			m.SetCapacity(capacity)
			var drives []*Drive
			for i := range 3 {
				cfg := small(m)
				cfg.Dir, cfg.ReserveBytes, cfg.ExtentBytes = fmt.Sprint("/d", i), reserve, 1<<20
				testkit.Must(t, Format(m, cfg.Dir, Identity{StoreID: "s", DriveID: storage.DriveID{1, byte(i)}}))
				drives = append(drives, told(t, cfg))
			}
			for round := range capacity/shardBytes/len(drives)/writers + 1 {
				var wg sync.WaitGroup
				for _, d := range drives {
					for i := range writers {
						wg.Go(func() {
							if err := put(d, shardID(1, uint64(round*writers+i), 0), shardBytes); err != nil && !errs.Is(err, errs.DriveFull) {
								t.Error(err)
							}
						})
					}
				}
				wg.Wait()
			}
			if free := capacity - m.Used(); free < reserve*3/4 || free > reserve*5/4 {
				t.Errorf("%d bytes are free, want about the reserve of %d", free, reserve)
			}
		})
	}
}

// Otherwise, a small drive with a voter stops uploads while the larger ones have space.
func TestClientsStopShortOfTheReserve(t *testing.T) {
	const capacity = 5 << 20
	d, _ := fillToReserve(t, newMem(t), capacity, 3500)
	if above := d.Stats().FreeBytes - d.cfg.ReserveBytes; above < capacity/400-sectorBytes {
		t.Errorf("%d bytes are free above the reserve, want %d", above, capacity/400)
	}
}
