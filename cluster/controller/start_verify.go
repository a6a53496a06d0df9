package controller

import (
	"context"
	"reflect"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A disk or memory error can damage single rows of a metadata replica. Most are found when they are used, and the
// replica is replaced. But a starting process needs the whole topology, and may read it from the damaged replica. So it
// first compares its replicas, and continues without the ones that are certainly damaged. The group replaces them like
// any stopped replica.

// verifySystemReplicas stops damaged copies of the system group in this process, and returns once it has a leader
// again.
func (c *Controller) verifySystemReplicas(ctx context.Context) error {
	type copied struct {
		id  topology.ReplicaID
		t   *topology.Topology
		err error
	}
	var all []copied
	err := c.cfg.Groups.EachReplica(topology.SystemGroup, func(id topology.ReplicaID, r pebble.Reader) error {
		t, err := sysstate.Topology(r)
		all = append(all, copied{id, t, err})
		return nil
	})
	if err != nil {
		return nil // one stopped meanwhile, and shows as such
	}
	stopped := false
	for _, a := range all {
		readable, same, others := 0, 0, 0
		for _, b := range all {
			switch {
			case b.err != nil:
			case a.err != nil:
				readable++
			case a.t.Version == b.t.Version && reflect.DeepEqual(a.t, b.t):
				same++ // a itself, too
			case a.t.Version == b.t.Version:
				others++
			}
		}
		why := a.err
		if a.err == nil && others > same {
			why = errs.New(errs.Corrupt, "start", string(a.id), "its rows differ from those of the other copies")
		}
		if why != nil && readable+others > 0 {
			c.stopDamagedReplica(a.id, why)
			stopped = true
		}
	}
	if !stopped {
		return nil
	}
	return c.waitLeaders(ctx, false)
}

// stopDamagedReplica stops a copy of the system group in this process. Its group replaces it.
func (c *Controller) stopDamagedReplica(id topology.ReplicaID, why error) {
	c.log.Error("a copy of the metadata is damaged, and is replaced from the others", "replica", id, "err", why)
	c.cfg.Groups.Distrust(id, why)
}
