package core

import (
	"cmp"
	"context"
	"errors"
	"time"

	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Ready returns nil if the request of a client would succeed on this node: every part of the metadata has a leader, on
// any node, enough drives are up to store something durably, and this node has no reason of its own to reject requests.
func (c *Core) Ready() error {
	why := c.Controller.NotReady()
	if waits := c.Controller.AwaitsConversion(); waits != "" && why != "" {
		why = waits + " (" + why + ")"
	} else if waits != "" {
		why = waits
	}
	if why != "" {
		return errors.New(why)
	}
	if err := c.checkNotSecondCluster(); err != nil {
		return err
	}
	t, here := c.Controller.Topology(), map[topology.GroupID]bool{}
	for _, g := range c.Groups.Status() {
		if here[g.Group] = true; !g.Local && (c.node == nil || g.Leader == "") && !t.Merged(g.Group) {
			return &conditions.UnreadyError{Cause: status.NoLeader}
		}
	}
	if known := c.readiness.Load(); known == nil || known.version != t.Version {
		c.readiness.Store(&readiness{t.Version, cmp.Or(led(t, here), writable(t))})
	}
	if err := c.readiness.Load().err; err != nil {
		return err
	}
	return c.refusing()
}

// topologyWait limits how long a request waits for the first topology of a node.
const topologyWait = 5 * time.Second

// AwaitTopology returns nil once this node has the topology of a converted store, or Unavailable if that is not expected
// soon. A node without a copy of the system group starts with none. Requests must not begin until then, because all features
// assume at least topology.FormatOldest.
func (c *Core) AwaitTopology(ctx context.Context) error {
	const pause = 20 * time.Millisecond
	for waited := time.Duration(0); ; waited += pause {
		known := c.Controller.Topology().Version != 0
		why := c.Controller.AwaitsConversion()
		if known && why == "" {
			return nil
		}
		if waited >= topologyWait || c.Controller.AwaitSession(ctx) != nil || !retry.Sleep(ctx, pause) {
			why = cmp.Or(why, "this node has not received the cluster's topology yet: try again, or use another node")
			return errs.New(errs.Unavailable, "", "", why)
		}
	}
}

// AwaitConversion is AwaitTopology for background work, which waits without a limit. It returns false if ctx ends first.
func (c *Core) AwaitConversion(ctx context.Context) bool {
	select {
	case <-c.Controller.Converted():
		return true
	case <-ctx.Done():
		return false
	}
}

// AdmitClient is AwaitTopology for S3 requests. An excluded node, an empty second cluster or a waiting primary rejects
// them at once, so that clients try another node.
func (c *Core) AdmitClient(ctx context.Context) error {
	if c.Controller.Excluded() {
		return errs.New(errs.Unavailable, "", "", "this node is excluded because its network fails: use another node")
	}
	if c.Groups.Suspended() && len(c.Controller.AwaitedNodes()) > 0 { // the first test spares other requests a lock
		return errs.New(errs.Unavailable, "", "", "this node waits for the other machine: see 'cairn status'")
	}
	if err := c.checkNotSecondCluster(); err != nil {
		return errs.New(errs.Unavailable, "", "", err.Error())
	}
	return c.AwaitTopology(ctx)
}

// readiness is what a topology says about whether the store can serve requests.
type readiness struct {
	version uint64
	err     error
}

// led returns an error if a part of the metadata cannot have a leader. It checks only the groups that are on other
// nodes alone: about them, this node knows no more than what is recorded.
func led(t *topology.Topology, here map[topology.GroupID]bool) error {
	for _, g := range t.Groups {
		voters, down := 0, []string(nil)
		for _, r := range g.Replicas {
			if !r.Voter {
				continue
			}
			voters++
			if d := t.Drives[r.Drive]; d.State != topology.DriveActive {
				down = append(down, string(d.Node))
			}
		}
		if !here[g.ID] && voters > 0 && 2*len(down) >= voters {
			return &conditions.UnreadyError{Cause: status.NoMajority, Nodes: down}
		}
	}
	return nil
}

// writable returns an error if nothing can be stored durably, because no placement group of the default class has
// enough drives.
func writable(t *topology.Topology) error {
	groups := 0
	for _, pg := range t.PGs {
		if pg.Class != storage.Standard || pg.Closed {
			continue
		}
		groups++
		down := uint64(0)
		for i, id := range pg.Drives {
			if t.Drives[id].State != topology.DriveActive {
				down |= 1 << i
			}
		}
		if placement.Durable(t, &pg, down) {
			return nil
		}
	}
	if groups == 0 {
		return nil // they are being created
	}
	return &conditions.UnreadyError{Cause: status.TooFewDrives}
}

// nodeID returns the name of this process among the nodes.
func (c *Core) nodeID() topology.NodeID {
	if c.node == nil {
		return "node-1"
	}
	return c.node.self
}

// unsure returns why what this process knows about other nodes may be outdated, or "" if it is current.
func (c *Core) unsure() string {
	if c.Controller.InSession() {
		return ""
	}
	return cmp.Or(c.Controller.NotReady(), "no contact with the leader of the system group")
}
