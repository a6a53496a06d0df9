package model

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/status"
)

// prepareThreeZones is prepareOutage for a store with one range and three nodes, of which any may fail. It returns the
// machine that leads the range, and another one.
func (c *call) prepareThreeZones() (leader, other *machine, bucket string, err error) {
	s := c.site
	if len(s.machines) != 3 || !s.layout.expected.zone || s.damage.dataLost || c.limits[rangeRows] != 0 {
		return nil, nil, "", errSkip
	}
	st, bucket, err := c.prepareOutage()
	if err != nil {
		return nil, nil, "", err
	}
	i := slices.IndexFunc(s.machines, func(m *machine) bool { return m.hasRangeReplica(st, "leader") })
	if i < 0 || len(st.Groups) != 2 {
		return nil, nil, "", errSkip
	}
	return s.machines[i], s.machines[(i+1)%3], bucket, nil
}

func (m *machine) hasRangeReplica(st *status.Status, state string) bool {
	return slices.ContainsFunc(st.Groups, func(g status.Group) bool {
		return g.Role == "range" && slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Node == m.name && r.State == state })
	})
}

// distanceLeader checks the claim that a range leaves a leader that is far from its clients and from the majority.
func distanceLeader(c *call) error {
	if slices.ContainsFunc(c.site.drives(), func(d *disk) bool { return d.label != "" }) {
		return errSkip
	}
	far, near, bucket, err := c.prepareThreeZones()
	if err != nil {
		return err
	}
	c.setRules([]netsim.Rule{{From: "node:" + far.host, Latency: netsim.Duration(50 * time.Millisecond)}})
	defer c.setRules(nil)
	moved := eventually(20*time.Minute, func() bool { // longer than a node waits between two such moves
		for range 10 {
			_ = near.probe(bucket, near.name, 100) // only the load matters
		}
		st, err := c.site.status()
		return err == nil && !far.hasRangeReplica(st, "leader")
	})
	if c.count(FarLeader); !moved {
		c.refute(FarLeader, "%s still leads, 100 ms from the clients and the other nodes", far.name)
	}
	return nil
}

// returnSlowly checks the claim that a node is ready only when it has caught up, and that it does so over a slow link.
func returnSlowly(c *call) error {
	leader, m, bucket, err := c.prepareThreeZones()
	if err != nil {
		return err
	}
	const objects, size, bytesPerSecond = 200, 1000, 100_000
	m.stop()
	time.Sleep(takeoverTime)
	bodies := content(objects * size) // all different, so that a snapshot cannot compress them
	send := func(method string, length int) {
		for i := 0; i < objects && err == nil; i++ {
			_, err = c.site.send(request{method: method, via: leader, bucket: bucket, key: fmt.Sprint(i, probeSuffix), body: bodies[i*size:][:length]})
		}
	}
	send(http.MethodPut, size)
	time.Sleep(takeoverTime)
	c.setRules([]netsim.Rule{{To: "node:" + m.host, OneWay: true, Bandwidth: bytesPerSecond}})
	started := time.Now()
	m.start()
	ready := eventually(startTimeout, m.ready)
	took, least := time.Since(started), objects*size*time.Second/bytesPerSecond
	if c.count(FalseReady); err == nil && (!ready || took < least) {
		c.refute(FalseReady, "%s needs at least %v to catch up, and is ready after %v: %v", m.name, least, took, ready)
	}
	c.setRules(nil)
	send(http.MethodDelete, 0)
	return err
}
