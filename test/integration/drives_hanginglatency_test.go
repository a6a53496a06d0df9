//go:build integration

package integration

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestWritesContinueWhileADriveHangs also logs the latencies in docs/reference/benchmarks.md. They are in simulated time.
func TestWritesContinueWhileADriveHangs(t *testing.T) {
	tier.Integration(t)
	const writes, every = 600, 100 * time.Millisecond
	for _, drives := range []int{3, 6} {
		for _, level := range []string{"no level", "auto"} {
			bubble.Test(t, func(t *testing.T) {
				s := newStore(t)
				s.zones, s.drives, s.disks = 1, drives, newFaultyDisks(s.fs)
				s.open(true)
				defer s.close()
				if level != "auto" {
					if err := s.Controller.SetProtection(t.Context(), s.Controller.Topology().Protection, topology.Protection{}); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * time.Minute) // until the groups fit the level
				hanging := s.disks.under("/data/zone-a/drive-1")
				hanging.set(1, 1, 30_000) // a sync takes two minutes
				body, took := s.noise(256<<10), make([]time.Duration, writes)
				var wg sync.WaitGroup
				for i := range writes {
					wg.Go(func() {
						began := time.Now()
						if err := s.b.Put(t.Context(), fmt.Sprint(i), body); err != nil {
							t.Errorf("%d drives, %s: write %d failed with %v, want it to do without the drive", drives, level, i, err)
						}
						took[i] = time.Since(began)
					})
					time.Sleep(every)
				}
				wg.Wait()
				hanging.set(1, 1, 1)
				time.Sleep(5 * time.Minute) // until the disk has worked off its queue
				slices.Sort(took)
				t.Logf("LATENCY %d drives, %s: median %s, p99 %s", drives, level, took[writes/2].Round(time.Millisecond), took[writes*99/100].Round(time.Millisecond))
			})
		}
	}
}
