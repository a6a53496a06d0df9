package overview

import (
	"slices"
	"sync"
	"time"

	"cairn/server/status"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// loadAgeMax limits the effect of writes and removals that happen to leave all counters as they were.
const loadAgeMax = time.Minute

// LoadCache keeps the sizes of the placement groups while no drive reports a change, so that the status of an idle
// store asks no drive for them. The zero value is ready for concurrent use.
type LoadCache struct {
	mu      sync.Mutex
	version uint64  // of the topology
	held    []int64 // the shards and bytes of each drive, from before the measurement
	at      time.Time
	load    placement.Load
}

// Get returns the result of measure, or an earlier one in which every drive has responded. Callers must not change it.
func (c *LoadCache) Get(t *topology.Topology, drives []status.Drive, measure func() placement.Load) placement.Load {
	var held []int64
	for i := range drives {
		held = append(held, drives[i].Shards, drives[i].BytesLive)
	}
	c.mu.Lock()
	load, current := c.load, c.version == t.Version && slices.Equal(c.held, held) && time.Since(c.at) < loadAgeMax
	c.mu.Unlock()
	if current {
		return load
	}
	load = measure()
	for id, d := range t.Drives {
		if _, responded := load.Sizes[id]; !responded && d.State == topology.DriveActive && d.HoldsShards() {
			return load
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version, c.held, c.at, c.load = t.Version, held, time.Now(), load
	return load
}
