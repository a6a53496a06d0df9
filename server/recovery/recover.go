// Package recovery brings a store back after it has lost metadata. It continues groups that have no majority, restores
// backups, links restored objects to their data, and deletes what was kept for these cases when an operator asks.
package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/metarpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/server/recovery/checker"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

const replicaStateTimeout = 3 * time.Second // for nodes to report the state of their replicas

// Coordinator recovers the metadata groups of a running store.
type Coordinator struct {
	checker.Node
	Drives func(context.Context, *topology.Topology) []status.Drive // as their nodes report them

	running atomic.Bool // a call of Recover
}

// survivors are the processes that a recovery can ask: the nodes of a cluster, or the only process of a single-node
// store, running or stopped.
type survivors struct {
	self      topology.NodeID // "" in a single-node store
	topology  func() *topology.Topology
	renew     func(ctx context.Context) error // makes topology return everything that the system group has recorded
	standings func(ctx context.Context) map[topology.NodeID]metarpc.Standing
	// recover makes a replica its group's only voter; see multiraft.Host.Recover. With an empty ID, the node only learns
	// which replicas never act again.
	recover func(ctx context.Context, node topology.NodeID, g topology.GroupID, id topology.ReplicaID,
		out []topology.ReplicaID, commands ...[]byte) error
	driveDir func(topology.Drive) string // names a drive of a single-node store; nil in a cluster
}

func (c *Coordinator) survivors() *survivors {
	if c.Peers == nil {
		s := singleNodeSurvivors(c.Groups, c.Controller.LoggedTopology, c.Controller.DriveDir)
		s.renew = c.Controller.Renew
		return s
	}
	return &survivors{
		self:     c.Self,
		topology: c.Controller.LoggedTopology,
		renew:    c.Controller.Renew,
		standings: func(ctx context.Context) map[topology.NodeID]metarpc.Standing {
			return c.Router.Standings(ctx, c.Controller.OtherNodes(), replicaStateTimeout)
		},
		recover: c.Router.Recover,
	}
}

// singleNodeSurvivors returns the only process of a single-node store.
func singleNodeSurvivors(host *multiraft.Host, current func() *topology.Topology, driveDir func(topology.Drive) string) *survivors {
	return &survivors{
		topology: current,
		standings: func(context.Context) map[topology.NodeID]metarpc.Standing {
			return map[topology.NodeID]metarpc.Standing{singleNodeID(current()): metarpc.StandingHere(host)}
		},
		recover: func(ctx context.Context, _ topology.NodeID, g topology.GroupID, id topology.ReplicaID,
			out []topology.ReplicaID, commands ...[]byte,
		) error {
			return host.Recover(ctx, g, id, out, commands...)
		},
		driveDir: driveDir,
	}
}

// assess returns what the survivors know now.
func (s *survivors) assess(ctx context.Context, evidence *topology.Memory) *assessment {
	r := &assessment{t: s.topology(), self: s.self, nodes: s.standings(ctx), driveDir: s.driveDir, evidence: evidence}
	for id, n := range r.nodes {
		n.Suspended = false // the nodes of this generation take part, even if they do not act
		r.nodes[id] = n
	}
	r.mergeEvidence()
	return r
}

// Plan returns the generations on all drives, the metadata groups that have no quorum, and what is left of them. from is
// the generation to continue with, or "" for that of this node. Errors: Conflict, Unavailable.
func (c *Coordinator) Plan(ctx context.Context, from string) (status.RecoverPlan, error) {
	s, err := c.survey(ctx)
	if err == nil && from != "" {
		err = s.checkSource(from, false)
	}
	if err != nil {
		return status.RecoverPlan{}, err
	}
	r := c.survivors().assess(ctx, &topology.Memory{})
	r.givenUp = s.others()
	return c.describe(ctx, r, s), nil
}

