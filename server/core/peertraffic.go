package core

// PeerTraffic calls report with the bytes that this node's requests have moved to and from each node of another zone,
// once for each purpose. The sum over all nodes contains each byte once.
func (c *Core) PeerTraffic(report func(peer, zone, purpose string, bytes int64)) {
	n := c.node
	if n == nil {
		return
	}
	for _, peer := range c.Controller.Topology().SortedNodes() {
		if peer.ID == n.self || peer.Zone == c.Controller.Zone() {
			continue
		}
		shards := n.shards.Traffic(peer.ID)
		bulk, metadata := n.client.Traffic(peer.ID)
		for purpose, bytes := range map[string]int64{"write": shards.Written, "read": shards.Read, "repair": shards.Background, "metadata": metadata, "other": bulk} {
			report(string(peer.ID), string(peer.Zone), purpose, bytes)
		}
	}
}
