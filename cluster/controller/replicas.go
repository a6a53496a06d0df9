package controller

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// replicaManager places the replicas and leaders of the metadata groups that are led here, and reports or removes the
// replicas here that are lost or replaced.
type replicaManager struct {
	*env
	view      *clusterView
	lease     *lease
	drives    *localDrives
	histories *histories

	swaps   map[topology.GroupID]swapRequest // see MoveVoter; guarded by mu
	results chan moveResult                  // the results of moves

	voterCheck voterCheck

	// Only groupLoop uses these.
	moving        map[topology.GroupID]plan.Move     // moves in progress
	avoided       map[groupDrive]time.Time           // drives on which no replica could be created, and when
	stopped       map[topology.ReplicaID]time.Time   // replicas that stopped on working drives, and when
	missing       map[topology.ReplicaID]time.Time   // replicas that are recorded on drives here but do not exist, and since when
	strays        map[topology.ReplicaID]int         // how many times in a row a replica here was not recorded
	leading       map[topology.GroupID]leaderTerm    // groups whose leader is here
	transferredAt map[topology.GroupID]time.Time     // see moveLeaderOffSlowDrive
	settled       map[topology.GroupID]*plan.Settled // of groups whose leader is here
	paired        bool                               // see allowPairs
}

func newReplicaManager(e *env, view *clusterView, l *lease, drives *localDrives, h *histories) *replicaManager {
	return &replicaManager{
		env:           e,
		view:          view,
		lease:         l,
		drives:        drives,
		histories:     h,
		swaps:         map[topology.GroupID]swapRequest{},
		moving:        map[topology.GroupID]plan.Move{},
		results:       make(chan moveResult, movesMax),
		avoided:       map[groupDrive]time.Time{},
		stopped:       map[topology.ReplicaID]time.Time{},
		missing:       map[topology.ReplicaID]time.Time{},
		strays:        map[topology.ReplicaID]int{},
		leading:       map[topology.GroupID]leaderTerm{},
		transferredAt: map[topology.GroupID]time.Time{},
		settled:       map[topology.GroupID]*plan.Settled{},
	}
}

const (
	replicaTimeout = 30 * time.Minute // bounds the making of one replica, which copies the whole group
	removeTimeout  = time.Minute      // bounds the removal of one
	avoidDriveFor  = 30 * time.Second // no replica of a group is made on a drive so long after one could not be made there

	movesMax = 64 // groups that change at the same time
)

// moveResult is the outcome of a group's move.
type moveResult struct {
	group      topology.GroupID
	add        storage.DriveID // where a replica was to be made, or zero
	failed     bool
	avoidDrive bool // it could not be made, and is better tried on another drive
}

// groupDrive is a drive as a place for a group's replica.
type groupDrive struct {
	group topology.GroupID
	drive storage.DriveID
}

// groupLoop keeps every group's replicas where they belong, with one move at a time in each group. Each move runs
// independently, so a slow one delays no other group.
func (rm *replicaManager) groupLoop(ctx context.Context) {
	ticker := pulse.NewTicker(rm.cfg.Tick)
	defer ticker.Stop()
	burst := 0 // moves that followed each other since the last tick
	for ; ; worker.Report(ctx, nil) {
		only := topology.GroupID(0) // the group to look at; 0: all
		select {
		case <-ctx.Done():
			return
		case m := <-rm.results:
			delete(rm.moving, m.group)
			if m.avoidDrive {
				rm.avoided[groupDrive{m.group, m.add}] = time.Now()
			}
			if burst++; m.failed || burst > movesMax {
				continue
			}
			only = m.group
		case <-ticker.C:
			burst = 0
			rm.allowPairs()
		}
		groups := rm.cfg.Groups.Status()
		if rm.cfg.Cluster != nil && only == 0 {
			rm.reportMissing(ctx, groups)
			if rm.lease.isReady() {
				rm.MissingVoter() // its result must not depend on when the first health check comes
			}
		}
		for _, st := range groups {
			switch {
			case ctx.Err() != nil, only != 0 && st.Group != only:
			case rm.cfg.Cluster != nil:
				rm.reconcileClusterGroup(ctx, st)
			default:
				rm.reconcileGroup(ctx, st)
			}
			if only == 0 && st.Local {
				rm.moveLeaderOffSlowDrive(ctx, st)
			}
		}
		maps.DeleteFunc(rm.settled, func(g topology.GroupID, _ *plan.Settled) bool {
			_, leads := rm.cfg.Groups.Leads(g)
			return !leads
		})
		maps.DeleteFunc(rm.avoided, func(_ groupDrive, since time.Time) bool { return time.Since(since) >= avoidDriveFor })
	}
}

