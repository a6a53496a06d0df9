package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
)

// leading is since when a group is led here.
type leading struct {
	term  uint64
	since time.Time
}

// tendNode maintains the local part of a group: replicas that are lost or were replaced and, if this node leads the
// group, all its replicas.
func (c *Controller) tendNode(ctx context.Context, st multiraft.GroupStatus) {
	if !c.connected() {
		return
	}
	for _, r := range st.Replicas {
		if rec, ok := c.recordedReplica(c.Topology(), st.Group, r.ID); ok && !rec.Lost && !r.Drive.IsZero() {
			_, open := c.slotOf(r.Drive)
			if c.isLost(rec, c.fares(&r), open) {
				c.reportLost(ctx, st.Group, r.ID, r.Err)
			}
		}
	}
	if !st.Local {
		delete(c.groups.leading, st.Group)
		c.sweepStrays(ctx, st)
		return
	}
	if l := c.groups.leading[st.Group]; l.term != st.Term {
		c.groups.leading[st.Group] = leading{st.Term, time.Now()}
	}
	if _, ok := c.groups.moving[st.Group]; ok {
		return
	}
	// The previous leader may have been interrupted during a change. So first read the records, then confirm that this
	// node leads, then read the members.
	if !c.current(ctx) {
		return
	}
	if err := c.cfg.Groups.Read(ctx, st.Group, func(pebble.Reader) error { return nil }); err != nil {
		return
	}
	c.tendGroup(ctx, st)
	if _, ok := c.groups.moving[st.Group]; ok {
		return
	}
	c.sweepStrays(ctx, st)
	c.moveLeader(ctx, st)
}

// current reports whether the topology here is as new as any that was heard of.
func (c *Controller) current(ctx context.Context) bool {
	c.refresh(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Topology().Version >= c.mu.lease.want
}

// createAway makes an empty replica on another node's drive; on one of this node AddReplica does.
func (c *Controller) createAway(ctx context.Context, g cluster.GroupID, r cluster.Replica) error {
	node := c.Topology().Drives[r.Drive].Node
	if node == c.cfg.Node || c.cfg.Cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return c.cfg.Cluster.Replicas.CreateReplica(ctx, node, g, r)
}

// reachable reports whether a copy on the drive can catch up.
func (c *Controller) reachable(id storage.DriveID) bool {
	t := c.Topology()
	if d := t.Drives[id]; d.Node != c.cfg.Node {
		return d.State == cluster.DriveActive
	}
	_, open := c.slotOf(id)
	return open
}

// missingAfter is how long a replica may be recorded before it exists.
const missingAfter = 5 * time.Minute

// reportMissing reports replicas that are recorded on drives here, but are not there: the
// drive has lost them. One that was recorded lately may be on its way: about to be
// made, or, in a range that was split off, not born before its parent here has passed the split.
func (c *Controller) reportMissing(ctx context.Context, groups []multiraft.GroupStatus) {
	here := map[cluster.ReplicaID]bool{}
	for _, st := range groups {
		for _, r := range st.Replicas {
			here[r.ID] = here[r.ID] || !r.Drive.IsZero()
		}
	}
	for id, g := range c.Topology().Groups {
		for _, r := range g.Replicas {
			s, open := c.slotOf(r.Drive)
			if here[r.ID] || r.Lost || !open || !c.recordedStart(s) || !c.connected() {
				delete(c.groups.missing, r.ID)
				continue
			}
			since, ok := c.groups.missing[r.ID]
			if !ok {
				since = time.Now()
				c.groups.missing[r.ID] = since
			}
			if time.Since(since) < missingAfter {
				continue
			}
			c.reportLost(ctx, id, r.ID, errs.New(errs.NotFound, "controller", string(r.ID), "it is not on its drive"))
		}
	}
}

// reportLost has it recorded that a replica here never acts again.
func (c *Controller) reportLost(ctx context.Context, g cluster.GroupID, id cluster.ReplicaID, why error) {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ReplicaLost{ReplicaLost: &metapb.ReplicaLostOp{Group: uint64(g), Replica: string(id)}}})
	if err != nil {
		if ctx.Err() == nil {
			c.note("lost "+string(id), slog.LevelWarn, fmt.Sprintf("cannot report that a metadata replica of group %d is lost: %v", g, err))
		}
		return
	}
	c.log.Warn("a copy of the metadata is lost", "group", g, "replica", id, "err", why)
	c.refresh(ctx)
}

func (c *Controller) recordedReplica(t *cluster.Topology, g cluster.GroupID, id cluster.ReplicaID) (cluster.Replica, bool) {
	for _, r := range t.Groups[g].Replicas {
		if r.ID == id {
			return r, true
		}
	}
	return cluster.Replica{}, false
}