// describe returns the plan for operators.
func (c *Coordinator) describe(ctx context.Context, r *assessment, s *survey) status.RecoverPlan {
	r.second = s.own.State != generation.Current
	plan := r.plan()
	plan.Generations, plan.GivenUp = s.table(c.Self), r.givenUp
	if plan.Interrupted = s.own.State == generation.Promised; r.second || (len(plan.Groups) > 0 && len(plan.Lost) == 0) {
		plan.From, plan.Second = s.own.Record.ID.String(), s.own.State == generation.Superseded
	}
	if len(plan.Groups) == 0 && plan.From == "" {
		return c.describeWait(plan)
	}
	plan.Obstacles = r.checkLostNames(plan.Lost, plan.Lost, true)
	plan = c.withDrives(ctx, r, plan)
	plan.ConfirmsAccess = s.own.State != generation.Superseded && len(plan.Rejected) == 0 && c.isSecondMachine(r)
	return plan
}

// withDrives adds what only the status of the nodes shows: the data that stays unreadable, and the drives that are
// present, but rejected as old images. These are closed, so their replicas look like missing ones.
func (c *Coordinator) withDrives(ctx context.Context, r *assessment, plan status.RecoverPlan) status.RecoverPlan {
	ctx, cancel := context.WithTimeout(ctx, replicaStateTimeout)
	defer cancel()
	faulty := map[storage.DriveID]bool{}
	for _, d := range c.Drives(ctx, r.t) {
		id, err := storage.ParseDriveID(d.ID)
		if err != nil {
			continue
		}
		faulty[id] = d.Fault != ""
		if d.OldImage {
			plan.Rejected, r.images = append(plan.Rejected, r.driveName(id)), append(r.images, d.ID)
		}
	}
	slices.Sort(plan.Rejected)
	plan.Unreadable = r.unreadableData(c.Groups, func(id storage.DriveID) bool {
		n, known := r.nodes[r.t.Drives[id].Node]
		runs := (known && n.Err == nil && !faulty[id]) || slices.Contains(r.givenUp, string(r.t.Drives[id].Node))
		return runs && r.t.Drives[id].State != topology.DriveRemoved
	})
	return plan
}

// Recover makes every group that has lost its majority continue with the newest remaining replica. lost names
// everything that the plan lists as gone, and source is status.RecoverPlan.From.
// Recover may be
// repeated, after an error and when everything is done. Errors: Conflict (no further group can continue, with the
// reason), Unavailable (a group has no leader yet: the same command continues).
//
// A recovery that has begun does not end with its caller: after half of one, the lost nodes stay out, and some
// ranges are unavailable. A repetition waits for it.
func (c *Coordinator) Recover(caller context.Context, source string, lost []string) (first status.RecoverPlan, err error) {
	for !c.running.CompareAndSwap(false, true) {
		if !retry.Sleep(caller, 200*time.Millisecond) {
			return first, caller.Err()
		}
	}
	defer c.running.Store(false)
	if first, err = c.recoverAll(caller, source, lost); err != nil && caller.Err() != nil {
		c.Logger.Warn("recovery failed after its command had ended, repeat the command", "err", err)
	}
	return first, err
}

