//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// identityOf is what a node's file says now.
func identityOf(t *testing.T, n *netcluster.Node) *pki.Identity {
	t.Helper()
	f, err := n.FS().Open(path.Join(n.Dir, "node.pem"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.Decode(b)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// rotate replaces the authority, asked of one node after the other until one can.
func rotate(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	wait.NoError(t, time.Minute, func() error {
		err := errors.New("no node runs")
		for _, n := range c.Nodes {
			if p, ok := n.Process().(cores.Node); ok {
				err = p.Core.RotateAuthority(t.Context())
				if err == nil || errs.Is(err, errs.Conflict) { // begun, also if the answer was lost
					return nil
				}
			}
		}
		return err
	})
}

// cutPowerDuringCAChange takes the power of all nodes at once, and gives it back to each after a while of its own, but to one zone
// only once the others serve: they have a majority, and need each other for it.
func cutPowerDuringCAChange(t *testing.T, c *netcluster.Cluster, rnd *rand.Rand, old pki.Pin) {
	t.Helper()
	changed := 0
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		if identityOf(t, n).Pin() != old {
			changed++
		}
	}
	dark := c.Nodes[rnd.IntN(len(c.Nodes))].Zone
	t.Logf("all lose their power, and %d have certificates of the new authority; zone %s gets it back last", changed, dark)
	start := func(inDark bool) {
		var wg sync.WaitGroup
		for _, n := range c.Nodes {
			pause := time.Duration(rnd.IntN(5)) * time.Second
			if (n.Zone == dark) != inDark {
				continue
			}
			wg.Go(func() {
				time.Sleep(pause)
				if err := n.Start(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	start(false)
	wait.NoError(t, time.Minute, func() error {
		for _, n := range c.Nodes {
			if p, runs := n.Process().(cores.Node); runs {
				if err := p.Core.Ready(); err != nil {
					return fmt.Errorf("%s does not serve without zone %s: %w", n.Name, dark, err)
				}
			}
		}
		return nil
	})
	start(true)
}

// awaitNewAuthority waits until all nodes have certificates of another authority than the old one, and none trusts the
// old one.
func awaitNewAuthority(t *testing.T, c *netcluster.Cluster, old pki.Pin) {
	t.Helper()
	wait.NoError(t, patience, func() error {
		for _, n := range c.Nodes {
			core := n.Process().(cores.Node).Core
			if err := core.Ready(); err != nil {
				return fmt.Errorf("%s is not ready: %w", n.Name, err)
			}
			if a := core.Controller.Topology().Authority; a == nil || len(a.Before) > 0 {
				return fmt.Errorf("%s knows of no end: %+v", n.Name, a)
			}
			if identityOf(t, n).Pin() == old {
				return fmt.Errorf("%s has a certificate of the old authority", n.Name)
			}
		}
		return nil
	})
}

// TestTheAuthorityIsReplaced while nodes lose their power and are cut off at random moments, and all lose their power
// at once. In the end all are together, and no node trusts the old authority. (After such a power cut nodes that had
// new certificates already were refused by those that knew of no new authority.)
func TestTheAuthorityIsReplaced(t *testing.T) {
	tier.Integration(t)
	seed := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed})
		defer end(t, c)
		rnd := rand.New(rand.NewPCG(seed, 1))
		const stolen = 3
		before := identityOf(t, c.Nodes[stolen])
		body := linear.Value(1).Body()
		if err := c.Stores()[0].Put(t.Context(), "before", body, linear.Condition{}); err != nil {
			t.Fatal(err)
		}

		rotate(t, c)
		for range 1 + rnd.IntN(3) {
			if rnd.IntN(3) == 0 {
				ctx, calm := context.WithTimeout(t.Context(), time.Duration(rnd.IntN(15))*time.Second)
				if err := c.Disturb(ctx, netcluster.Trouble{DownMax: 2, Every: 2 * time.Second, Lasts: 3 * time.Second}); err != nil {
					t.Error(err)
				}
				calm()
			}
			time.Sleep(time.Duration(rnd.IntN(1<<rnd.IntN(12))) * time.Millisecond) // most is done in a few milliseconds
			cutPowerDuringCAChange(t, c, rnd, before.Pin())
		}
		awaitNewAuthority(t, c, before.Pin())
		for _, n := range c.Nodes {
			if got, err := c.Stores(n)[0].Get(t.Context(), "before"); err != nil || string(got) != string(body) {
				t.Errorf("%s reads: %v", n.Name, err)
			}
		}
		// Whoever has an old certificate gets in nowhere, and no new one.
		host := c.Net.Host(netsim.Place{Node: "x", Zone: "a"})
		defer host.Kill()
		for _, n := range c.Nodes {
			if _, err := (rpc.Dialer{Dial: host.Dial}).Renew(t.Context(), before, []string{n.Address}); !errs.Is(err, errs.Foreign) {
				t.Errorf("%s renews a certificate of the old authority: %v", n.Name, err)
			}
		}
	})
}

// TestANodeIsAwayWhileTheAuthorityIsReplaced: the others go on without it and keep the old authority for it alone, and
// it gets its certificate when it comes back.
func TestANodeIsAwayWhileTheAuthorityIsReplaced(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t)})
		defer end(t, c)
		away, old := c.Nodes[4], identityOf(t, c.Nodes[4]).Pin()
		away.Kill()
		rotate(t, c)
		time.Sleep(time.Minute) // the old authority must stay
		first := c.Nodes[0].Process().(cores.Node).Core
		wait.NoError(t, patience, func() error {
			if a := first.Controller.Topology().Authority; a == nil || !a.OnlyRenews || !slices.Equal(a.Waiting, []topology.NodeID{away.Name}) {
				return fmt.Errorf("authority %+v, want one that waits only for %s", a, away.Name)
			}
			return nil
		})
		if said := strings.Join(first.Status(t.Context()).Warnings, "\n"); !strings.Contains(said, "cairn cluster leave "+string(away.Name)) {
			t.Errorf("status does not say what it waits for:\n%s", said)
		}
		if err := away.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitNewAuthority(t, c, old)
		old = identityOf(t, away).Pin()
		rotate(t, c) // and once more
		awaitNewAuthority(t, c, old)
	})
}

