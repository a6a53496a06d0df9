package multiraft

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestChurn adds and removes replicas of several groups on the same drives under load, while leaders change and calls
// are interrupted at random moments.
func TestChurn(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, churn)
}

func churn(t *testing.T) {
	const rounds = 15
	seed := seed(t)
	cfg := fastConfig()
	cfg.SnapshotEntries, cfg.TrailingLogs, cfg.ProposalsMax = 20, 8, 8
	c := newCell(t, memfs.New(), 5, cfg)
	const groups = 3
	load := map[topology.GroupID]*writers{}
	for g := topology.GroupID(1); g <= groups; g++ {
		c.birth(testGroup(g, 0, 1, 2))
		c.fill(g, 0, 50)
	}
	for g := range topology.GroupID(groups) {
		load[g+1] = c.writers(g+1, fmt.Sprint("w", g+1), 2)
	}
	var wg sync.WaitGroup
	for g := topology.GroupID(1); g <= groups; g++ {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(g)))
			next := uint64(100)
			within := func(fn func(ctx context.Context) error) error {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(1+rng.IntN(200))*time.Millisecond)
				defer cancel()
				return fn(ctx)
			}
			for range rounds {
				members, err := c.h.Members(g)
				if err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				voters := 0
				for _, m := range members {
					if m.Voter {
						voters++
					}
				}
				one := members[rng.IntN(len(members))]
				switch k := rng.IntN(10); {
				case k < 4 && len(members) < 5:
					d := rng.IntN(5)
					if slices.ContainsFunc(members, func(m topology.Replica) bool { return m.Drive == driveID(d) }) {
						continue
					}
					next++
					r := replicaOn(g, d, next)
					for range 1 + rng.IntN(8) {
						if within(func(ctx context.Context) error { return c.h.AddReplica(ctx, g, r) }) == nil {
							break
						}
					}
				case k < 8 && (voters > 3 || !one.Voter):
					for range 1 + rng.IntN(8) {
						if within(func(ctx context.Context) error { return c.h.RemoveReplica(ctx, g, one.ID) }) == nil {
							break
						}
					}
				default:
					_ = within(func(ctx context.Context) error { return c.h.TransferLeader(ctx, g, one.ID) })
				}
				time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond)
			}
		})
	}
	wg.Wait()
	for g := topology.GroupID(1); g <= groups; g++ {
		acked := load[g].stop()
		c.waitLeader(g)
		c.propose(g, "last")
		tape := c.tape(g)
		checkTape(t, tape, acked)
		if distinct(tape) < 51+len(acked) {
			t.Errorf("group %d: %d commands, %d acknowledged", g, len(tape), len(acked))
		}
	}
	// All data survives a restart.
	c.close()
	c.start()
	for g := topology.GroupID(1); g <= groups; g++ {
		c.waitLeader(g)
		checkTape(t, c.tape(g), load[g].acked)
	}
	c.close()
}