func (c *Coordinator) recoverAll(caller context.Context, source string, lost []string) (first status.RecoverPlan, err error) {
	ctx, deadline := withGroupDeadline(context.WithoutCancel(caller))
	defer deadline.stop()
	s, err := c.survey(ctx)
	if err == nil {
		err = s.checkSource(source, c.Controller.IsMarkedForRecovery())
	}
	if err != nil {
		return first, err
	}
	from, evidence := c.survivors(), c.Controller.Memory()
	abandons := s.own.State != generation.Current
	// An interrupted call may have begun the generation that abandons another, without moving the counters of all ranges.
	resumes := !abandons && source != "" && source != s.own.Record.ID.String() && s.own.Record.Era >= abandonedErasMax
	continued, begun := map[topology.GroupID]bool{}, false
	for {
		r := from.assess(ctx, &evidence)
		if begun || !abandons {
			if err := from.catchUp(ctx, r); err != nil {
				return first, err
			}
		}
		r.begun, r.givenUp, r.second = begun, s.others(), abandons && !begun
		plan := r.plan()
		if !begun {
			if first = c.describe(ctx, r, s); caller.Err() == nil && first.Waits {
				if err := c.continueAlone(ctx, r, first, lost); err != nil {
					return first, err
				}
				r = from.assess(ctx, &evidence) // its groups have leaders now, so an interrupted recovery can be finished
			}
			if caller.Err() != nil || (len(plan.Groups) == 0 && !abandons && !resumes) {
				return first, caller.Err()
			}
			if len(plan.Groups) == 0 && resumes {
				return first, c.finish(ctx, r, true, continued)
			}
		} else if len(plan.Groups) == 0 {
			err := c.finish(ctx, r, abandons || resumes, continued)
			if err == nil {
				return first, c.recordLost(ctx, lost)
			}
			if !retry.Sleep(ctx, 200*time.Millisecond) {
				return first, err
			}
			continue // a range that the system group has just learned of may need a recovery, too
		}
		g, err := r.nextGroup(plan, lost, !begun) // the system group comes first, and a range before those that were split off it
		if err == nil && !begun && len(first.Obstacles) > 0 {
			err = errs.New(errs.Conflict, "recover", "", strings.Join(first.Obstacles, "; "))
		}
		if err != nil {
			return first, err
		}
		if !begun || !r.isPermittedBy(c.Controller.Generation().Generation, topology.GroupID(g.ID)) {
			r.waits = waitsAfter(first.ConfirmsAccess)
			if err := c.beginGeneration(ctx, from, r, s, r.eraToReach(c.Controller.Generation().Era)); err != nil {
				return first, err
			}
			if s, err = c.survey(ctx); err != nil {
				return first, err
			}
			begun = true
			continue
		}
		id := topology.GroupID(g.ID)
		if id != topology.SystemGroup { // ranges leap within the era
			if err := c.Controller.ReachEra(ctx); err != nil {
				return first, errs.Newf(errs.Unavailable, "recover", "", "the recovery could not be recorded (%v). Repeat the command", err)
			}
			evidence.Era = max(evidence.Era, c.Controller.Generation().Era)
		}
		if err := r.recoverGroup(ctx, from, id); err != nil {
			return first, err
		}
		ctx, continued[id] = deadline.extend(id), true
		c.Logger.Warn("metadata group continues with one replica", "group", g.ID, "drive", g.Left[0].Drive, "replica", g.Left[0].Replica,
			"lost", strings.Join(lost, ","))
	}
}

// eraToReach returns generation.Generation.Era, and prepares the evidence so that a recovery of the system group begins
// that era. pending is the value of the present generation. The loss of drives alone needs no era.
func (r *assessment) eraToReach(pending topology.Era) topology.Era {
	if r.second {
		r.evidence.Era = eraBeyondAbandoned(max(r.evidence.Era, pending))
	} else if pending > 0 {
		r.evidence.Era = max(r.evidence.Era, pending-1)
	}
	if r.second || (!r.begun && len(r.unreachableNodes(nil)) > 0) {
		return r.evidence.Era + 1
	}
	return 0
}

// finish returns an error until the store serves all keys. If the recovery abandons a generation, it moves the counters of
// the ranges that it has not continued beyond those of that one.
func (c *Coordinator) finish(ctx context.Context, r *assessment, abandons bool, continued map[topology.GroupID]bool) error {
	if waits := r.leaderless(); waits != 0 {
		return errs.Newf(errs.Unavailable, "recover", "", "group %d of the metadata finds no leader yet: repeat the command to continue", waits)
	}
	err := c.Controller.ReachEra(ctx)
	for id := range r.t.Groups {
		if err == nil && abandons && id != topology.SystemGroup && !continued[id] {
			err = c.Controller.LeapRange(ctx, id, c.Controller.Generation().Era)
			continued[id] = err == nil
		}
	}
	if err == nil {
		err = c.Controller.ProveRecovery(ctx)
	}
	if err != nil {
		return errs.Newf(errs.Unavailable, "recover", "", "some metadata is not available yet (%v). Repeat the command to continue", err)
	}
	return nil
}

