package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// succeeds reports whether a joining machine takes the place of the node cur. The command names the outage that its
// proposer has judged, so it has no effect if the node has returned or got another successor since.
func (t *tx) succeeds(joining, cur *metapb.SysNode) bool {
	return t.cmd.Version >= uint32(topology.Format6) && joining.DownSinceMs != 0 && joining.DownSinceMs == cur.GetDownSinceMs() &&
		cur.State == uint32(topology.NodeDown) && len(cur.ExcludedFor) == 0 && !cur.Leaving && cur.Zone == joining.Zone &&
		t.now > max(cur.JoinedMs, cur.DownSinceMs) // the two machines differ in these times
}
