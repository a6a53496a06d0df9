//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// awaitCondition waits until the status of a node has a condition with a part of a text, or no such condition for "".
func awaitCondition(t *testing.T, n *netcluster.Node, name, subject, text string) {
	t.Helper()
	wait.NoError(t, patience, func() error {
		time.Sleep(time.Second)
		all := coreAt(n).Status(t.Context()).Conditions
		i := slices.IndexFunc(all, func(c status.Condition) bool { return c.Name == name && c.Subject == subject })
		if (text == "" && i < 0) || (text != "" && i >= 0 && strings.Contains(all[i].Title+". "+all[i].Text, text)) {
			return nil
		}
		return fmt.Errorf("want %s:%s with %q at %s, got %+v", name, subject, text, n.Name, all)
	})
}

func TestTwoClustersRaiseAlarmsAndOnlyAnEmptyOneStopsServing(t *testing.T) {
	tier.Integration(t)
	for name, test := range map[string]struct{ plaintext, used, rolledBack bool }{
		"empty": {}, "empty without TLS": {plaintext: true}, "used": {used: true}, "rolled back": {used: true, rolledBack: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				keepFlag := func(cfg *config.Config) { cfg.ClusterInit = cfg.Node == "a1" }
				c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Plaintext: test.plaintext, Logf: t.Logf, Config: keepFlag})
				defer end(t, c)
				a, b, others := c.Nodes[0], c.Nodes[1], c.Nodes[1:]
				if test.rolledBack {
					testkit.Must(t, harness.MustOpen(t, harness.Options{FS: a.FS(), Dir: a.Dir, Zones: 1, DrivesPerZone: 1}).Close())
				}
				before := a.FS().KillClone()
				testkit.Must(t, cores.Start(t.Context(), c))
				time.Sleep(time.Minute) // until new data uses all nodes
				awaitSpread(t, c.Nodes...)
				var w written
				w.add(t, b)

				for _, n := range c.Nodes {
					n.Kill()
				}
				testkit.Must(t, a.FS().RemoveTree(a.Dir))
				if test.rolledBack {
					_, err := vfs.Clone(before, a.FS(), a.Dir, a.Dir, vfs.CloneSync)
					testkit.Must(t, err)
				}
				testkit.Must(t, a.Start(t.Context()))
				awaitReady(t, a)
				if test.used {
					_, err := harness.MakeBucket(t.Context(), coreAt(a), "other")
					testkit.Must(t, err)
				}

				testkit.Must(t, errors.Join(others[0].Start(t.Context()), others[1].Start(t.Context())))
				awaitReady(t, others...)
				time.Sleep(time.Minute) // longer than one meeting is remembered
				awaitCondition(t, a, "second-cluster", "a1", "of another cluster takes it for a member")
				awaitCondition(t, b, "second-cluster", "a1", "The node at a1:9002 belongs to another cluster")
				testkit.Excerpts(t)("! " + strings.Join(coreAt(b).Status(t.Context()).Warnings, "\n! "))
				awaitCondition(t, b, "node-away", "a1", "")
				if ready, admit := coreAt(a).Ready(), coreAt(a).AdmitClient(t.Context()); (ready == nil) != test.used || (admit == nil) != test.used {
					t.Errorf("want the second cluster to serve only if it has a bucket, got %v and %v", ready, admit)
				}
				testkit.Must(t, errors.Join(coreAt(b).Ready(), coreAt(b).AdmitClient(t.Context())))
				w.check(t, b)

				testkit.Must(t, a.Stop())
				stopped := time.Now()
				awaitCondition(t, b, "second-cluster", "a1", "")
				if took := time.Since(stopped); took > 10*time.Second {
					t.Errorf("the alarm ended %v after the second cluster, want it to end with the next call", took)
				}
			})
		})
	}
}

// A node of another cluster can get the address of one that is down. That is no second cluster of the same store.
func TestEmptyClusterServesAtTheAddressOfANodeWithAnotherName(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		name := "a1"
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Config: func(cfg *config.Config) {
			if cfg.Node == "a1" {
				cfg.Node, cfg.ClusterInit = name, true
			}
		}})
		defer end(t, c)
		a, b := c.Nodes[0], c.Nodes[1]
		for _, n := range c.Nodes {
			n.Kill()
		}
		name = "other"
		testkit.Must(t, errors.Join(a.FS().RemoveTree(a.Dir), a.Start(t.Context()), b.Start(t.Context())))
		time.Sleep(time.Minute)
		testkit.Must(t, coreAt(a).Ready())
		awaitCondition(t, b, "second-cluster", "a1", "")
	})
}