// assessment is what is known about the groups at one moment.
type assessment struct {
	t        *topology.Topology
	self     topology.NodeID // that asks; "" in a single-node store
	nodes    map[topology.NodeID]metarpc.Standing
	driveDir func(topology.Drive) string // names a drive of a single-node store
	evidence *topology.Memory            // of all drives that were asked, and of what was recovered already
	// blocked are groups that need a recovery even if they seem to have a majority, each with the drives that the
	// operator must give up.
	blocked map[topology.GroupID][]string
	// unplaced means that the last plan names replicas as lost, because it knows none of their drives.
	unplaced bool
	second   bool     // the generation does not act, so it needs a recovery even if all groups have a majority
	begun    bool     // this call has begun a generation
	givenUp  []string // running nodes of other generations, which need not be named as lost
	images   []string // see generation.Ancestor
	waits    generation.Waits
}

// mergeEvidence adds what the drives of all nodes remember, so that nothing is counted or assigned twice.
func (r *assessment) mergeEvidence() {
	*r.evidence = r.evidence.Join(topology.Memory{Era: topology.EraOf(r.t.Version)})
	for _, n := range r.nodes {
		*r.evidence = r.evidence.Join(n.Memory)
	}
}

// replicaState is a replica as its node reports it.
type replicaState struct {
	multiraft.ReplicaStatus
	end     multiraft.End
	gen     uint64               // of its range's bounds
	outlook *nodepb.RangeOutlook // nil: the node does not report it
}

// groups returns the groups that are recorded or that any node has, except ranges that were merged into others.
func (r *assessment) groups() []topology.GroupID {
	all := map[topology.GroupID]bool{topology.SystemGroup: true} // even if nothing is left to name it
	for id := range r.t.Groups {
		all[id] = true
	}
	for _, n := range r.nodes {
		for _, g := range n.Groups {
			all[g.Group] = true
		}
	}
	absorbed := r.absorbed()
	maps.DeleteFunc(all, func(id topology.GroupID, _ bool) bool { return r.t.Merged(id) || absorbed[id] })
	return slices.Sorted(maps.Keys(all))
}

// examineGroup examines a group. It returns the replicas that are left, the newest first, the voters according to the
// newest one, how many of these are available, and whether the group has a leader.
func (r *assessment) examineGroup(id topology.GroupID) (left []replicaState, voters []topology.ReplicaID, available int, led bool) {
	state := map[topology.ReplicaID]multiraft.ReplicaState{}
	config := map[topology.ReplicaID][]topology.ReplicaID{} // voters, as the node of a replica has them
	for _, n := range r.nodes {
		for _, g := range n.Groups {
			if g.Group != id {
				continue
			}
			led = led || g.Local && !n.Suspended
			var vs []topology.ReplicaID
			for _, rep := range g.Replicas {
				if rep.Member && rep.Voter {
					vs = append(vs, rep.ID)
				}
			}
			for _, rep := range g.Replicas {
				if rep.Drive.IsZero() {
					continue
				}
				if config[rep.ID] = vs; !n.Suspended {
					state[rep.ID] = rep.State
				}
				if end, ok := n.Ends[rep.ID]; ok && rep.State == multiraft.ReplicaRunning {
					left = append(left, replicaState{rep, end, n.Generations[rep.ID], n.Outlooks[rep.ID]})
				}
			}
		}
	}
	slices.SortFunc(left, func(a, b replicaState) int {
		return cmp.Or(cmp.Compare(b.end.Term, a.end.Term), cmp.Compare(b.end.Index, a.end.Index), cmp.Compare(a.ID, b.ID))
	})
	if len(left) > 0 {
		voters = config[left[0].ID]
	} else {
		for _, rep := range r.t.Groups[id].Replicas {
			if rep.Voter {
				voters = append(voters, rep.ID)
			}
		}
	}
	for _, v := range voters {
		switch state[v] {
		case multiraft.ReplicaRunning, multiraft.ReplicaEmpty, multiraft.ReplicaWaiting:
			available++
		}
	}
	return left, voters, available, led
}