// withRecordedDrives returns the members of a group with their drives: Raft knows ids only, the topology the drives.
func withRecordedDrives(recorded, members []topology.Replica) []topology.Replica {
	out, records := slices.Clone(members), replicasByID(recorded)
	for i, m := range out {
		out[i].Drive, out[i].Lost = cmp.Or(m.Drive, records[m.ID].Drive), m.Lost || records[m.ID].Lost
	}
	return out
}

// replicasByID indexes replicas, of which the system group has one on every node.
func replicasByID(replicas []topology.Replica) map[topology.ReplicaID]topology.Replica {
	byID := make(map[topology.ReplicaID]topology.Replica, len(replicas))
	for _, r := range replicas {
		byID[r.ID] = r
	}
	return byID
}

// reconcileGroup begins at most one move in a group, unless one is under way, and has its replicas recorded.
func (rm *replicaManager) reconcileGroup(ctx context.Context, st multiraft.GroupStatus) {
	if _, ok := rm.moving[st.Group]; ok || len(rm.moving) >= movesMax {
		return
	}
	t, g := rm.view.Topology(), st.Group
	rec, ok := t.Groups[g]
	if !ok {
		return
	}
	subject := fmt.Sprintf("group %d", g)
	members, err := rm.cfg.Groups.Members(g)
	if err != nil || len(members) == 0 {
		return // no leader now
	}
	members = withRecordedDrives(rec.Replicas, members)
	v := rm.view.replicaView(t, members, func(id storage.DriveID) bool {
		if d := t.Drives[id]; d.Node != rm.cfg.Node {
			// A lost node is still recorded as up after a recovery.
			return d.State == topology.DriveActive && t.Nodes[d.Node].State == topology.NodeActive && rm.histories.CheckGeneration(d.Node) == nil
		}
		s, open := rm.drives.slotOf(id)
		return open && t.Drives[id].State == topology.DriveActive && rm.drives.isStartRecorded(s)
	})
	v.Swap = rm.requestedSwap(g)
	for k := range rm.avoided {
		if k.group == g {
			v.Avoid[k.drive] = true
		}
	}
	state, current := map[topology.ReplicaID]multiraft.ReplicaState{}, map[topology.ReplicaID]bool{}
	for _, r := range st.Replicas {
		state[r.ID], current[r.ID] = rm.effectiveState(&r), !r.CatchingUp && !r.Unreachable
		if r.State != multiraft.ReplicaAway && !slices.ContainsFunc(members, func(m topology.Replica) bool { return m.ID == r.ID }) {
			v.Strays = append(v.Strays, topology.Replica{ID: r.ID, Drive: r.Drive})
		}
	}
	if len(v.Strays) > 0 && rm.cfg.Cluster == nil {
		// A leader's word of now, not that of who knew most while there was none.
		if err := rm.cfg.Groups.Read(ctx, g, func(pebble.Reader) error { return nil }); err != nil {
			return
		}
		now, err := rm.cfg.Groups.Members(g)
		if err != nil || !slices.EqualFunc(now, members, func(a, b topology.Replica) bool { return a.ID == b.ID }) {
			return
		}
	}
	for _, m := range members {
		if s := state[m.ID]; v.Pairs && !m.Voter && s != multiraft.ReplicaRunning && s != multiraft.ReplicaEmpty {
			v.Avoid[m.Drive] = true // it cannot catch up now
		}
		here := rm.cfg.Cluster == nil || t.Drives[m.Drive].Node == rm.cfg.Node
		v.Members = append(v.Members, plan.Member{Replica: m, CatchingUp: !current[m.ID], Lost: m.Lost || here && rm.isLost(m, state[m.ID], v.Usable(m.Drive))})
	}
	next := rm.nextMove(v, g)
	if next == (plan.Move{}) {
		rm.recordReplicas(ctx, rec, members, subject)
		return
	}
	if (!next.Add.IsZero() && rm.copiesInProgress() >= plan.CopiesMax) || (next.Remove == st.Leader && rm.mustKeepLeader(g)) {
		return
	}
	rm.moving[g] = next
	rm.loops.Go(func() { rm.runMove(ctx, rec, members, next) })
}