// straysAfter is how many looks in a row must find a replica unrecorded.
const straysAfter = 3

// sweepStrays destroys replicas here that their group has removed. A replica is recorded before it is made, and stays
// so for as long as it is a member. But the record alone proves nothing: after 'cairn recover', it may come from an old
// copy of the system group, and the replica may be the last one of its range.
func (c *Controller) sweepStrays(ctx context.Context, st multiraft.GroupStatus) {
	var members []cluster.Replica
	if st.Leader != "" {
		var err error
		if members, err = c.cfg.Groups.Members(st.Group); err != nil {
			return
		}
	}
	for _, r := range st.Replicas {
		if r.Drive.IsZero() || r.ID == st.Leader {
			continue
		}
		t := c.Topology()
		_, recorded := c.recordedReplica(t, st.Group, r.ID)
		member := slices.ContainsFunc(members, func(m cluster.Replica) bool { return m.ID == r.ID })
		// A replica that is alone here and still hears from a leader is a member, regardless of the records.
		if _, known := t.Groups[st.Group]; !known || recorded || member {
			delete(c.groups.strays, r.ID)
			continue
		}
		if c.groups.strays[r.ID]++; c.groups.strays[r.ID] < straysAfter {
			continue
		}
		now, err := c.readTopology(ctx)
		if err != nil {
			return
		}
		if _, recorded = c.recordedReplica(now, st.Group, r.ID); recorded || len(now.Groups[st.Group].Replicas) == 0 {
			delete(c.groups.strays, r.ID)
			continue
		}
		delete(c.groups.strays, r.ID) // to be looked at again some time later
		out, err := c.proveRemoval(ctx, now.Groups[st.Group], r.ID)
		if err != nil {
			c.note("stray "+string(r.ID), slog.LevelInfo, fmt.Sprintf("keeping an unrecorded metadata replica of group %d: its group does not confirm the removal: %v", st.Group, err))
			continue
		}
		c.log.Info("removing metadata replica", "group", st.Group, "replica", r.ID, "why", "the group has replaced it")
		if err := c.cfg.Groups.DestroyReplica(out); err != nil {
			c.note("stray "+string(r.ID), slog.LevelWarn, fmt.Sprintf("cannot remove a metadata replica of group %d: %v", st.Group, err))
		}
	}
}

// proveRemoval has a group confirm that it continues without a replica.
func (c *Controller) proveRemoval(ctx context.Context, g cluster.Group, id cluster.ReplicaID) (multiraft.Removal, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	status := func(ctx context.Context) (multiraft.GroupStatus, error) {
		return c.cfg.Cluster.Replicas.LeaderStatus(ctx, g.ID)
	}
	return multiraft.ProveRemoval(ctx, g.ID, id, status, func(ctx context.Context) error {
		if g.ID != cluster.SystemGroup {
			_, err := c.meta.DoGroup(ctx, g.ID, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
			return err
		}
		same := &metapb.SetReplicasOp{Group: uint64(g.ID), IfMembers: g.Members, Replicas: sysstate.ReplicasToRow(g.Replicas)}
		_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: same}})
		if errs.Is(err, errs.Conflict) { // a response of the state machine, so it is committed
			return nil
		}
		return err
	})
}

// moveLeader hands the group to the node whose turn it is, so that the groups'
// leaders are spread over the nodes: voters in order of their drives take turns by the group's number.
// Busy ranges are an exception: package balancer places their leaders.
func (c *Controller) moveLeader(ctx context.Context, st multiraft.GroupStatus) {
	l := c.groups.leading[st.Group]
	if time.Since(l.since) < c.cfg.Cluster.LeadersRest {
		return
	}
	t := c.Topology()
	voters := c.leaders(t, st.Group)
	fit := slices.ContainsFunc(voters, func(r cluster.Replica) bool { return r.ID == st.Leader })
	if placed := c.cfg.Cluster.PlacedByLoad; len(voters) == 0 || fit && placed != nil && placed(st.Group) {
		return
	}
	slices.SortFunc(voters, func(a, b cluster.Replica) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	to := voters[int(st.Group)%len(voters)]
	if to.ID == st.Leader || t.Drives[to.Drive].Node == c.cfg.Node {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	err := c.cfg.Groups.TransferLeader(ctx, st.Group, to.ID)
	c.groups.leading[st.Group] = leading{st.Term, time.Now()} // not again immediately
	if err != nil && !errs.Is(err, errs.NotLeader) {
		c.note("leader", slog.LevelInfo, fmt.Sprintf("group %d was not handed to node %s: %v", st.Group, t.Drives[to.Drive].Node, err))
		return
	}
	c.log.Debug("handed a group over", "group", st.Group, "node", t.Drives[to.Drive].Node)
}