// leaderless returns a group that has a majority and no leader yet, or 0.
func (r *assessment) leaderless() topology.GroupID {
	for _, id := range r.groups() {
		if _, _, _, led := r.examineGroup(id); !led {
			return id
		}
	}
	return 0
}

func (r *assessment) plan() (p status.RecoverPlan) {
	gone, missing := map[string]bool{}, []string(nil)
	for id, n := range r.nodes {
		if n.Err != nil && !slices.Contains(r.givenUp, string(id)) {
			gone[string(id)] = true
		}
	}
	var unborn []topology.GroupID // they enter the plan when their parent, which has a lower ID, has created them again
	for _, id := range r.groups() {
		left, voters, available, led := r.examineGroup(id)
		if (led || available > len(voters)/2) && r.blocked[id] == nil || slices.Contains(unborn, id) {
			continue
		}
		if len(left) > 0 {
			children := r.missedSplits(id, left[0])
			unborn = append(unborn, children...)
			for _, name := range r.drivesGivenUp(children, left) {
				gone[name] = true
			}
		}
		for _, name := range r.blocked[id] {
			gone[name] = true
		}
		g := status.RecoverGroup{ID: uint64(id), Voters: len(voters), Holds: "objects"}
		if id == topology.SystemGroup {
			g.Holds = "buckets, nodes and drives"
		}
		for _, s := range left {
			copied := status.RecoverCopy{Drive: r.driveName(s.Drive), Replica: string(s.ID), Term: s.end.Term, Index: s.end.Index}
			if s.end.TimeMS > 0 {
				at := time.UnixMilli(s.end.TimeMS).UTC()
				copied.Until = &at
			}
			g.Left = append(g.Left, copied)
		}
		g.VotersLeft = available
		g.Refused = r.obstacle(id, left)
		for _, rep := range r.t.Groups[id].Replicas {
			if r.begun && r.isUnborn(rep) { // the first plan could not name its drive, and nothing on it is given up
				continue
			}
			node := r.t.Drives[rep.Drive].Node
			if s, known := r.nodes[node]; known && s.Err == nil && slices.Contains(voters, rep.ID) && !slices.ContainsFunc(left, func(l replicaState) bool { return l.ID == rep.ID }) {
				gone[r.driveName(rep.Drive)] = true // a drive of a node that responds
			}
		}
		for _, v := range voters {
			if !slices.ContainsFunc(left, func(l replicaState) bool { return l.ID == v }) {
				missing = append(missing, string(v))
			}
		}
		p.Groups = append(p.Groups, g)
	}
	if len(p.Groups) > 0 || r.second {
		p.Lost = slices.Sorted(maps.Keys(gone))
	}
	if r.unplaced = len(p.Lost) == 0 && len(r.givenUp) == 0; r.unplaced { // an outdated topology does not know their drives
		p.Lost = missing
	}
	return p
}

// isUnborn reports whether the drive of a replica is in use, but has not created it yet.
func (r *assessment) isUnborn(rep topology.Replica) (inUse bool) {
	for _, g := range r.nodes[r.t.Drives[rep.Drive].Node].Groups {
		for _, s := range g.Replicas {
			if s.Drive == rep.Drive && s.ID == rep.ID {
				return false
			}
			inUse = inUse || s.Drive == rep.Drive
		}
	}
	return inUse
}

