//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wan"
)

// linkFault is a state of the links of one zone.
type linkFault struct {
	name     string
	in, out  wan.Conditions
	oneLink  bool // the link to one of the other zones stays intact
	flapping bool // the fault comes and goes every few seconds
	harmless bool // all zones must go on serving, not only a majority
}

func linkFaults() []linkFault {
	cut, firewall := wan.Conditions{Loss: 1}, wan.Conditions{BlockedPort: clusterPort}
	mtu, loss := wan.Conditions{MaxPacket: 1400}, wan.Conditions{Loss: 0.25, Delay: 5 * time.Millisecond}
	slow := wan.Conditions{Mbit: 10, Delay: 50 * time.Millisecond}
	return []linkFault{
		{name: "a firewall for incoming connections", in: firewall},
		{name: "a firewall for outgoing connections", out: firewall},
		{name: "a wrong MTU", in: mtu, out: mtu},
		{name: "a wrong MTU for incoming packets", in: mtu},
		{name: "packet loss", in: loss, out: loss},
		{name: "one cut link", in: cut, out: cut, oneLink: true},
		{name: "flapping links", in: cut, out: cut, flapping: true},
		{name: "slow links", in: slow, out: slow, harmless: true},
	}
}

// TestLinkFaultsLeaveAMajorityServing gives real TCP each fault once, in random order, at the leader's zone or another.
// With CAIRN_TORTURE, it goes on for that long. The clients and the final checks are those of TestTorture.
func TestLinkFaultsLeaveAMajorityServing(t *testing.T) {
	tier.Release(t)
	t.Setenv(networkIn, "namespaces")
	if wired(t) {
		return
	}
	length, s := tortureDuration(t), seed.Of(t)
	x := startTortureCluster(t, s)
	stop := x.clients(s)
	defer stop()

	faults := linkFaults()
	x.rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for i := 0; i < len(faults) || time.Since(x.began) < length; i++ {
		zones := x.zonesFromLeader()
		leader := zones[0]
		if (i+i/len(faults))%2 == 1 {
			slices.Reverse(zones)
		}
		fault := faults[i%len(faults)]
		x.note("zone %s gets %s; zone %s leads", zones[0], fault.name, leader)
		x.checkDuring(fault, zones)
		x.note("the links are repaired")
		for _, m := range x.all {
			m.waitReady(changeMax)
		}
		x.whole()
	}
	stop()
	x.checkAfterFaults()
}

// zonesFromLeader returns all zones, beginning with the one that leads the system group.
func (x *torment) zonesFromLeader() []string {
	x.t.Helper()
	zones := []string{"a", "b", "c"}
	x.until("the system group has a leader", clusterMax, func(s *status.Status) string {
		for _, g := range s.Groups {
			for _, r := range g.Replicas {
				if i := slices.Index(zones, r.Zone); g.Role == "system" && r.State == "leader" && i >= 0 {
					zones[0], zones[i] = zones[i], zones[0]
					return ""
				}
			}
		}
		return "no replica leads"
	})
	return zones
}

func (x *torment) hostsIn(zones ...string) (hosts []*wan.Host) {
	for _, m := range x.all {
		if slices.Contains(zones, m.zone) {
			hosts = append(hosts, x.wires.hosts[m.name])
		}
	}
	return hosts
}

// applyLinkFault affects the first of the zones until heal is called.
func (x *torment) applyLinkFault(fault linkFault, zones []string) (heal func()) {
	inside, outside := x.hostsIn(zones[0]), x.hostsIn(zones[1:]...)
	if fault.oneLink {
		outside = x.hostsIn(zones[1])
	}
	var flips <-chan time.Time
	if fault.flapping {
		flips = time.Tick(time.Duration(1000+x.rnd.IntN(3000)) * time.Millisecond)
	}
	healed := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		defer x.wires.links.SetBetween(inside, outside, wan.Conditions{})
		for now, next := fault, (linkFault{}); ; now, next = next, now {
			x.wires.links.Set(outside, inside, now.in)
			x.wires.links.Set(inside, outside, now.out)
			select {
			case <-healed:
				return
			case <-flips:
			}
		}
	})
	return func() { close(healed); running.Wait() }
}

// checkDuring applies a fault, and expects enough zones to serve every request that begins after stallFails.
func (x *torment) checkDuring(fault linkFault, zones []string) {
	x.t.Helper()
	defer x.applyLinkFault(fault, zones)()
	time.Sleep(stallFails)
	errs := make([]error, len(x.all))
	var probes sync.WaitGroup
	for i, m := range x.all {
		probes.Go(func() { errs[i] = x.probeAllSizes(m) })
	}
	probes.Wait()
	failing := map[string]bool{}
	for i, m := range x.all {
		if errs[i] != nil {
			failing[m.zone] = true
		}
	}
	allowed := 1
	if fault.harmless {
		allowed = 0
	}
	if len(failing) > allowed {
		x.t.Errorf("with %s at zone %s, %d zones fail, expected at most %d:\n%v", fault.name, zones[0], len(failing), allowed, errors.Join(errs...))
	}
}

// probeAllSizes writes and reads an inline, a replicated and an erasure-coded object through a node, without retries.
func (x *torment) probeAllSizes(m *member) error {
	ctx, cancel := context.WithTimeout(x.t.Context(), requestIn)
	defer cancel()
	client := m.once()
	for _, size := range []int64{100, 16_000, 2 << 20} {
		// A key is never reused, because a write that has timed out may still take effect.
		unique := time.Now().UnixNano()
		key, want := fmt.Sprintf("probe/%s/%d", m.name, unique), noiseBytes(uint64(unique), size)
		if _, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: &x.bucket, Key: &key, Body: bytes.NewReader(want)}); err != nil {
			return fmt.Errorf("%s cannot write %d bytes: %w", m.name, size, err)
		}
		got, err := get(ctx, client, x.bucket, key)
		if code(err) == "NoSuchKey" || err == nil && !bytes.Equal(got, want) {
			x.t.Errorf("%s returns %d bytes and %v for %s, expected what it has just written", m.name, len(got), err, key)
		}
		if err != nil {
			return fmt.Errorf("%s cannot read %d bytes: %w", m.name, size, err)
		}
	}
	return nil
}
