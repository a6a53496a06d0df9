//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestAWitnessKeepsItsLabel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		drives := []int{1, 1, witness}
		c := startMachines(t, machines(t, false, drives...))
		defer end(t, c)
		w := c.Nodes[2]
		awaitProtection(t, c.Nodes[0], "Any one machine")
		for _, configured := range []int{1, witness} {
			if err := w.Stop(); err != nil {
				t.Fatal(err)
			}
			drives[2] = configured
			if err := w.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(15 * time.Second) // a changed label would be recorded by now
			withShards, all := 0, coreAt(c.Nodes[0]).Controller.Topology().Drives
			for _, d := range all {
				if d.HoldsShards() {
					withShards++
				}
			}
			if len(all) != 3 || withShards != 2 {
				t.Fatalf("the store has recorded %v, want two drives for shards and a witness", all)
			}
		}
	})
}
