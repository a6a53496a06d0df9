package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/plan"
	"cairn/cluster/rangestate"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/pulse"
)

const (
	replicaTimeout = 30 * time.Minute // bounds the making of one replica, which copies the whole group
	removeTimeout  = time.Minute      // bounds the removal of one
	asideFor       = 30 * time.Second // no replica of a group is made on a drive so long after one could not be made there

	movesMax  = 64 // groups that change at the same time
	copiesMax = 4  // of these, groups that get a new replica
)

// moved is the end of a group's move.
type moved struct {
	group  cluster.GroupID
	add    storage.DriveID // where a replica was to be made, or zero
	failed bool
	aside  bool // it could not be made, and is better tried on another drive
}

// asideKey is a drive as a place for a group's replica.
type asideKey struct {
	group cluster.GroupID
	drive storage.DriveID
}

// groupWork is the state of groupLoop. Nothing else uses it, except that every move sends its end to moved.
type groupWork struct {
	moving  map[cluster.GroupID]plan.Move   // moves in progress
	moved   chan moved                      // their ends
	aside   map[asideKey]time.Time          // drives on which no replica could be created, and when
	stopped map[cluster.ReplicaID]time.Time // replicas that stopped on working drives, and when
	missing map[cluster.ReplicaID]time.Time // replicas that are recorded on drives here but do not exist, and since when
	strays  map[cluster.ReplicaID]int       // how many times in a row a replica here was not recorded
	leading map[cluster.GroupID]leading     // groups whose leader is here
	handed  map[cluster.GroupID]time.Time   // see leaveSlowDrive
	paired  bool                            // see allowPairs
}

func newGroupWork() groupWork {
	return groupWork{
		moving: map[cluster.GroupID]plan.Move{}, moved: make(chan moved, movesMax), aside: map[asideKey]time.Time{},
		stopped: map[cluster.ReplicaID]time.Time{}, missing: map[cluster.ReplicaID]time.Time{}, strays: map[cluster.ReplicaID]int{},
		leading: map[cluster.GroupID]leading{}, handed: map[cluster.GroupID]time.Time{},
	}
}

// groupLoop keeps every group's replicas where they belong, with one move at a time in each group. Each move runs
// independently, so a slow one delays no other group.
func (c *Controller) groupLoop(ctx context.Context) {
	ticker := pulse.NewTicker(c.cfg.Tick)
	defer ticker.Stop()
	burst := 0 // moves that followed each other since the last tick
	for {
		only := cluster.GroupID(0) // the group to look at; 0: all
		select {
		case <-ctx.Done():
			return
		case m := <-c.groups.moved:
			delete(c.groups.moving, m.group)
			if m.aside {
				c.groups.aside[asideKey{m.group, m.add}] = time.Now()
			}
			if burst++; m.failed || burst > movesMax {
				continue
			}
			only = m.group
		case <-ticker.C:
			burst = 0
			c.allowPairs(c.ability().sealed)
		}
		groups := c.cfg.Groups.Status()
		if c.cfg.Cluster != nil && only == 0 {
			c.reportMissing(ctx, groups)
		}
		for _, st := range groups {
			switch {
			case ctx.Err() != nil, only != 0 && st.Group != only:
			case c.cfg.Cluster != nil:
				c.tendNode(ctx, st)
			default:
				c.tendGroup(ctx, st)
			}
			if only == 0 && st.Local {
				c.leaveSlowDrive(ctx, st)
			}
		}
		maps.DeleteFunc(c.groups.aside, func(_ asideKey, since time.Time) bool { return time.Since(since) >= asideFor })
	}
}

// resolve are the members of a group with their drives: Raft knows ids only, the topology the drives.
func resolve(recorded, members []cluster.Replica) []cluster.Replica {
	out := slices.Clone(members)
	for i := range out {
		if !out[i].Drive.IsZero() {
			continue
		}
		for _, r := range recorded {
			if r.ID == out[i].ID {
				out[i].Drive = r.Drive
			}
		}
	}
	for i := range out {
		for _, r := range recorded {
			out[i].Lost = out[i].Lost || r.ID == out[i].ID && r.Lost
		}
	}
	return out
}

