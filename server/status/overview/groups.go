package overview

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/raft/multiraft"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage/topology"
)

// mergeGroupReports combines what all nodes report about the groups: each replica as its own node reports it, and
// leader and term from the newest term.
func mergeGroupReports(t *topology.Topology, reports map[topology.NodeID]*NodeReport) []GroupReport {
	all := map[topology.GroupID]*GroupReport{}
	for id, g := range t.Groups {
		row := &GroupReport{ID: id}
		for _, r := range g.Replicas {
			row.Replicas = append(row.Replicas,
				ReplicaReport{ID: r.ID, Drive: r.Drive.String(), Voter: r.Voter, State: string(multiraft.ReplicaAway)})
		}
		all[id] = row
	}
	for _, l := range reports {
		for _, g := range l.Groups {
			row := all[g.ID]
			if row == nil {
				row = &GroupReport{ID: g.ID}
				all[g.ID] = row
			}
			row.add(&g)
		}
	}
	for _, l := range reports {
		for _, g := range l.Groups {
			all[g.ID].addProgress(&g)
		}
	}
	out := make([]GroupReport, 0, len(all))
	for _, g := range all {
		if g.Leader != "" && !g.Leads {
			g.compareProgress()
		}
		slices.SortFunc(g.Replicas, func(a, b ReplicaReport) int { return strings.Compare(string(a.ID), string(b.ID)) })
		out = append(out, *g)
	}
	slices.SortFunc(out, func(a, b GroupReport) int { return int(a.ID) - int(b.ID) })
	return out
}

// add merges what one node reports about the group.
func (g *GroupReport) add(seen *GroupReport) {
	if seen.Term > g.Term || seen.Term == g.Term && (seen.Leads || g.Leader == "") {
		g.Term, g.Leader = seen.Term, seen.Leader
		g.Leads = seen.Leads || g.Leads && seen.Term == g.Term
	}
	for _, r := range seen.Replicas {
		if r.State == string(multiraft.ReplicaAway) {
			continue
		}
		r.CatchingUp = false // see addProgress
		i := slices.IndexFunc(g.Replicas, func(o ReplicaReport) bool { return o.ID == r.ID })
		if i < 0 {
			g.Replicas = append(g.Replicas, r)
			continue
		}
		g.Replicas[i] = r
	}
}

// addProgress marks the replicas that are catching up, if seen is from the leader of the newest term.
func (g *GroupReport) addProgress(seen *GroupReport) {
	for _, r := range seen.Replicas {
		if !r.CatchingUp || seen.Term != g.Term {
			continue
		}
		if i := slices.IndexFunc(g.Replicas, func(o ReplicaReport) bool { return o.ID == r.ID }); i >= 0 {
			g.Replicas[i].CatchingUp = true
		}
	}
}

// compareProgress marks the replicas that have applied less than another one. Nodes report at different moments, so
// after an election, there may be no report in which the new leader says who is catching up.
func (g *GroupReport) compareProgress() {
	var most uint64
	for _, r := range g.Replicas {
		most = max(most, r.Applied)
	}
	for i, r := range g.Replicas {
		g.Replicas[i].CatchingUp = r.CatchingUp || r.Applied < most
	}
}

// Groups returns the status of all Raft groups.
func Groups(t *topology.Topology, reports map[topology.NodeID]*NodeReport) (out []status.Group) {
	byID := map[string]topology.Drive{}
	for id, d := range t.Drives {
		byID[id.String()] = d
	}
	for _, g := range mergeGroupReports(t, reports) {
		row := status.Group{ID: uint64(g.ID), Role: "range", Leader: string(g.Leader), Term: g.Term}
		if g.ID == topology.SystemGroup {
			row.Role = "system"
		}
		for _, r := range g.Replicas {
			d := byID[r.Drive]
			row.Replicas = append(row.Replicas, replicaStatus(&g, &r, d))
			if r.Voter {
				row.Voters++
			}
			if r.Err != "" {
				row.StoppedOn = replicaLocation(string(d.Node), d.Path)
				row.Trouble = conditions.StoppedReplica(row.StoppedOn) + ": " + r.Err
			}
		}
		if g.Leader == "" {
			row.Trouble = explainNoLeader(&row, byID)
			if row.Voters == 0 || hasUnrecordedVoter(&g, reports) {
				row.Trouble = "It has no leader, and this status lacks some of its voters. Bring back all nodes and drives. After a permanent loss, 'cairn recover' shows how to continue"
			}
		}
		out = append(out, row)
	}
	return out
}

// hasUnrecordedVoter reports whether a replica's log names a voter that g lacks. After a crash, a node has an old
// topology until a leader lets it apply its log again.
func hasUnrecordedVoter(g *GroupReport, reports map[topology.NodeID]*NodeReport) bool {
	unrecorded := func(r ReplicaReport) bool {
		return r.Voter && !slices.ContainsFunc(g.Replicas, func(o ReplicaReport) bool { return o.ID == r.ID })
	}
	for _, l := range reports {
		for _, seen := range l.Groups {
			if seen.ID == g.ID && seen.Term == g.Term && slices.ContainsFunc(seen.Replicas, unrecorded) {
				return true
			}
		}
	}
	return false
}

// explainNoLeader returns why a group may have no leader, and what to do.
func explainNoLeader(g *status.Group, drives map[string]topology.Drive) string {
	var away []string
	for _, r := range g.Replicas {
		if r.Voter && r.State == status.ReplicaNotReached {
			if slices.ContainsFunc(g.Replicas, func(o status.Replica) bool { return o.Node == r.Node && o.State != r.State }) {
				r.Node = "" // its node responds, so the drive is missing
			}
			away = append(away, replicaLocation(r.Node, drives[r.Drive].Path))
		}
	}
	unreachable := len(away)
	slices.Sort(away)
	places := strings.Join(slices.Compact(away), ", ")
	switch {
	case 2*unreachable < g.Voters:
		return "It has no leader, but a majority of its voters is up. They elect one within seconds"
	case g.Voters == 1:
		return fmt.Sprintf("Its only voter is on %s, which is unreachable. Bring it back. If it is permanently lost, 'cairn recover' shows how to continue without it", places)
	}
	return fmt.Sprintf("It has no leader, because only %d of its %d voters can be reached. Bring back %s. After a permanent loss, 'cairn recover' shows how to continue", g.Voters-unreachable, g.Voters, places)
}

// replicaLocation returns where a replica is, for operators.
func replicaLocation(node, path string) string {
	if node == "" || node == "node-1" {
		return "drive " + path
	}
	return "node " + node
}

func replicaStatus(g *GroupReport, r *ReplicaReport, d topology.Drive) status.Replica {
	row := status.Replica{ID: string(r.ID), Drive: r.Drive, Node: string(d.Node), Zone: string(d.Zone), Voter: r.Voter, State: "follower", Applied: r.Applied}
	switch multiraft.ReplicaState(r.State) {
	case multiraft.ReplicaRunning:
		if r.ID == g.Leader {
			row.State = "leader"
		} else if r.CatchingUp {
			row.State = status.ReplicaCatchingUp
		}
	case multiraft.ReplicaEmpty:
		row.State = status.ReplicaCatchingUp
	case multiraft.ReplicaAway:
		row.State = status.ReplicaNotReached
	default:
		row.State = status.ReplicaStopped
	}
	return row
}
