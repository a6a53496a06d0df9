package chunkio

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// writeOverlapping starts small writes one after the other while all earlier ones are in progress, and returns their
// groups in that order.
func (c *testCluster) writeOverlapping(t *testing.T, writes int) []topology.PG {
	for _, d := range c.drives {
		d.set(func(d *fakeDrive) { d.onAppend = time.Millisecond })
	}
	groups := make([]topology.PG, writes)
	var wg sync.WaitGroup
	for i := range groups {
		wg.Go(func() {
			if refs, err := c.write(t.Context(), testkit.Content(1, 2000), storage.Standard); err != nil {
				t.Error(err)
			} else {
				groups[i] = c.group(refs[0])
			}
		})
		time.Sleep(time.Microsecond)
	}
	wg.Wait()
	return groups
}

func countTurns(groups []topology.PG) int {
	return len(slices.CompactFunc(slices.Clone(groups), func(a, b topology.PG) bool { return a.ID == b.ID }))
}

func TestConcurrentSmallWritesShareAGroupAndUseAllDrivesInTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard)
		used := map[storage.DriveID]bool{}
		for range 30 {
			groups := c.writeOverlapping(t, 2+sharedChunksMax)[2:] // the first two have a drive for each shard
			if turns := countTurns(groups); turns != 1 {
				t.Fatalf("%d concurrent writes used %d groups in turn, want one", len(groups), turns)
			}
			for _, id := range groups[0].Drives {
				used[id] = true
			}
		}
		if len(used) != 6 {
			t.Errorf("the shared groups used %d drives, want all 6", len(used))
		}
	})
}

func TestSmallWritesSpreadWhileDrivesAreIdle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{20, 20, 20}, standard)
		if turns := countTurns(c.writeOverlapping(t, 20)); turns < 10 {
			t.Errorf("20 writes on 60 drives used %d groups in turn, want a new one for most writes", turns)
		}
	})
}

func TestSharedGroupEndsWhenOneOfItsDrivesIsFullOrFails(t *testing.T) {
	for _, full := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			var spaces atomic.Pointer[placement.Spaces]
			c := newCluster(t, []int{2, 2, 2}, standard, withSpaces(&spaces))
			bad := c.writeOverlapping(t, 5)[4].Drives[0]
			if full {
				spaces.Store(c.spaces(func(_ int, d topology.Drive) int64 {
					if d.ID == bad {
						return 0
					}
					return 50
				}))
			} else {
				c.plane.drive(bad).shun()
			}
			for _, g := range c.writeOverlapping(t, 10) {
				if slices.Contains(g.Drives, bad) {
					t.Fatalf("a write used the bad drive (full: %t), want the other drive of its zone", full)
				}
			}
		})
	}
}

func TestFallbackOfOneWriteIsNotShared(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	v := c.plane.view()
	groups := v.choiceFor(storage.Standard, true).ranks[0]
	planned, failed := groups[0], groups[0].pg.Drives
	outage := &choice{ranks: [][]*group{{planned}}, detours: [][]*group{{planned}, groups[1:]}}
	fallback, _, err := c.plane.pickShared(v, outage, &need{small: true, avoid: failed[:2]})
	if err != nil || fallback == planned {
		t.Fatalf("want a fallback for a write that two drives have failed, got the error %v", err)
	}
	if next, _, err := c.plane.pickShared(v, outage, &need{small: true}); next != planned {
		t.Errorf("want the planned group for the next write, got another one or the error %v", err)
	}
}
