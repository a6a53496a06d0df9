//go:build integration

package integration

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/server/events/target"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/wait"
)

func TestEveryNodeShowsTheErrorOfAFailingService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Tune: func(tune *core.Tuning) {
			tune.OpenTarget = func(*metapb.SysTarget) (target.Target, error) {
				if broken.Load() {
					return nil, errors.New("the broker is down")
				}
				return &inbox{first: map[string][]string{}, seen: map[string]int{}}, nil
			}
		}})
		ctx, first := t.Context(), coreAt(c.Nodes[0])
		hook := &metapb.SysTarget{Name: "hooks", Kind: "webhook", Settings: []*metapb.KV{{Name: "url", Value: "http://127.0.0.1:1/"}}}
		rules := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
			Id: "rule", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::hooks", Events: []string{"s3:ObjectCreated:*"},
		}}}
		err := errors.Join(first.Events.AddTarget(ctx, hook, nil, false),
			first.Objects.PutBucketNotification(ctx, harness.Account, cores.Bucket, rules))
		broken.Store(true)
		if err := errors.Join(err, harness.Bucket{Core: first, Name: cores.Bucket}.Put(ctx, "key", nil)); err != nil {
			t.Fatal(err)
		}
		for _, state := range []string{"failing", "active"} {
			for _, n := range c.Nodes {
				wait.Until(t, patience, "event delivery is "+state+" and shows its last error", func() bool {
					return slices.ContainsFunc(coreAt(n).Workers(ctx), func(w status.Worker) bool {
						return w.Name == "event delivery" && w.State == state && w.LastRun != nil &&
							w.LastErrorAt != nil && strings.Contains(w.LastError, "the broker is down")
					})
				})
			}
			broken.Store(false)
		}
		wait.Until(t, patience, "no service of a healthy cluster is failing", func() bool {
			return !slices.ContainsFunc(first.Workers(ctx), func(w status.Worker) bool { return w.State == "failing" })
		})
		wantPurposes(t, first.Workers(ctx))
		c.Nodes[2].Kill()
		all := first.Workers(ctx)
		if last := all[len(all)-1]; last.State != "unknown" || last.LastError != "the node is unreachable" {
			t.Errorf("the row of a dead node is %+v, want the state unknown and a reason", last)
		}
		if err := c.Nodes[2].Start(ctx); err != nil {
			t.Fatal(err)
		}
		awaitReady(t, c.Nodes...)
		end(t, c)
	})
}

func wantPurposes(t *testing.T, workers []status.Worker) {
	t.Helper()
	purposes := status.WorkerPurposes()
	for _, w := range workers {
		if w.Node == workers[0].Node && purposes[w.Name] == "" {
			t.Errorf("add %q to status.WorkerPurposes", w.Name)
		}
	}
}
