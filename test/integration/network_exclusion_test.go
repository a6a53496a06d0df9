//go:build integration

package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/links"
	"cairn/cluster/net/netsim"
	"cairn/cluster/raft/multiraft"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// exclusionTime is the documented time after which most zones serve despite faulty links.
const exclusionTime = 15 * time.Second

func beginSixDrives(t *testing.T, nodes int) *netcluster.Cluster {
	return begin(t, cores.Options{Zones: 3, NodesPerZone: nodes / 3, DrivesPerNode: 6 / nodes, Seed: seed.Of(t), Plaintext: true})
}

func setLinks(t *testing.T, c *netcluster.Cluster, rules ...netsim.Rule) {
	testkit.Must(t, c.Sim.Set(netsim.Rules{Rules: rules}))
}

// leadFrom moves the leader of a group to a zone.
func leadFrom(t *testing.T, c *netcluster.Cluster, g topology.GroupID, zone topology.Zone) {
	top := coreAt(c.Nodes[0]).Controller.Topology()
	replicas := top.Groups[g].Replicas
	to := replicas[slices.IndexFunc(replicas, func(r topology.Replica) bool { return r.Voter && top.Drives[r.Drive].Zone == zone })]
	wait.NoError(t, patience, func() (err error) {
		for _, n := range c.Nodes {
			if err = coreAt(n).Groups.TransferLeader(t.Context(), g, to.ID); err == nil {
				break
			}
		}
		return err
	})
}

// failingZones uses every node from now on, and returns the zones in which requests fail after exclusionTime.
func failingZones(ctx context.Context, c *netcluster.Cluster) map[topology.Zone]error {
	var clients sync.WaitGroup
	var mu sync.Mutex
	failing, body := map[topology.Zone]error{}, make([]byte, 140_000)
	for at := time.Duration(0); at <= exclusionTime+6*time.Second; at += 3 * time.Second {
		for _, n := range c.Nodes {
			clients.Go(func() {
				time.Sleep(at)
				ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
				defer cancel()
				b := harness.Bucket{Core: coreAt(n), Name: cores.Bucket}
				err := b.Put(ctx, string(n.Name), body)
				if err == nil {
					_, err = b.Get(ctx, string(n.Name))
				}
				mu.Lock()
				defer mu.Unlock()
				if err != nil && at >= exclusionTime {
					failing[n.Zone] = fmt.Errorf("after %v: %w", at, err)
				}
			})
		}
	}
	clients.Wait()
	return failing
}

func TestFaultyLinksLeaveTwoZonesServing(t *testing.T) {
	tier.Integration(t)
	// In the rules, "bad" is the faulty zone and "next" is one other zone.
	for name, rule := range map[string]netsim.Rule{
		"inbound":  {From: "!bad", To: "bad", Firewall: true},
		"outbound": {From: "bad", To: "!bad", Firewall: true},
		"one-way":  {From: "bad", To: "next", Firewall: true},
		"cut":      {From: "bad", To: "next", BlackHole: true},
		"mtu":      {From: "bad", To: "!bad", MTU: 1400},
		"loss":     {From: "bad", To: "!bad", Loss: 0.4},
		"flap":     {From: "bad", To: "!bad", BlackHole: true},
	} {
		for _, nodes := range []int{3, 6} {
			for _, role := range []string{"system", "range"} {
				t.Run(fmt.Sprintf("%s/%d/%s", name, nodes, role), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { checkLinkFault(t, rule, name == "flap", nodes, role == "system") })
				})
			}
		}
	}
}

// checkLinkFault lets the faulty zone lead either the system group or the range.
func checkLinkFault(t *testing.T, rule netsim.Rule, flaps bool, nodes int, leadsSystem bool) {
	c := beginSixDrives(t, nodes)
	defer end(t, c)
	zones := coreAt(c.Nodes[0]).Controller.Topology().Zones()
	system, firstRange := zones[0], zones[2]
	if leadsSystem {
		system, firstRange = zones[2], zones[1]
	}
	leadFrom(t, c, topology.SystemGroup, system)
	leadFrom(t, c, topology.FirstRange, firstRange)
	time.Sleep(3 * time.Second)
	places := strings.NewReplacer("bad", "zone:"+string(zones[2]), "next", "zone:"+string(zones[1]))
	rule.From, rule.To = places.Replace(rule.From), places.Replace(rule.To)
	setLinks(t, c, rule)
	t.Log("the fault begins at", time.Now())
	var flapping sync.WaitGroup
	flapping.Go(func() {
		for i := 0; flaps && i < 12; i++ {
			time.Sleep(2 * time.Second)
			setLinks(t, c, []netsim.Rule{rule}[:i%2]...)
		}
	})
	if failing := failingZones(t.Context(), c); len(failing) > 1 {
		t.Errorf("requests fail in %v, want at most one zone", failing)
	}
	flapping.Wait()
	c.Heal()
	awaitReady(t, c.Nodes...)
}

