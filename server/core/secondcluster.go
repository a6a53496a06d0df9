package core

import (
	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage/topology"
)

// secondClusters returns a condition for each node name that another cluster uses too.
func (c *Core) secondClusters() (all []status.Trouble) {
	if c.node == nil {
		return nil
	}
	namesakes := map[topology.NodeID]conditions.Namesake{}
	for name, address := range c.node.client.Namesakes() {
		namesakes[name] = conditions.Namesake{Address: address}
	}
	for name, caller := range c.node.server.Namesakes() {
		namesakes[name] = conditions.Namesake{Caller: caller}
	}
	empty := c.checkNotSecondCluster() != nil
	for name, met := range namesakes {
		all = append(all, conditions.SecondCluster(name, met, empty))
	}
	return all
}

// checkNotSecondCluster returns an error while this store is empty and meets another cluster with one of its node
// names. That claim cannot be verified, so it never stops a store with data, and it has no lasting effect.
func (c *Core) checkNotSecondCluster() error {
	if c.node == nil || len(c.node.server.Namesakes())+len(c.node.client.Namesakes()) == 0 || !c.hasNoBuckets() {
		return nil
	}
	return &conditions.UnreadyError{Cause: status.SecondCluster}
}

// hasNoBuckets reports whether the copy of the system group on this node proves that the store is empty.
func (c *Core) hasNoBuckets() (none bool) {
	err := c.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) error {
		if _, err := sysstate.Store(r); err != nil { // a new copy is empty until it has caught up
			return err
		}
		buckets, err := sysstate.AllBuckets(r, 0, 1)
		none = len(buckets) == 0
		return err
	})
	return err == nil && none
}
