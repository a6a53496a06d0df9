package rpc

import "cairn/storage/topology"

// Traffic returns the bytes in both directions on this client's connections to a node, without lanes: those of the
// class Bulk, and all others.
func (c *Client) Traffic(node topology.NodeID) (bulk, others int64) {
	for _, co := range c.all(node) {
		if co.key.class == Bulk {
			bulk += co.bytes.Load()
		} else {
			others += co.bytes.Load()
		}
	}
	return bulk, others
}
