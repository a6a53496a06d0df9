package overview

import (
	"testing"

	"cairn/storage/topology"
)

// The root credentials of most nodes are the correct ones, and a node that does not report its
// credentials is no stranger.
func TestNodesWithOtherRootCredentialsAreReported(t *testing.T) {
	got := NodesWithOtherRoot(map[topology.NodeID]*NodeReport{"a": {Root: "x"}, "b": {Root: "y"}, "c": {Root: "x"}, "old": {}})
	if len(got) != 1 || got[0].Node != "b" {
		t.Errorf("got %+v, want only node b", got)
	}
}