// TestTheAuthorityIsRecordedAgain: the system group is set back to the first authority, as when what was left of it is
// recovered. The nodes, which all have certificates of the second one, record that again.
func TestTheAuthorityIsRecordedAgain(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t)})
		defer end(t, c)
		ctl, old := c.Nodes[1].Process().(cores.Node).Core.Controller, identityOf(t, c.Nodes[1]).Pin()
		first, err := ctl.CA()
		if err != nil {
			t.Fatal(err)
		}
		rotate(t, c)
		time.Sleep(time.Minute)
		awaitNewAuthority(t, c, old)
		second, err := ctl.CA()
		if err != nil {
			t.Fatal(err)
		}
		if err := ctl.ReplaceCA(t.Context(), first, second); err != nil {
			t.Fatal(err)
		}
		if err := ctl.PauseMoves(t.Context(), true); err != nil { // a topology that tells of it
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wait.Until(t, patience, "the second authority is recorded", func() bool {
			got, err := ctl.CA()
			return err == nil && bytes.Equal(got, second)
		})
		awaitNewAuthority(t, c, old)
	})
}

// TestTheAuthorityIsRecordedAgainFromTheMiddle: the authority was replaced twice. Then the system group is set back to
// the middle of the first time, as when an old copy of it is recovered. The nodes, which have certificates of the third
// authority, can't get those that the group waits for, and record the third one.
func TestTheAuthorityIsRecordedAgainFromTheMiddle(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t)})
		defer end(t, c)
		ctl, old := c.Nodes[1].Process().(cores.Node).Core.Controller, identityOf(t, c.Nodes[1]).Pin()
		first, err := ctl.CA()
		if err != nil {
			t.Fatal(err)
		}
		var second pki.Record
		for i := range 2 {
			before := identityOf(t, c.Nodes[1]).Pin()
			rotate(t, c)
			time.Sleep(time.Minute)
			awaitNewAuthority(t, c, before)
			if i == 0 {
				second, _ = identityOf(t, c.Nodes[1]).Ahead()
			}
		}
		third, err := ctl.CA()
		if err == nil {
			err = ctl.ReplaceCA(t.Context(), first, third)
		}
		if err == nil {
			err = ctl.RotateAuthority(t.Context(), second, first)
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wait.Until(t, patience, "the third authority is recorded", func() bool {
			got, err := ctl.CA()
			return err == nil && bytes.Equal(got, third)
		})
		awaitNewAuthority(t, c, old)
		rotate(t, c) // nothing is in the way
		wait.Until(t, patience, "a fourth authority is recorded", func() bool {
			got, err := ctl.CA()
			return err == nil && !bytes.Equal(got, third)
		})
	})
}
