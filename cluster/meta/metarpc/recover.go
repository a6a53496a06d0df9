package metarpc

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// recoverTimeout is how long a node may take to recover a group.
const recoverTimeout = time.Minute

// addEnds adds the ends of their logs to the replicas.
func addEnds(ans *nodepb.GroupStatusAnswer, host Host) {
	s := StandingHere(host)
	ans.Suspended = host.Suspended()
	for _, g := range ans.Groups {
		for _, r := range g.Replicas {
			id := topology.ReplicaID(r.Id)
			e := s.Ends[id]
			r.EndTerm, r.EndIndex, r.EndMs, r.Generation, r.Outlook = e.Term, e.Index, e.TimeMS, s.Generations[id], s.Outlooks[id]
		}
	}
}

// StandingHere returns what this process reports about its replicas.
func StandingHere(host Host) Standing {
	s := Standing{
		Groups: host.Status(), Ends: host.Ends(), Generations: map[topology.ReplicaID]uint64{},
		Outlooks: map[topology.ReplicaID]*nodepb.RangeOutlook{},
	}
	frozen := map[storage.DriveID][]*metapb.RangeDescriptor{}
	for _, g := range s.Groups {
		for _, rep := range g.Replicas {
			if _, runs := s.Ends[rep.ID]; !runs || g.Group == topology.SystemGroup {
				continue
			}
			_ = host.PreviewState(rep.ID, rangestate.ChangesDescriptor, func(r pebble.Reader) error { // a replica that cannot be read has no outlook
				if _, known := frozen[rep.Drive]; !known {
					frozen[rep.Drive], _ = rangestate.FrozenRanges(r) // rows that cannot be read are of no use to a merge
				}
				if o, err := outlook(r, g.Group, frozen[rep.Drive]); err == nil {
					s.Outlooks[rep.ID], s.Generations[rep.ID] = o, o.Range.Generation
				}
				return nil
			})
		}
	}
	return s
}

// outlook describes a range in the state of a drive, which has these frozen ranges.
func outlook(r pebble.Reader, g topology.GroupID, frozen []*metapb.RangeDescriptor) (*nodepb.RangeOutlook, error) {
	v, err := rangestate.NewView(r, g)
	if err != nil {
		return nil, err
	}
	o := &nodepb.RangeOutlook{Range: v.Descriptor()}
	for _, d := range frozen {
		if f := d.Frozen; f.Into == uint64(g) && f.IntoGeneration == o.Range.Generation {
			o.Frozen = d
			if op, err := rangestate.PlanMerge(r, g,
				topology.Merge{Generation: f.IntoGeneration, Right: topology.GroupID(d.Group), RightGeneration: d.Generation}); err == nil {
				o.Merge = op
			}
		}
	}
	return o, nil
}

// Recover implements nodepb.MetaServer.
func (s *Server) Recover(ctx context.Context, req *nodepb.RecoverRequest) (*nodepb.RecoverAnswer, error) {
	done, err := s.admit(ctx, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	g, out := topology.GroupID(req.Group), replicaIDs(req.Out)
	if req.Replica == "" {
		s.cfg.Host.PutOut(g, out)
		return &nodepb.RecoverAnswer{}, nil
	}
	return &nodepb.RecoverAnswer{}, s.cfg.Host.Recover(ctx, g, topology.ReplicaID(req.Replica), out, req.Commands...)
}

func replicaIDs(ids []string) (out []topology.ReplicaID) {
	for _, id := range ids {
		out = append(out, topology.ReplicaID(id))
	}
	return out
}

// Recover makes a replica on a node the only voter of its group; see multiraft.Host.Recover. If id is empty, the node
// is only informed which replicas must never act again.
func (r *Router) Recover(
	ctx context.Context, node topology.NodeID, g topology.GroupID, id topology.ReplicaID, out []topology.ReplicaID, commands ...[]byte,
) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	if node == r.cfg.Self {
		if id == "" {
			r.cfg.Host.PutOut(g, out)
			return nil
		}
		return r.cfg.Host.Recover(ctx, g, id, out, commands...)
	}
	m, err := r.at(node)
	if err != nil {
		return err
	}
	req := &nodepb.RecoverRequest{Group: uint64(g), Replica: string(id), Commands: commands}
	for _, o := range out {
		req.Out = append(req.Out, string(o))
	}
	_, err = m.Recover(ctx, req)
	return err
}

// Standing is what a node reports about its replicas.
type Standing struct {
	Groups []multiraft.GroupStatus
	Ends   map[topology.ReplicaID]multiraft.End
	// Generations are those of ranges' bounds, as the replicas will have them. They are never lower than the current ones.
	Generations map[topology.ReplicaID]uint64
	Outlooks    map[topology.ReplicaID]*nodepb.RangeOutlook // of ranges
	Memory      topology.Memory                             // of its drives
	Suspended   bool                                        // of another node: a recovery has given up its replicas
	Err         error                                       // the node does not respond
	Denies      bool                                        // with Err: the node runs, but one of the two rejects the other's certificate
}

// Standings asks this node and others for their groups and the ends of their logs, each for at most wait.
func (r *Router) Standings(ctx context.Context, others []topology.NodeID, wait time.Duration) map[topology.NodeID]Standing {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	out := map[topology.NodeID]Standing{r.cfg.Self: StandingHere(r.cfg.Host)}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range others {
		wg.Go(func() {
			s := r.standing(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			out[id] = s
		})
	}
	wg.Wait()
	return out
}

func (r *Router) standing(ctx context.Context, node topology.NodeID) (s Standing) {
	m, err := r.at(node)
	if err != nil {
		return Standing{Err: err}
	}
	ans, err := m.GroupStatus(ctx, &nodepb.GroupStatusRequest{Ends: true})
	if err != nil {
		return Standing{Err: errs.Wrap(errs.Unavailable, "metarpc.status", string(node), err), Denies: errs.Is(err, errs.AccessDenied)}
	}
	s.Suspended = ans.Suspended
	s.Memory = topology.Memory{Era: topology.Era(ans.Era), BornMS: ans.BornMs}
	s.Ends, s.Generations = map[topology.ReplicaID]multiraft.End{}, map[topology.ReplicaID]uint64{}
	s.Outlooks = map[topology.ReplicaID]*nodepb.RangeOutlook{}
	for _, pb := range ans.Groups {
		s.Groups = append(s.Groups, groupFromPB(pb))
		for _, p := range pb.Replicas {
			if p.EndIndex != 0 {
				s.Ends[topology.ReplicaID(p.Id)] = multiraft.End{Term: p.EndTerm, Index: p.EndIndex, TimeMS: p.EndMs}
				s.Generations[topology.ReplicaID(p.Id)], s.Outlooks[topology.ReplicaID(p.Id)] = p.Generation, p.Outlook
			}
		}
	}
	return s
}
