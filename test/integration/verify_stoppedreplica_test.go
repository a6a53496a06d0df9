//go:build integration

package integration

import (
	"testing"

	"cairn/cluster/raft/multiraft"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// The node of a stopped replica no longer knows the members, and has nothing to hash, so it responds first.
func TestStoppedReplicaCountsAsAVoterWhicheverNodeRespondsFirst(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, true, 1, 1, 1))
		defer end(t, c)
		awaitCopies(t, c)
		stopSystemReplica(c.Nodes[2])
		for _, n := range c.Nodes {
			all, err := coreAt(n).Checker.Router.Contents(t.Context(), topology.SystemGroup)
			testkit.Must(t, err)
			stopped := 0
			for _, r := range all {
				if r.State == multiraft.ReplicaFailed && r.Member && r.Voter {
					stopped++
				}
			}
			if stopped != 1 {
				t.Errorf("%s compares %+v, want one stopped voter among them", n.Name, all)
			}
		}
	})
}
