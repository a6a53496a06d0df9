package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"cairn/server/status"
	"cairn/storage/topology"
)

// odd is a replica that differs from most others of its group, or cannot be read.
type odd struct {
	Replica
	why string
}

// Replicas only compares the replicas of every group, and returns their problems.
func Replicas(ctx context.Context, cfg Config) ([]status.Problem, error) {
	r := newRun(cfg)
	err := r.checkReplicas(ctx)
	if err == nil {
		err = r.reportReplicas(ctx)
	}
	return r.report.Problems, err
}

// checkReplicas compares the contents of the replicas of every group. A majority of the voters must be readable and
// identical, and every other replica that can be compared must match them. Problems are reported later, by
// reportReplicas, because the contents of the other replicas determine whether a replica can be replaced.
func (r *run) checkReplicas(ctx context.Context) error {
	stop := r.repeatProgress(ctx)
	all, err := r.cfg.Meta.Replicas(ctx)
	stop()
	if err != nil {
		return err
	}
	r.reportUnreadFiles(all)
	groups := map[topology.GroupID][]Replica{}
	for _, x := range all {
		groups[x.Group] = append(groups[x.Group], x)
	}
	r.count(func(c *counts) { c.groups, c.replicas = int64(len(groups)), int64(len(all)) })
	wanted, now := 0, r.cfg.Topology()
	if r.cfg.Voters != nil {
		wanted = r.cfg.Voters()
	}
	for g := range r.topo.Groups {
		if now.Merged(g) {
			r.tick(item{what: itemReplicas, group: g})
		}
	}
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		best := r.group(g, groups[g])
		if CountVoters(groups[g]) < wanted {
			r.skip(item{what: itemReplicas, group: g}, "They are being created or replaced. Verify again when cairn has finished that.")
		}
		r.tick(item{what: itemReplicas, group: g})
		if r.cfg.Lead == nil || best == nil || !slices.ContainsFunc(r.odd, func(o odd) bool { return o.Group == g }) {
			continue
		}
		// The following reads must use a replica that matches most of the others. Otherwise, they would report what only the
		// differing replica lacks as missing everywhere. Clients benefit, too.
		if err := r.cfg.Lead(ctx, *best); err != nil {
			r.note("group %d: leadership could not be transferred to a replica that agrees with the others: %v", g, err)
		}
	}
	return nil
}

// CountVoters returns the number of voters among replicas.
func CountVoters(replicas []Replica) (n int) {
	for i := range replicas {
		if replicas[i].Voter {
			n++
		}
	}
	return n
}

// group compares the replicas of a group, and returns one that matches most voters, or nil if there is none. Replicas
// with the same rows match, whatever their index.
func (r *run) group(g topology.GroupID, replicas []Replica) *Replica {
	votes, voters, absent := map[string]int{}, CountVoters(replicas), 0
	var best *Replica
	for i := range replicas {
		x := &replicas[i]
		if r.absent(x) {
			r.skip(item{what: itemReplicas, group: g}, "Their drive or node does not respond. Verify again when it is back.")
		}
		if x.Voter && r.absent(x) {
			absent++
		}
		if x.Err != nil {
			r.odd = append(r.odd, odd{*x, x.Err.Error()})
			continue
		}
		if !x.Voter {
			continue
		}
		if votes[string(x.Hash)]++; best == nil || votes[string(x.Hash)] > votes[string(best.Hash)] || votes[string(x.Hash)] == votes[string(best.Hash)] && x.Applied > best.Applied {
			best = x
		}
	}
	if best == nil || votes[string(best.Hash)] <= voters/2 {
		advice := "Run the check again when less is written"
		if len(votes) <= 1 { // writes cannot be the cause
			advice = "Bring back any missing drives or nodes, and see 'cairn status'"
		}
		r.problem(status.Problem{Kind: KindReplica, Unchecked: absent > 0 && len(votes) <= 1, Detail: fmt.Sprintf("group %d: no majority of its %d voters can be read and holds the same. %s", g, voters, advice)})
		if r.faulty[g] = true; best == nil {
			return nil
		}
	}
	for _, x := range replicas {
		switch {
		case x.Err != nil || string(x.Hash) == string(best.Hash):
		case x.Applied == best.Applied:
			r.odd = append(r.odd, odd{x, fmt.Sprintf("at index %d it holds other rows than others", x.Applied)})
		default:
			r.skip(item{what: itemReplicas, group: g}, fmt.Sprintf("The one on drive %s is behind the others. "+
				"If that drive is full, free space on it. Verify again when the replica has caught up.", r.driveName(x.Drive)))
		}
	}
	if r.faulty[g] {
		return nil
	}
	return best
}

// absent reports whether a replica could not be reached, which says nothing about its contents. A node that has just
// stopped is not recorded as down yet.
func (r *run) absent(x *Replica) bool {
	return x.Err != nil && (Unreachable(x.Err) || r.onDownNode(x.Drive))
}

// reportReplicas reports the replicas that differ and, if requested, replaces them. It replaces one only if the others
// are intact, because rows that they lack may exist only in the replica that differs.
func (r *run) reportReplicas(ctx context.Context) error {
	for _, x := range r.odd {
		p := r.on(status.Problem{Kind: KindReplica, Replica: string(x.ID), Detail: fmt.Sprintf("group %d: %s", x.Group, x.why)}, x.Drive)
		switch sound := !r.faulty[x.Group] && len(r.short) == 0 && len(r.blind) == 0; {
		case x.Err != nil && r.onDownNode(x.Drive):
			p.Unchecked = true
			p.Detail = fmt.Sprintf("node %s is down, so its replica of group %d was not checked. Start the node and verify again", r.topo.Drives[x.Drive].Node, x.Group)
		case r.absent(&x.Replica):
			p.Unchecked = true
			p.Detail = fmt.Sprintf("the replica of group %d was not checked (%s). Bring back its node or drive, and verify again", x.Group, x.why)
		case !sound:
			p.Detail += "; it was not replaced, because it may have rows that the others cannot provide"
		case r.cfg.Mend == nil:
			p.Detail += "; 'cairn verify --repair' replaces it with a copy of the others"
		default:
			if err := r.cfg.Replace(ctx, x.Replica); err != nil {
				p.Detail += "; it could not be replaced: " + err.Error()
			} else {
				p.Detail, p.Repaired = p.Detail+"; it was replaced with a copy of the others", true
				if x.Err == nil {
					p.Detail += ", and its own rows were set aside: 'cairn status' lists the directory"
				}
			}
		}
		r.problem(p)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}
