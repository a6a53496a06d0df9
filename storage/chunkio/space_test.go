package chunkio

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// withSpaces lets the test set the free space of the drives.
func withSpaces(at *atomic.Pointer[placement.Spaces]) clusterOption {
	return withConfig(func(cfg *Config) { cfg.Spaces = at.Load })
}

// spaces returns drives of 1 TB. free returns their free space in percent.
func (c *testCluster) spaces(free func(i int, d topology.Drive) int64) *placement.Spaces {
	s := placement.Spaces{}
	for i, d := range c.order {
		s[d.ID] = placement.Space{Total: 1e12, Free: free(i, d) * 1e10}
	}
	return &s
}

// TestWritersPreferRoom checks that chunks go to drives with more space, and not to full drives as long as the others
// are sufficient.
func TestWritersPreferRoom(t *testing.T) {
	var at atomic.Pointer[placement.Spaces]
	c := newCluster(t, []int{2, 2, 2}, standard, withSpaces(&at))
	rng := rand.New(rand.NewPCG(3, 3))
	writes := func(n int) map[storage.DriveID]int {
		got := map[storage.DriveID]int{}
		for range n {
			refs := c.mustWrite(randomBytes(rng, 5000))
			for i, id := range c.group(refs[0]).Drives {
				if refs[0].Missing&(1<<i) == 0 {
					got[id]++
				}
			}
		}
		return got
	}
	at.Store(c.spaces(func(i int, _ topology.Drive) int64 { return []int64{90, 10}[i%2] }))
	got := writes(400)
	if empty, fuller := got[c.order[0].ID], got[c.order[1].ID]; empty < fuller*3/2 || fuller == 0 {
		t.Errorf("%d chunks on an empty drive, %d on a nearly full one", empty, fuller)
	}
	at.Store(c.spaces(func(i int, _ topology.Drive) int64 { return int64(min(i, 1)) * 50 }))
	if got := writes(100); got[c.order[0].ID] != 0 || got[c.order[1].ID] != 100 {
		t.Errorf("%d chunks on a full drive, %d on the other one of its zone", got[c.order[0].ID], got[c.order[1].ID])
	}
}

// TestFullDriveNeverExcusesAMissingShard uses six drives in one zone, where five shards would be a quorum.
func TestFullDriveNeverExcusesAMissingShard(t *testing.T) {
	for _, known := range []bool{true, false} { // whether the writer knows beforehand that the drive is full
		bubble.Test(t, func(t *testing.T) {
			var at atomic.Pointer[placement.Spaces]
			c := newCluster(t, []int{6}, standard, withClock, withSpaces(&at))
			full := c.order[0].ID
			c.drives[full].failed = errs.New(errs.DriveFull, "test", "", "")
			if known {
				at.Store(c.spaces(func(i int, _ topology.Drive) int64 { return int64(min(i, 1)) * 50 }))
			}
			for _, n := range []int{300_000, 3 << 20, 5000} {
				for _, ref := range c.mustWrite(make([]byte, n)) {
					if slices.Contains(c.group(ref).Drives, full) {
						t.Errorf("known %t: %d bytes are stored as %d+%d without a shard, want a group without the full drive", known, n, ref.K, ref.M)
					}
				}
			}
			if c.plane.Full(storage.Standard) {
				t.Errorf("known %t: the store counts as full, want room on the other drives", known)
			}
			c.idle()
		})
	}
}

// TestFullStoreSaysSo checks a store in which one of three zones is full, so that no data can get all its shards.
// Writes of any size are rejected immediately until the state changes. The last space is reserved for background work.
func TestFullStoreSaysSo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var at atomic.Pointer[placement.Spaces]
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withSpaces(&at), withConfig(func(cfg *Config) { cfg.QuorumWait = 6 * time.Second }))
		fullFrom := func(i int) { // marks the zones from index i on as full
			at.Store(c.spaces(func(_ int, d topology.Drive) int64 { return 50 * int64(min(1, max(0, i-int(d.Zone[0]-'a')))) }))
		}
		sizes := []int{5000, 3 << 20}
		fullFrom(2)
		start := time.Now()
		for _, n := range sizes {
			if _, err := c.write(context.Background(), make([]byte, n), storage.Standard); !errs.Is(err, errs.DriveFull) {
				t.Errorf("%d bytes: %v", n, err)
			}
		}
		if err := c.plane.CheckCapacity(storage.Standard); !errs.Is(err, errs.DriveFull) || time.Since(start) > 0 {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if !c.plane.Full(storage.Standard) {
			t.Error("want the store to count as full")
		}
		fullFrom(3)
		c.mustWrite(make([]byte, 5000))

		// A write that would not fit is not started.
		few := placement.Spaces{}
		for _, d := range c.order {
			few[d.ID] = placement.Space{Total: 1e9, Free: 35e6}
		}
		at.Store(&few)
		c.mustWrite(make([]byte, 70<<20))
		for _, n := range []int64{100 << 20, 5 << 30} { // one is too large for the store, one for any chunk
			if _, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: n, Body: &zeroes{0}, BirthMS: func() int64 { return 1 }}); !errs.Is(err, errs.DriveFull) {
				t.Errorf("%d bytes: %v", n, err)
			}
		}

		// Every drive has a little space left.
		little := placement.Spaces{}
		for _, d := range c.order {
			little[d.ID] = placement.Space{Total: 1e12, Free: 1e8}
		}
		at.Store(&little)
		if _, err := c.write(context.Background(), make([]byte, 5000), storage.Standard); !errs.Is(err, errs.DriveFull) {
			t.Error(err)
		}
		if _, err := c.write(Background(context.Background()), make([]byte, 5000), storage.Standard); err != nil {
			t.Error(err)
		}
	})
}

// TestRefusedAsFull checks that drives that reject data as full count as full before there is any information about
// their space, and are tried again after a while.
func TestRefusedAsFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.QuorumWait = 6 * time.Second }))
		full := func(err error) {
			for _, d := range c.drives {
				d.set(func(d *fakeDrive) { d.failed = err })
			}
		}
		full(errs.New(errs.DriveFull, "test", "", ""))
		start := time.Now()
		for range 3 {
			if _, err := c.write(context.Background(), make([]byte, 5000), storage.Standard); !errs.Is(err, errs.DriveFull) || time.Since(start) > 0 {
				t.Errorf("%v after %v", err, time.Since(start))
			}
		}
		var at atomic.Pointer[placement.Spaces]
		at.Store(c.spaces(func(int, topology.Drive) int64 { return 50 }))
		c.plane.cfg.Spaces = at.Load
		if err := c.plane.CheckCapacity(storage.Standard); !errs.Is(err, errs.DriveFull) {
			t.Errorf("want no room for the smallest objects either, got %v", err)
		}
		full(nil)
		time.Sleep(fullFor + time.Millisecond)
		if err := c.plane.CheckCapacity(storage.Standard); err != nil {
			t.Errorf("want room after the refusals have expired, got %v", err)
		}
		c.mustWrite(make([]byte, 5000))
	})
}
