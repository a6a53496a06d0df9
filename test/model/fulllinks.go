package model

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"cairn/cluster/net/netsim"
)

// fillLinks checks that slow links only make a cluster slow. Parallel clients of one node need far more time than any
// timeout, and none of their requests may fail.
func fillLinks(c *call) error {
	const clients, objectBytes = 10, 2 << 20
	s := c.site
	if !s.layout.cluster || !s.layout.expected.zone || s.damage.dataLost {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	via, ok := pick(c, s.running())
	if !ok {
		return errSkip
	}
	mbit, delay := oneOf[int64](c, 10, 20), oneOf(c, time.Millisecond, 50*time.Millisecond)
	c.setRules([]netsim.Rule{{From: "zone:" + s.name, To: "zone:" + s.name, Bandwidth: mbit * 125_000, Latency: netsim.Duration(delay)}})
	failures := make([]error, clients)
	var wg sync.WaitGroup
	for i := range failures {
		wg.Go(func() { failures[i] = via.probe(bucket, fmt.Sprint(via.name, "-", i), objectBytes) })
	}
	wg.Wait()
	c.setRules(nil)
	s.affect(s.drives()...) // a write need not wait for its last shard
	if c.count(SlowLinkFails); errors.Join(failures...) != nil {
		c.refute(SlowLinkFails, "links have %d Mbit/s and a delay of %v, and %v", mbit, delay, errors.Join(failures...))
	}
	return nil
}
