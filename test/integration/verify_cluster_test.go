//go:build integration

package integration

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestVerifyDoesNotReportMovingReplicasAsDamaged verifies a new cluster on every node while its metadata spreads.
func TestVerifyDoesNotReportMovingReplicasAsDamaged(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, DrivesPerNode: 3, Seed: seed.Of(t), Plaintext: true, Logf: t.Logf})
		if err := cores.Start(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		defer end(t, c)
		var nodes sync.WaitGroup
		for _, n := range c.Nodes {
			nodes.Go(func() {
				for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(300 * time.Millisecond) {
					report, err := n.Process().(cores.Node).Core.Checker.Verify(t.Context(), false, nil)
					if err != nil {
						t.Errorf("want %s to verify the store, got %v", n.Name, err)
					}
					for _, p := range report.Problems {
						if p.Kind == verify.KindReplica {
							t.Errorf("want no problem with a replica, but %s reports after %v: %v", n.Name, time.Since(began), p)
						}
					}
				}
			})
		}
		nodes.Wait()
	})
}

func TestVerifyWithoutAQuorumEndsSoonAndFindsNoDamage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, DrivesPerNode: 1, Seed: seed.Of(t), Plaintext: true, Logf: t.Logf})
		testkit.Must(t, cores.Start(t.Context(), c))
		defer end(t, c)
		first := c.Nodes[0].Process().(cores.Node).Core
		time.Sleep(time.Minute) // the metadata spreads
		b := harness.MustMakeBucket(t, first, "bucket")
		for i := range 20 {
			testkit.Must(t, b.Put(t.Context(), fmt.Sprint(i), make([]byte, 5000)))
		}
		for _, n := range c.Nodes[1:] {
			n.Kill()
		}
		began := time.Now()
		report, err := first.Verify(t.Context(), false, func(p status.Progress) { t.Log(time.Since(began), p) })
		if took := time.Since(began); err != nil || report.Found == 0 || took > time.Minute {
			t.Errorf("got %d problems after %v (%v), want an incomplete result within a minute", report.Found, took, err)
		}
		for _, p := range report.Problems {
			if !p.Unchecked && p.Kind != verify.KindDrive {
				t.Errorf("want no damage, got %v", p)
			}
		}
	})
}
