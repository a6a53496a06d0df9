package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// RecoverStopped is Coordinator.Plan, if planOnly is set, or Recover for a single-node store, which does not start
// without a majority. For a node of a cluster, it only lists the generations.
// Errors, in addition to theirs: those of controller.OpenOffline.
func RecoverStopped(
	ctx context.Context, ctl controller.Config, raft multiraft.Config, source string, lost []string, planOnly bool,
) (first status.RecoverPlan, err error) {
	host, err := multiraft.New(raft)
	if err != nil {
		return first, err
	}
	s, err := controller.OpenOffline(ctl, host, source)
	if err != nil {
		return first, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	table := generationTable(s.Drives, s.Generation.Heard, nil)
	if ctl.Cluster != nil {
		return status.RecoverPlan{Generations: table, Stopped: true}, nil
	}
	ctx, deadline := withGroupDeadline(ctx)
	defer deadline.stop()
	from := singleNodeSurvivors(host, func() *topology.Topology { return s.Topology }, s.DriveDir)
	from.recover = func(_ context.Context, _ topology.NodeID, g topology.GroupID, id topology.ReplicaID,
		out []topology.ReplicaID, commands ...[]byte,
	) error {
		host.SetTopology(s.Topology)
		return host.Overrule(g, id, out, commands...)
	}
	from.renew = func(ctx context.Context) error {
		if err := host.WaitLeader(ctx, topology.SystemGroup); err != nil {
			return err
		}
		return host.Read(ctx, topology.SystemGroup, func(r pebble.Reader) error {
			t, err := sysstate.Topology(r)
			if err == nil {
				s.Topology = t
			}
			return err
		})
	}
	state := s.Generation.State()
	abandons := state != generation.Current
	s.Memory.Era = max(s.Memory.Era, max(s.Generation.Era, 1)-1) // an interrupted recovery may not have reached its era
	blocked := blockedGroups(ctx, s, from, abandons)
	for round := 0; ; round++ {
		r := from.assess(ctx, &s.Memory)
		r.blocked = blocked
		if err := from.catchUp(ctx, r); err != nil {
			return first, err
		}
		plan := withImages(withAwaited(r.plan(), s), s)
		if round == 0 {
			first = plan
			first.Generations, first.Second, first.Interrupted = table, state == generation.Superseded, state == generation.Promised
			first.ConfirmsAccess = len(plan.Lost) > 0 && r.isSecondDrive(s)
			if abandons {
				first.From = s.Generation.ID.String()
			}
			if len(plan.Groups) > 0 {
				first.Unreadable = r.unreadableData(host, s.IsPresent)
			}
		}
		if planOnly {
			return first, nil
		}
		var era topology.Era
		begin := func() error {
			return s.Begin(era, generation.Ancestor{Cuts: r.cuts(), Waits: waitsAfter(first.ConfirmsAccess)})
		}
		if len(plan.Groups) == 0 {
			named := len(r.checkLostNames(plan.Lost, lost, false)) == 0
			if round == 0 && len(plan.Images) > 0 && !named {
				return first, errs.Newf(errs.Conflict, "recover", "", "only old images are left: to continue with them, run %s", plan.Command())
			}
			if round == 0 && len(plan.Lost) > 0 && named {
				if err := begin(); err != nil {
					return first, err
				}
			}
			if err := s.AcceptImages(); err != nil {
				return first, err
			}
			return first, r.recordVoters(s) // again, if an earlier run was interrupted
		}
		next, err := r.nextGroup(plan, lost, round == 0)
		if err != nil {
			return first, err
		}
		g := topology.GroupID(next.ID)
		if round == 0 && abandons {
			s.Memory.Era = eraBeyondAbandoned(s.Memory.Era)
			era = s.Memory.Era + 1
		}
		if round == 0 || !r.isPermittedBy(s.Generation.Generation, g) {
			if err := begin(); err != nil {
				return first, err
			}
		}
		if err := r.recoverGroup(ctx, from, g); err != nil {
			return first, err
		}
		if err := host.WaitLeader(ctx, g); err != nil {
			return first, err
		}
		delete(blocked, g)
		ctx = deadline.extend(g)
	}
}

// withAwaited adds the drives for which a start waits although all groups have a majority. drives.json is outdated
// then, and only a recovery corrects it.
func withAwaited(plan status.RecoverPlan, s *controller.OfflineStore) status.RecoverPlan {
	if len(plan.Groups) > 0 {
		return plan
	}
	for _, drives := range s.Awaited() {
		for _, d := range drives {
			plan.Lost, plan.Outdated = append(plan.Lost, s.DriveDir(d)), true
		}
	}
	slices.Sort(plan.Lost)
	plan.Lost = slices.Compact(plan.Lost)
	return plan
}

// withImages adds the old images. The operator must name those that the store continues with, too: their latest state
// is lost.
func withImages(plan status.RecoverPlan, s *controller.OfflineStore) status.RecoverPlan {
	if plan.Images = s.Images(); len(plan.Images) > 0 {
		plan.Lost, plan.Outdated = slices.Compact(slices.Sorted(slices.Values(append(plan.Lost, plan.Images...)))), false
	}
	if len(plan.Groups) > 0 || len(plan.Images) > 0 {
		plan.Rejected = s.Rejected()
	}
	return plan
}

// electionTimeout is how long a group with a majority gets to elect a leader. It covers several election timeouts.
const electionTimeout = 30 * time.Second

// blockedGroups returns assessment.blocked. A majority by a replica's own configuration is not enough for a start in
// two cases: drives.json knows of another voter, so those here may be from a snapshot, or are superseded; or the voters
// disagree about their group, and elect no leader.
func blockedGroups(ctx context.Context, s *controller.OfflineStore, from *survivors, superseded bool) map[topology.GroupID][]string {
	electing, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	r, awaited, blocked := from.assess(ctx, &s.Memory), s.Awaited(), map[topology.GroupID][]string{}
	for _, id := range r.groups() {
		left, voters, available, _ := r.examineGroup(id)
		switch {
		case len(voters) == 1 || available <= len(voters)/2 || superseded:
			if superseded {
				blocked[id] = []string{}
			}
			for _, d := range awaited[id] {
				blocked[id] = append(blocked[id], s.DriveDir(d))
			}
		case len(left) == available && s.Host.WaitLeader(electing, id) != nil:
			for _, older := range left[1:] {
				blocked[id] = append(blocked[id], r.driveName(older.Drive))
			}
		}
	}
	return blocked
}

// recordVoters records which groups have a single voter now. Otherwise, the next start would look for a majority of the
// previous voters.
func (r *assessment) recordVoters(s *controller.OfflineStore) error {
	for _, id := range r.groups() {
		left, voters, _, _ := r.examineGroup(id)
		for _, l := range left {
			if len(voters) == 1 && voters[0] == l.ID {
				if err := s.Recovered(id, l.Drive); err != nil {
					return err
				}
			}
		}
	}
	for id := range s.Awaited() { // it has a leader with other voters, or was merged into another group
		if err := s.Forget(id); err != nil {
			return err
		}
	}
	return nil
}

// singleNodeID returns the node of all drives of a single-node store.
func singleNodeID(t *topology.Topology) topology.NodeID {
	for _, d := range t.Drives {
		return d.Node
	}
	return ""
}