// tendGroup begins at most one move in a group, unless one is under way, and has its replicas recorded.
func (c *Controller) tendGroup(ctx context.Context, st multiraft.GroupStatus) {
	if _, ok := c.groups.moving[st.Group]; ok || len(c.groups.moving) >= movesMax {
		return
	}
	t, g := c.Topology(), st.Group
	rec, ok := t.Groups[g]
	if !ok {
		return
	}
	subject := fmt.Sprintf("group %d", g)
	members, err := c.cfg.Groups.Members(g)
	if err != nil || len(members) == 0 {
		return // no leader now
	}
	members = resolve(rec.Replicas, members)
	v := c.replicaView(t, func(id storage.DriveID) bool {
		if d := t.Drives[id]; d.Node != c.cfg.Node {
			return d.State == cluster.DriveActive && t.Nodes[d.Node].State == cluster.NodeActive
		}
		s, open := c.slotOf(id)
		return open && t.Drives[id].State == cluster.DriveActive && c.recordedStart(s)
	})
	v.Swap = c.swap(g)
	for k := range c.groups.aside {
		if k.group == g {
			v.Aside[k.drive] = true
		}
	}
	state := map[cluster.ReplicaID]multiraft.ReplicaState{}
	for _, r := range st.Replicas {
		state[r.ID] = c.fares(&r)
		if r.State != multiraft.ReplicaAway && !slices.ContainsFunc(members, func(m cluster.Replica) bool { return m.ID == r.ID }) {
			v.Strays = append(v.Strays, cluster.Replica{ID: r.ID, Drive: r.Drive})
		}
	}
	if len(v.Strays) > 0 && c.cfg.Cluster == nil {
		// A leader's word of now, not that of who knew most while there was none.
		if err := c.cfg.Groups.Read(ctx, g, func(pebble.Reader) error { return nil }); err != nil {
			return
		}
		now, err := c.cfg.Groups.Members(g)
		if err != nil || !slices.EqualFunc(now, members, func(a, b cluster.Replica) bool { return a.ID == b.ID }) {
			return
		}
	}
	for _, m := range members {
		if s := state[m.ID]; v.Pairs && !m.Voter && s != multiraft.ReplicaRunning && s != multiraft.ReplicaEmpty {
			v.Aside[m.Drive] = true // it cannot catch up now
		}
		here := c.cfg.Cluster == nil || t.Drives[m.Drive].Node == c.cfg.Node
		v.Members = append(v.Members, plan.Member{Replica: m, Lost: m.Lost || here && c.isLost(m, state[m.ID], v.Usable(m.Drive))})
	}
	next := c.nextMove(v, g)
	if next == (plan.Move{}) {
		c.record(ctx, rec, members, subject)
		return
	}
	if !next.Add.IsZero() && c.copies() >= copiesMax {
		return
	}
	c.groups.moving[g] = next
	c.loops.Go(func() { c.runMove(ctx, rec, members, next) })
}

// nextMove returns the next move of a group. It measures the group only if that is about to be copied.
func (c *Controller) nextMove(v *plan.View, g cluster.GroupID) plan.Move {
	next := v.Next(g == cluster.SystemGroup && c.cfg.Cluster != nil)
	if !v.ByMedium || next.Add.IsZero() || g == cluster.SystemGroup {
		return next
	}
	_ = c.cfg.Groups.ReadLocal(g, func(r pebble.Reader) error { // without a size, the drive itself rejects a copy that does not fit
		view, err := rangestate.NewView(r, g)
		if err != nil {
			return err
		}
		bytes, err := view.DiskBytes()
		v.CopyBytes = (copiesMax + 1) * int64(bytes) // other groups may be copied to the drive at the same time
		return err
	})
	return v.Next(false)
}

// replicaView returns the part of a view that all groups have in common.
func (c *Controller) replicaView(t *cluster.Topology, usable func(storage.DriveID) bool) *plan.View {
	v := &plan.View{
		Aside: map[storage.DriveID]bool{}, Drives: plan.Staying(t), Want: c.cfg.Voters, Pairs: c.cfg.pairs(t.Format),
		Now: c.cfg.Groups.Time(), GraceMS: c.cfg.VoterGrace.Milliseconds(), Usable: usable,
	}
	v.ByNode, v.Primary = c.cfg.Cluster != nil && plan.VotersByNode(t, v.Drives), plan.Primary(t, v.Drives)
	if spaces := c.Spaces(); spaces != nil {
		v.ByMedium, v.Spaces = plan.VotersByMedium(t, v.Drives), *spaces
	}
	return v
}

// copies are the moves under way that make a replica.
func (c *Controller) copies() (n int) {
	for _, m := range c.groups.moving {
		if !m.Add.IsZero() {
			n++
		}
	}
	return n
}

