//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/s3api"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestNodeLeavesOnlyAfterItsAuditRecordsAreDelivered(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 4, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true})
		first, last, name := c.Nodes[0].Process().(cores.Node).Core, c.Nodes[3].Process().(cores.Node).Core, c.Nodes[3].Name
		defer func() { testkit.Must(t, c.Close()) }()
		blocked := c.Nodes[3].Dir + "/audit.log" // a directory of this name cannot take records
		testkit.Must(t, c.Nodes[3].FS().MkdirAll(blocked, 0o700))
		testkit.Must(t, first.Audit.SetTrail(t.Context(), status.Trail{File: true}))
		testkit.Must(t, last.Audit.Record(&s3api.Call{Service: "s3", Operation: "GetObject", Received: time.Now(), Account: harness.Account}))
		_, err := first.Leave(t.Context(), status.RemovalTarget{Node: string(name)}, true, true)
		testkit.Must(t, err)
		removed := func() bool { return first.Controller.Topology().Nodes[name].State == topology.NodeRemoved }
		wait.Until(t, 10*time.Minute, "the empty node rejects requests", func() bool { return removed() || last.Audit.Admit() != nil })
		time.Sleep(20 * time.Second)
		if r := first.Status(t.Context()).Removals; removed() || len(r) != 1 || !strings.Contains(r[0].Why, "audit records") {
			t.Fatalf("the removal must wait for the audit records, and say so: %+v", r)
		}
		testkit.Must(t, c.Nodes[3].FS().Remove(blocked))
		wait.Until(t, 5*time.Minute, "the node is removed", removed)
		if got := last.Audit.Here().Delivered; got != 1 {
			t.Errorf("%d records were delivered, want 1", got)
		}
	})
}