func TestExclusionIsReportedAndEndsWhenAnotherZoneFails(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginSixDrives(t, 3)
		defer end(t, c)
		good, bad := coreAt(c.Nodes[0]), c.Nodes[2]
		leadFrom(t, c, topology.SystemGroup, c.Nodes[0].Zone)
		link := fmt.Sprintf("from %s to %s", c.Nodes[0].Name, bad.Name)
		for cause, rule := range map[string]netsim.Rule{"MTU": {MTU: 8000}, "firewall": {Firewall: true}} {
			c.Heal()
			awaitReady(t, c.Nodes...)
			rule.To = "node:" + string(bad.Name)
			setLinks(t, c, rule)
			failingZones(t.Context(), c)
			explains := func(text string) bool { return strings.Contains(text, link) && strings.Contains(text, cause) }
			if err := coreAt(bad).Ready(); err == nil || coreAt(bad).Controller.InSession() || coreAt(bad).AdmitClient(t.Context()) == nil || good.Ready() != nil {
				t.Errorf("%s: the readiness is %v and %v, want only the excluded node to fail, without a session", cause, err, good.Ready())
			}
			if all := good.Status(t.Context()).Troubles; !slices.ContainsFunc(all, func(t status.Trouble) bool { return t.Name == "node-excluded" && explains(t.Text) }) {
				t.Errorf("status reports %+v, want the link %s and the cause %s", all, link, cause)
			}
			d, err := good.Diagnose(t.Context(), status.DoctorQuery{Quick: true}, func(string) {})
			if !slices.ContainsFunc(d.Findings, func(f status.DoctorFinding) bool { return explains(f.Text) }) {
				t.Errorf("doctor finds %+v (%v), want the link %s and the cause %s", d.Findings, err, link, cause)
			}
		}
		c.Heal()
		time.Sleep(3 * time.Second)
		c.Nodes[1].Kill()
		time.Sleep(8 * time.Second)
		if excluded := links.Excluded(good.Controller.Topology()); len(excluded) > 0 {
			t.Errorf("%v is still excluded after another zone has failed, want it readmitted early", excluded)
		}
	})
}

func TestSlowLinksExcludeNoNode(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginSixDrives(t, 3)
		defer end(t, c)
		setLinks(t, c, netsim.Rule{From: "zone:" + string(c.Nodes[2].Zone), Bandwidth: 256 << 10, Latency: netsim.Duration(50 * time.Millisecond), Loss: 0.01})
		var clients sync.WaitGroup
		defer clients.Wait()
		for range 4 {
			clients.Go(func() { failingZones(t.Context(), c) })
		}
		for range 40 {
			time.Sleep(time.Second)
			if excluded := links.Excluded(coreAt(c.Nodes[0]).Controller.Topology()); len(excluded) > 0 {
				t.Fatalf("%v is excluded, want no exclusion for a slow link", excluded)
			}
		}
	})
}

func TestLinksThatNoExclusionCoversAreReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginSixDrives(t, 3)
		defer end(t, c)
		setLinks(t, c, netsim.Rule{MTU: 8000})
		failingZones(t.Context(), c)
		all := coreAt(c.Nodes[0]).Status(t.Context()).Troubles
		if !slices.ContainsFunc(all, func(t status.Trouble) bool { return t.Name == "link-failing" && strings.Contains(t.Text, "MTU") }) {
			t.Errorf("status reports %+v, want a failing link with advice about the MTU", all)
		}
		c.Heal()
		awaitReady(t, c.Nodes...)
	})
}

func TestFailedDriveDoesNotKeepAHalfReachableZoneIn(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginSixDrives(t, 3)
		defer end(t, c)
		top := coreAt(c.Nodes[0]).Controller.Topology()
		// The zone with the fewest voters gets the firewall, so that the others keep a majority without the drive.
		voters := func(n *netcluster.Node) (count int) {
			for _, g := range top.Groups {
				for _, r := range g.Replicas {
					if r.Voter && top.Drives[r.Drive].Node == n.Name {
						count++
					}
				}
			}
			return count
		}
		nodes := slices.SortedFunc(slices.Values(c.Nodes), func(a, b *netcluster.Node) int { return voters(a) - voters(b) })
		bad, weak := nodes[0], nodes[2]
		dir := driveDirOf(weak)
		testkit.Must(t, weak.Stop())
		testkit.Must(t, weak.FS().Rename(dir, dir+".gone"))
		testkit.Must(t, weak.Start(t.Context()))
		time.Sleep(10 * time.Second)
		leadFrom(t, c, topology.FirstRange, bad.Zone)
		setLinks(t, c, netsim.Rule{To: "node:" + string(bad.Name), Firewall: true})
		if failing := failingZones(t.Context(), c); len(failing) > 1 {
			t.Errorf("requests fail in %v, want at most one zone", failing)
		}
		c.Heal()
	})
}

// Two zones cannot be excluded together.
func TestUnreachableNodeHandsOverWithoutAnExclusion(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginSixDrives(t, 6)
		defer end(t, c)
		zones := coreAt(c.Nodes[0]).Controller.Topology().Zones()
		leadFrom(t, c, topology.SystemGroup, zones[0])
		leadFrom(t, c, topology.FirstRange, zones[2])
		time.Sleep(3 * time.Second)
		leads := func(g topology.GroupID) func(*netcluster.Node) bool {
			return func(n *netcluster.Node) bool {
				return slices.ContainsFunc(coreAt(n).Groups.Status(), func(st multiraft.GroupStatus) bool { return st.Group == g && st.Local })
			}
		}
		bad := c.Nodes[slices.IndexFunc(c.Nodes, leads(topology.FirstRange))]
		good := c.Nodes[slices.IndexFunc(c.Nodes, leads(topology.SystemGroup))]
		other := c.Nodes[slices.IndexFunc(c.Nodes, func(n *netcluster.Node) bool { return n.Zone == zones[1] })]
		b := harness.Bucket{Core: coreAt(good), Name: cores.Bucket}
		testkit.Must(t, b.Put(t.Context(), "key", []byte("tiny")))
		setLinks(t, c, netsim.Rule{To: "node:" + string(bad.Name), Firewall: true}, netsim.Rule{To: "node:" + string(other.Name), Firewall: true})
		time.Sleep(exclusionTime)
		for range 10 {
			if _, err := b.Get(t.Context(), "key"); err != nil || leads(topology.FirstRange)(bad) {
				t.Fatalf("the unreachable node still leads, or the read fails: %v", err)
			}
			time.Sleep(5 * time.Second)
		}
		c.Heal()
	})
}
