package core

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/storage/topology"
)

// secondClusters returns the text of the condition second-cluster for each node name that another cluster uses too.
func (c *Core) secondClusters() map[topology.NodeID]string {
	if c.node == nil {
		return nil
	}
	all := map[topology.NodeID]string{}
	for name, address := range c.node.client.Namesakes() {
		all[name] = fmt.Sprintf("The node at %s belongs to another cluster", address)
	}
	for name, caller := range c.node.server.Namesakes() {
		all[name] = fmt.Sprintf("Node %s of another cluster takes it for a member", caller)
	}
	effect := "Clients may reach two stores"
	if c.checkNotSecondCluster() != nil {
		effect = "This store is empty, so it serves no requests"
	}
	for name, cause := range all {
		all[name] = fmt.Sprintf(`%s. %s. If node %s was emptied or rolled back, stop it: see "A second cluster" in docs/failures.md`,
			cause, effect, name)
	}
	return all
}

// checkNotSecondCluster returns an error while this store is empty and meets another cluster with one of its node
// names. That claim cannot be verified, so it never stops a store with data, and it has no lasting effect.
func (c *Core) checkNotSecondCluster() error {
	if c.node == nil || len(c.node.server.Namesakes())+len(c.node.client.Namesakes()) == 0 || !c.hasNoBuckets() {
		return nil
	}
	return errors.New("this store is empty, and another cluster uses one of its node names: run 'cairn status' on this node")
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