// nextMove returns the next move of a group. It measures the group only if that is about to be copied.
func (rm *replicaManager) nextMove(v *plan.View, g topology.GroupID) plan.Move {
	if rm.settled[g] == nil {
		rm.settled[g] = &plan.Settled{}
	}
	next := rm.settled[g].Next(v, g == topology.SystemGroup && rm.cfg.Cluster != nil)
	if !v.ByMedium || next.Add.IsZero() || g == topology.SystemGroup {
		return next
	}
	_ = rm.cfg.Groups.ReadLocal(g, func(r pebble.Reader) error { // without a size, the drive itself rejects a copy that does not fit
		view, err := rangestate.NewView(r, g)
		if err != nil {
			return err
		}
		bytes, err := view.DiskBytes()
		v.CopyBytes = plan.CopySpace(int64(bytes))
		return err
	})
	return v.Next(false)
}

// copiesInProgress counts the running moves that create a replica.
func (rm *replicaManager) copiesInProgress() (n int) {
	for _, m := range rm.moving {
		if !m.Add.IsZero() {
			n++
		}
	}
	return n
}

// runMove makes a move of a group and has its replicas recorded, in a goroutine of its own.
func (rm *replicaManager) runMove(ctx context.Context, rec topology.Group, members []topology.Replica, next plan.Move) {
	subject := fmt.Sprintf("group %d", rec.ID)
	aside, err := rm.doMove(ctx, rec, members, next)
	if err == nil {
		rm.logOnce(subject, slog.LevelInfo, "")
		if members, err := rm.cfg.Groups.Members(rec.ID); err == nil && len(members) > 0 {
			rec = rm.view.Topology().Groups[rec.ID]
			rm.recordReplicas(ctx, rec, withRecordedDrives(rec.Replicas, members), subject)
		}
	} else if ctx.Err() == nil && !errs.Is(err, errs.NotLeader) { // the next leader continues
		worker.Fail(ctx, err)
		rm.logOnce(subject, slog.LevelWarn, fmt.Sprintf("cannot replace a metadata replica of group %d: %v", rec.ID, err))
	}
	rm.results <- moveResult{rec.ID, next.Add, err != nil, aside} // has room for all moves
}

// isLost reports whether a member will not work again under its id: it says so;
// or its drive is in use here, but for a while it is not there, or stopped (its rows are damaged).
func (rm *replicaManager) isLost(m topology.Replica, state multiraft.ReplicaState, usable bool) bool {
	off := state == multiraft.ReplicaFailed || state == multiraft.ReplicaAway || state == ""
	if !off || !usable {
		delete(rm.stopped, m.ID)
	}
	switch {
	case state == multiraft.ReplicaLost:
		return true
	case off:
		// One that is not there may be still to come: a split's, while its parent's replica here lags.
		if !usable {
			return false
		}
		since, ok := rm.stopped[m.ID]
		if !ok {
			since = time.Now()
			rm.stopped[m.ID] = since
		}
		return time.Since(since) >= rm.cfg.HangAfter
	}
	return false
}

