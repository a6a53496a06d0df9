package model

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/auth/sigv4"
	"cairn/server/admin"
	"cairn/storage/base/retry"
)

// failLinks checks that a node with faulty links does no more harm than a dead one, while concurrent clients work. It
// must not accept a revoked key, and must return without an operator.
func failLinks(c *call) error {
	s := c.site
	if !s.layout.expected.zone || s.damage.dataLost {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	var key admin.UserKey
	user := fmt.Sprint("user", c.ref.uniqueSize(0))
	if err := s.runJSON(&key, "user create", user, "--bucket", bucket, "--read-only"); err != nil {
		return err
	}
	list := request{method: http.MethodGet, bucket: bucket, keys: &sigv4.Keys{AccessKey: key.AccessKey, SecretKey: key.SecretKey}}
	accepts := func(m *machine) bool { _, err := s.send(list.through(m)); return err == nil }
	knowing := filter(s.machines, accepts) // they now have the key in memory

	name := oneOf(c, "firewall", "no-calls-in", "no-calls-out", "one-link", "mtu", "mtu-out", "no-calls-to-peer", "loss", flapping)
	end := c.beginLinkFault(name, c.choose(len(s.machines)))
	deadline := time.Now().Add(takeoverTime)
	var writers sync.WaitGroup
	for _, m := range s.machines { // only large transfers show a wrong MTU
		writers.Go(func() { _ = m.probe(bucket, "early-"+m.name, shardedBytes) })
	}
	var serving []*machine
	var failures []error
	writers.Go(func() {
		time.Sleep(time.Until(deadline))
		serving, failures = s.probeAll(bucket)
	})
	_ = burst(c) // the fault may keep it from creating its bucket
	writers.Wait()
	if c.count(ZoneOutage); len(failures) > 1 {
		c.refute(ZoneOutage, "the fault %s of one node stops %d nodes: %v", name, len(failures), failures)
	} else if _, err := serving[0].run("user disable", user); err == nil {
		for _, m := range filter(knowing, accepts) {
			c.violate(AccessReturned, "during the fault %s, %s accepts the key of a disabled user", name, m.name)
		}
	}
	end()
	if !eventually(progressTimeout, func() bool { _, failures = s.probeAll(bucket); return len(failures) == 0 }) {
		c.refute(ZoneOutage, "the fault %s has ended, but %v", name, failures)
	}
	return nil
}

// flapping is an isolation that comes and goes.
const flapping = "flapping"

func (c *call) beginLinkFault(name string, n int) (end func()) {
	faults := nodeFaults()
	faults["mtu-out"] = nodeFault{true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, MTU: 1400, OneWay: true}) }}
	faults["no-calls-to-peer"] = nodeFault{true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.peer, Firewall: true}) }}
	if name != flapping {
		begin, end := c.site.prepareFault(faults[name], n)
		begin()
		return end
	}
	begin, heal := c.site.prepareFault(faults["isolation"], n)
	ctx, stop := context.WithCancel(context.Background())
	intact, period := c.sim.Rules(), draw(c, time.Second, 2*time.Second, 4*time.Second)
	var flips sync.WaitGroup
	flips.Go(func() {
		for ctx.Err() == nil {
			begin()
			retry.Sleep(ctx, period)
			must(c.sim.Set(intact))
			retry.Sleep(ctx, period)
		}
	})
	return func() { stop(); flips.Wait(); heal() }
}

// probeAll writes and reads through all machines at the same time.
func (s *site) probeAll(bucket string) (serving []*machine, failures []error) {
	results := make([]error, len(s.machines))
	var probes sync.WaitGroup
	for i, m := range s.machines {
		probes.Go(func() { results[i] = m.probe(bucket, m.name, shardedBytes) })
	}
	probes.Wait()
	for i, err := range results {
		if err == nil {
			serving = append(serving, s.machines[i])
		} else {
			failures = append(failures, err)
		}
	}
	return serving, failures
}
