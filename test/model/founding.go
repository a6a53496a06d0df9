package model

import (
	"net/http"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// foundSecondCluster starts an empty machine with cluster-init in place of the first one, while all are off. When the
// others return, both clusters must report that, and the empty one must not serve.
func foundSecondCluster(c *call) error {
	s := c.site
	if len(s.machines) < 3 {
		return errSkip
	}
	if _, _, err := c.prepareOutage(); err != nil {
		return err
	}
	first, others := s.machines[0], s.machines[1:]
	for _, m := range s.machines {
		m.stop()
	}
	empty := first.clone(s.shadow(s.network), first.host, func(*memfs.Mem) *memfs.Mem { return nil })
	for _, d := range empty.disks() {
		d.format()
	}
	empty.bootstrap = "cluster-init: true"
	defer s.startAndWait()
	defer empty.stop()
	if empty.start(); !eventually(startTimeout, empty.ready) {
		c.refute(SecondCluster, "want an empty machine with cluster-init to create a cluster while no other one runs. %s", empty.site.lastExit)
	}
	for _, m := range others {
		m.start()
	}
	time.Sleep(takeoverTime)
	c.count(SecondCluster)
	if _, err := s.send(request{method: http.MethodPut, via: empty, bucket: "second-cluster"}); err == nil || empty.ready() {
		c.refute(SecondCluster, "the empty second cluster on %s serves although the first one calls it", first.name)
	}
	for _, m := range []*machine{empty, others[0]} {
		var st status.Status
		err := m.runJSON(&st, "status")
		if !slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.Name == "second-cluster" }) {
			c.refute(SecondCluster, "want the status of %s to report a second cluster, got %v, %v", m.name, st.Warnings, err)
		}
	}
	return nil
}