// runMove makes a move of a group and has its replicas recorded, in a goroutine of its own.
func (c *Controller) runMove(ctx context.Context, rec cluster.Group, members []cluster.Replica, next plan.Move) {
	subject := fmt.Sprintf("group %d", rec.ID)
	aside, err := c.doMove(ctx, rec, members, next)
	if err == nil {
		c.note(subject, slog.LevelInfo, "")
		if members, err := c.cfg.Groups.Members(rec.ID); err == nil && len(members) > 0 {
			rec = c.Topology().Groups[rec.ID]
			c.record(ctx, rec, resolve(rec.Replicas, members), subject)
		}
	} else if ctx.Err() == nil && !errs.Is(err, errs.NotLeader) { // the next leader continues
		c.note(subject, slog.LevelWarn, fmt.Sprintf("cannot replace a metadata replica of group %d: %v", rec.ID, err))
	}
	c.groups.moved <- moved{rec.ID, next.Add, err != nil, aside} // has room for all moves
}

// isLost reports whether a member will not work again under its id: it says so;
// or its drive is in use here, but for a while it is not there, or stopped (its rows are damaged).
func (c *Controller) isLost(m cluster.Replica, state multiraft.ReplicaState, usable bool) bool {
	off := state == multiraft.ReplicaFailed || state == multiraft.ReplicaAway || state == ""
	if !off || !usable {
		delete(c.groups.stopped, m.ID)
	}
	switch {
	case state == multiraft.ReplicaLost:
		return true
	case off:
		// One that is not there may be still to come: a split's, while its parent's replica here lags.
		if !usable {
			return false
		}
		since, ok := c.groups.stopped[m.ID]
		if !ok {
			since = time.Now()
			c.groups.stopped[m.ID] = since
		}
		return time.Since(since) >= c.cfg.HangAfter
	}
	return false
}

// doMove makes a move; aside says that a replica could not be made, and that it is better tried on another drive.
func (c *Controller) doMove(ctx context.Context, rec cluster.Group, members []cluster.Replica, m plan.Move) (aside bool, err error) {
	if m.Remove != "" {
		ctx, cancel := context.WithTimeout(ctx, removeTimeout)
		defer cancel()
		c.log.Info("removing metadata replica", "group", rec.ID, "replica", m.Remove, "why", m.Why)
		return false, c.cfg.Groups.RemoveReplica(ctx, rec.ID, m.Remove)
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	replica := cluster.Replica{ID: m.As, Drive: m.Add, Voter: !m.Follow}
	if m.As == "" {
		if replica.ID, err = c.newReplicaID(rec.ID); err != nil {
			return false, err
		}
		c.log.Info("creating metadata replica", "group", rec.ID, "replica", replica.ID, "drive", m.Add.Short(), "why", m.Why)
		// Record it first: only the topology says which drive a replica is on.
		if err := c.putReplicas(ctx, rec, append(slices.Clone(members), cluster.Replica{ID: replica.ID, Drive: m.Add})); err != nil {
			return false, err
		}
		if err := c.createAway(ctx, rec.ID, replica); err != nil {
			return true, err
		}
	}
	var gone atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() { // a copy on a drive that goes away never catches up
		ticker := pulse.NewTicker(c.cfg.Tick)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if !c.reachable(m.Add) {
				gone.Store(true)
				cancel()
			}
		}
	})
	err = c.cfg.Groups.AddReplica(ctx, rec.ID, replica)
	cancel()
	wg.Wait()
	switch errs.KindOf(err) {
	case errs.Timeout, errs.Conflict, errs.DriveFailed:
		aside = true
	}
	return err != nil && (aside || gone.Load()), err
}

// record has a group's replicas recorded if the topology says otherwise.
func (c *Controller) record(ctx context.Context, rec cluster.Group, members []cluster.Replica, subject string) {
	if sameReplicas(rec.Replicas, members) && len(c.outNews(rec)) == 0 || slices.ContainsFunc(members, func(r cluster.Replica) bool { return r.Drive.IsZero() }) {
		return
	}
	if err := c.putReplicas(ctx, rec, members); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
		c.note(subject, slog.LevelWarn, fmt.Sprintf("cannot record the metadata replicas of group %d: %v", rec.ID, err))
	}
}

// putReplicas records replicas of a group if they are still recorded as in rec.
func (c *Controller) putReplicas(ctx context.Context, rec cluster.Group, replicas []cluster.Replica) error {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: &metapb.SetReplicasOp{
		Group: uint64(rec.ID), IfMembers: rec.Members, Replicas: sysstate.ReplicasToRow(replicas), Out: c.outNews(rec),
	}}})
	if err == nil || errs.Is(err, errs.Conflict) {
		c.refresh(ctx)
	}
	return err
}

func sameReplicas(a, b []cluster.Replica) bool {
	if len(a) != len(b) {
		return false
	}
	for _, r := range a {
		if !slices.Contains(b, r) {
			return false
		}
	}
	return true
}