// obstacle returns why a group cannot continue with the newest of the replicas that are left, or "" if it can.
func (r *assessment) obstacle(id topology.GroupID, left []replicaState) string {
	if len(left) == 0 {
		const elsewhere = "A backup has its data, and so may a node or drive of a superseded generation"
		if drive := r.stoppedCopy(id); drive != "" {
			return fmt.Sprintf("the copy of group %d on %s has stopped. Restart its server first. %s", id, drive, elsewhere)
		}
		if len(r.givenUp) > 0 { // starting them may not help
			return fmt.Sprintf("no node that responds has a copy of group %d in use. %s", id, elsewhere)
		}
		if silent := r.unreachableNodes(nil); len(silent) > 0 {
			return fmt.Sprintf("no node that responds has a copy of group %d in use. Bring back %s if you can. %s", id, strings.Join(silent, ", "), elsewhere)
		}
		return fmt.Sprintf("nothing is left of group %d on the drives in use. %s", id, elsewhere)
	}
	// Without the drives and the format of the store, this node can neither name what is lost nor make the commands.
	node := r.nodeOf(left[0].ID)
	if _, known := r.t.Nodes[node]; !known && r.self != "" && node != r.self {
		return fmt.Sprintf("node %s has a copy of the metadata that this node lacks: run 'cairn recover' there", node)
	}
	if id != topology.SystemGroup {
		return r.outdatedBounds(id, left[0])
	}
	return ""
}

// driveName returns the name of a drive for operators.
func (r *assessment) driveName(id storage.DriveID) string {
	d, ok := r.t.Drives[id]
	if !ok {
		return "drive " + id.Short()
	}
	if r.driveDir != nil {
		return r.driveDir(d)
	}
	return string(d.Node) + ":" + d.Path
}

// checkLostNames returns what is missing in the names that the operator gave, or, as long as nothing was done, which
// names are superfluous. Later, names may concern a group that has already continued.
func (r *assessment) checkLostNames(gone, named []string, first bool) (why []string) {
	for _, name := range gone {
		if !slices.Contains(named, name) {
			why = append(why, fmt.Sprintf("%s is unreachable and is not named as lost: bring it back or, if it is permanently lost, "+
				"name it too (--lost %s)", name, strings.Join(gone, ",")))
		}
	}
	for _, name := range named {
		if n := r.nodes[topology.NodeID(name)]; n.Denies {
			why = append(why, fmt.Sprintf("%s is running, but has no connection to this node (%v). Correct that, or shut %s down permanently", name, n.Err, name))
		}
		if slices.Contains(gone, name) || !first {
			continue
		}
		if n, ok := r.nodes[topology.NodeID(name)]; ok && n.Err == nil {
			why = append(why, fmt.Sprintf("%s responds, so it is not lost: leave it out", name))
		} else if !ok {
			why = append(why, fmt.Sprintf("no missing node or drive is called %q: name %s", name, strings.Join(gone, ",")))
		}
	}
	return why
}

// nextGroup returns the group to continue with. Conflict: the operator's names differ from the plan, or no remaining
// replica can continue.
func (r *assessment) nextGroup(plan status.RecoverPlan, lost []string, first bool) (*status.RecoverGroup, error) {
	if r.unplaced && !first { // such as the child of an unrecorded split: the first plan named the drive of its parent instead
		plan.Lost = nil
	}
	why := r.checkLostNames(plan.Lost, lost, first)
	g := plan.Next()
	if g == nil {
		for _, g := range plan.Groups {
			if g.Refused != "" {
				why = append(why, g.Refused)
			}
		}
	}
	if len(why) > 0 {
		return nil, errs.New(errs.Conflict, "recover", "", strings.Join(why, "; "))
	}
	return g, nil
}