// doMove makes a move; aside says that a replica could not be made, and that it is better tried on another drive.
func (rm *replicaManager) doMove(ctx context.Context, rec topology.Group, members []topology.Replica, m plan.Move) (aside bool, err error) {
	if m.Demote != "" {
		ctx, cancel := context.WithTimeout(ctx, removeTimeout)
		defer cancel()
		rm.log.Info("keeping metadata replica without a vote", "group", rec.ID, "replica", m.Demote)
		return false, rm.cfg.Groups.DemoteReplica(ctx, rec.ID, m.Demote)
	}
	if m.Remove != "" {
		ctx, cancel := context.WithTimeout(ctx, removeTimeout)
		defer cancel()
		rm.log.Info("removing metadata replica", "group", rec.ID, "replica", m.Remove, "why", m.Why)
		return false, rm.cfg.Groups.RemoveReplica(ctx, rec.ID, m.Remove)
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	replica := topology.Replica{ID: m.As, Drive: m.Add, Voter: !m.Follow}
	if m.As == "" {
		if replica.ID, err = rm.newReplicaID(rec.ID); err != nil {
			return false, err
		}
		rm.log.Info("creating metadata replica", "group", rec.ID, "replica", replica.ID, "drive", m.Add.Short(), "why", m.Why)
		// Record it first: only the topology says which drive a replica is on.
		if err := rm.putReplicas(ctx, rec, append(slices.Clone(members), topology.Replica{ID: replica.ID, Drive: m.Add})); err != nil {
			return false, err
		}
		if err := rm.createRemoteReplica(ctx, rec.ID, replica); err != nil {
			return true, err
		}
	}
	var gone atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() { // a copy on a drive that goes away never catches up
		ticker := pulse.NewTicker(rm.cfg.Tick)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if !rm.drives.reachable(m.Add) {
				gone.Store(true)
				cancel()
			}
		}
	})
	err = rm.cfg.Groups.AddReplica(ctx, rec.ID, replica)
	cancel()
	wg.Wait()
	switch errs.KindOf(err) {
	case errs.Timeout, errs.Conflict, errs.DriveFailed:
		aside = true
	}
	return err != nil && (aside || gone.Load()), err
}

// recordReplicas has a group's replicas recorded if the topology says otherwise.
func (rm *replicaManager) recordReplicas(ctx context.Context, rec topology.Group, members []topology.Replica, subject string) {
	if (sameReplicas(rec.Replicas, members) && len(rm.unrecordedBans(rec)) == 0) ||
		slices.ContainsFunc(members, func(r topology.Replica) bool { return r.Drive.IsZero() }) {
		return
	}
	if err := rm.putReplicas(ctx, rec, members); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
		rm.logOnce(subject, slog.LevelWarn, fmt.Sprintf("cannot record the metadata replicas of group %d: %v", rec.ID, err))
	}
}

// putReplicas records replicas of a group if they are still recorded as in rec.
func (rm *replicaManager) putReplicas(ctx context.Context, rec topology.Group, replicas []topology.Replica) error {
	_, err := rm.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: &metapb.SetReplicasOp{
		Group: uint64(rec.ID), IfMembers: rec.Members, Replicas: sysstate.ReplicasToRow(replicas), Out: rm.unrecordedBans(rec),
	}}})
	if err == nil || errs.Is(err, errs.Conflict) {
		rm.drives.refresh(ctx)
	}
	return err
}

func sameReplicas(a, b []topology.Replica) bool { return maps.Equal(replicasByID(a), replicasByID(b)) }

// A group that was recovered (multiraft.Host.Recover) continues without some replicas that may return. At first, these
// are known only on the node on which the group was recovered. The group's leader has them recorded together with the
// group's replicas. Every node learns them from the topology and stops its own. It also informs returning nodes as soon
// as they report their replicas.

// unrecordedBans returns the replicas that are known to be banned and are not recorded as such.
func (rm *replicaManager) unrecordedBans(rec topology.Group) (news []string) {
	for _, id := range rm.cfg.Groups.Out(rec.ID) {
		if !slices.Contains(rec.Out, id) {
			news = append(news, string(id))
		}
	}
	return news
}

// effectiveState returns the state of a replica for the planner. A replica that met a command of a newer version has
// lost nothing, and continues after the upgrade.
func (rm *replicaManager) effectiveState(r *multiraft.ReplicaStatus) multiraft.ReplicaState {
	if r.State == multiraft.ReplicaFailed && errs.Is(r.Err, errs.NotImplemented) {
		rm.logErrorOnce("replica "+string(r.ID), fmt.Sprintf("a metadata replica stopped, but is intact: %v", r.Err))
		return multiraft.ReplicaWaiting
	}
	return r.State
}
