package metarpc

import (
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// TestContentsOfBusyGroup compares the replicas of three nodes at the same index while the group is being written to
// all the time. The nodes reach that index at different times.
func TestContentsOfBusyGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newNodes(t, 3, 3)
		defer c.close()
		time.Sleep(5 * time.Second) // until there is a leader
		g := topology.FirstRange
		stop := make(chan struct{})
		var writers sync.WaitGroup
		writers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if _, err := c.all[0].meta.DoGroup(t.Context(), g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}); err != nil {
					t.Error(err)
					return
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		at := uint64(0)
		for _, r := range c.all[0].host.Status() {
			for _, rep := range r.Replicas {
				if r.Group == g {
					at = max(at, rep.Applied+50)
				}
			}
		}
		contents := c.all[0].router.ContentsAt(t.Context(), g, at)
		close(stop)
		writers.Wait()
		if len(contents) != 3 {
			t.Fatalf("%+v", contents)
		}
		for _, r := range contents {
			if r.Applied != at || r.Hash == nil || string(r.Hash) != string(contents[0].Hash) {
				t.Errorf("replica %s is compared at %d, wanted %d: %v", r.ID, r.Applied, at, r.Err)
			}
		}
	})
}