// recoverGroup makes a replica the only voter of its group, and informs all nodes which replicas are banned.
func (r *assessment) recoverGroup(ctx context.Context, to *survivors, id topology.GroupID) error {
	survivor, out := r.chooseSurvivor(id)
	node := r.nodeOf(survivor.ID)
	commands, err := r.toRecordedBounds(id, survivor)
	if err != nil {
		return err
	}
	command, err := r.recoveryCommand(id, survivor, out)
	if err != nil {
		return err
	}
	if err := to.recover(ctx, node, id, survivor.ID, out, append(commands, command)...); err != nil {
		return errs.Newf(errs.KindOf(err), "recover", "", "group %d, on node %s: %v; repeat the command to continue", id, node, err)
	}
	var wg sync.WaitGroup
	for other, n := range r.nodes {
		if n.Err == nil && other != node {
			wg.Go(func() { _ = to.recover(ctx, other, id, "", out) }) // it learns of it from the topology, too
		}
	}
	wg.Wait()
	for _, child := range r.missedSplits(id, survivor) {
		for left := []replicaState(nil); len(left) == 0; left, _, _, _ = to.assess(ctx, r.evidence).examineGroup(child) {
			if !retry.Sleep(ctx, 200*time.Millisecond) {
				return errs.Newf(errs.Unavailable, "recover", "", "group %d of the metadata has not started yet: repeat the command to continue", child)
			}
		}
	}
	return nil
}

// chooseSurvivor returns the replica with which a group continues, which is the newest, and all other known replicas.
func (r *assessment) chooseSurvivor(id topology.GroupID) (survivor replicaState, out []topology.ReplicaID) {
	left, voters, _, _ := r.examineGroup(id)
	out = slices.Clone(voters)
	for _, s := range left {
		out = append(out, s.ID)
	}
	for _, rep := range r.t.Groups[id].Replicas {
		out = append(out, rep.ID)
	}
	slices.Sort(out)
	return left[0], slices.DeleteFunc(slices.Compact(out), func(o topology.ReplicaID) bool { return o == left[0].ID })
}

// nodeOf returns the node that has a replica.
func (r *assessment) nodeOf(id topology.ReplicaID) topology.NodeID {
	for node, n := range r.nodes {
		if _, ok := n.Ends[id]; ok {
			return node
		}
	}
	return ""
}

// recoveryCommand returns the command that a group applies when it continues with one replica.
// The system group begins an era with it, and ranges leap within that era.
func (r *assessment) recoveryCommand(id topology.GroupID, survivor replicaState, out []topology.ReplicaID) ([]byte, error) {
	format, command := uint32(max(topology.FormatOldest, r.t.Format)), make([]byte, len(storage.CommandID{}))
	_, _ = rand.Read(command) // never fails
	if id != topology.SystemGroup {
		op := &metapb.RecoveredOp{Era: uint64(r.evidence.Era)}
		return (&metapb.RangeCommand{Version: format, Id: command, Op: &metapb.RangeCommand_Recovered{Recovered: op}}).MarshalVT()
	}
	r.evidence.Era++
	op := &metapb.SetReplicasOp{Group: uint64(topology.SystemGroup), Recovered: true, Era: uint64(r.evidence.Era)}
	op.Replicas = []*metapb.SysReplica{{Id: string(survivor.ID), Drive: survivor.Drive[:], Voter: true}}
	for _, o := range out {
		op.Out = append(op.Out, string(o))
	}
	return (&metapb.SysCommand{Version: format, Id: command, Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}}).MarshalVT()
}

// stoppedCopy names a drive whose replica of a group may run again after a restart, or returns "".
func (r *assessment) stoppedCopy(id topology.GroupID) string {
	for _, n := range r.nodes {
		for _, g := range n.Groups {
			for _, rep := range g.Replicas {
				if g.Group == id && rep.State == multiraft.ReplicaFailed && !rep.Drive.IsZero() && !slices.Contains(r.t.Groups[id].Out, rep.ID) {
					return r.driveName(rep.Drive)
				}
			}
		}
	}
	return ""
}
