package metarpc

import (
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// at returns the service of another node.
func (r *Router) at(node topology.NodeID) (nodepb.MetaClient, error) {
	cc, err := r.cfg.Conn(node)
	if err != nil {
		return nil, err
	}
	return nodepb.NewMetaClient(cc), nil
}

// CreateReplica creates an empty replica on a drive of a node. It may be repeated. Errors as in multiraft.Host;
// Unavailable: the node does not respond.
func (r *Router) CreateReplica(ctx context.Context, node topology.NodeID, g topology.GroupID, rep topology.Replica) error {
	if node == r.cfg.Self {
		return r.cfg.Host.CreateReplica(g, rep)
	}
	m, err := r.at(node)
	if err != nil {
		return err
	}
	_, err = m.CreateReplica(ctx, &nodepb.ReplicaRequest{Group: uint64(g), Replica: string(rep.ID), Drive: rep.Drive[:], Voter: rep.Voter})
	return err
}

// LeaderStatus returns a group's status as the node of its leader sees it. Errors: NotLeader, Unavailable.
func (r *Router) LeaderStatus(ctx context.Context, g topology.GroupID) (out multiraft.GroupStatus, err error) {
	for _, st := range r.cfg.Host.Status() {
		if st.Group == g && st.Local {
			return st, nil
		}
	}
	err = r.atLeader(ctx, g, 1, func(ctx context.Context, m nodepb.MetaClient) error {
		ans, err := m.GroupStatus(ctx, &nodepb.GroupStatusRequest{Group: uint64(g)})
		if err != nil {
			return err
		}
		for _, pb := range ans.Groups {
			if out = groupFromPB(pb); out.Group == g && out.Local {
				return nil
			}
		}
		return errs.Newf(errs.NotLeader, "metarpc.status", "", "group %d is not led there", g)
	})
	return out, err
}

// AddReplica makes a replica a member of its group, wherever the group's leader is. The replica must exist
// (CreateReplica). ctx limits the wait until a voter has caught up. It may be repeated. Errors as in multiraft.Host.
func (r *Router) AddReplica(ctx context.Context, g topology.GroupID, rep topology.Replica) error {
	return r.change(ctx, func() error { return r.cfg.Host.AddReplica(ctx, g, rep) },
		&nodepb.ChangeMemberRequest{Change: nodepb.ChangeMemberRequest_ADD, Group: uint64(g), Replica: string(rep.ID), Drive: rep.Drive[:], Voter: rep.Voter})
}

// RemoveReplica removes a member of a group, wherever the group's leader is. The node that has the replica then
// destroys it (multiraft.ProveRemoval), unless that is the leader's node. It may be repeated. Errors as in
// multiraft.Host.
func (r *Router) RemoveReplica(ctx context.Context, g topology.GroupID, rep topology.ReplicaID) error {
	return r.change(ctx, func() error { return r.cfg.Host.RemoveReplica(ctx, g, rep) },
		&nodepb.ChangeMemberRequest{Change: nodepb.ChangeMemberRequest_REMOVE, Group: uint64(g), Replica: string(rep)})
}

// TransferLeader transfers a group's leadership to one of its voters. Errors as in multiraft.Host.
func (r *Router) TransferLeader(ctx context.Context, g topology.GroupID, to topology.ReplicaID) error {
	return r.change(ctx, func() error { return r.cfg.Host.TransferLeader(ctx, g, to) },
		&nodepb.ChangeMemberRequest{Change: nodepb.ChangeMemberRequest_TRANSFER, Group: uint64(g), Replica: string(to)})
}

func (r *Router) change(ctx context.Context, here func() error, req *nodepb.ChangeMemberRequest) error {
	err := here()
	if !errs.Is(err, errs.NotLeader) {
		return err
	}
	g := topology.GroupID(req.Group)
	r.hint(g, err)
	return r.atLeader(ctx, g, 0, func(ctx context.Context, m nodepb.MetaClient) error {
		_, err := m.ChangeMember(ctx, req)
		return err
	})
}

// Status returns what a node reports about the groups that have replicas there.
func (r *Router) Status(ctx context.Context, node topology.NodeID) ([]multiraft.GroupStatus, error) {
	if node == r.cfg.Self {
		return r.cfg.Host.Status(), nil
	}
	m, err := r.at(node)
	if err != nil {
		return nil, err
	}
	ans, err := m.GroupStatus(ctx, &nodepb.GroupStatusRequest{})
	if err != nil {
		return nil, err
	}
	var out []multiraft.GroupStatus
	for _, pb := range ans.Groups {
		out = append(out, groupFromPB(pb))
	}
	return out, nil
}

// Limits of Contents while it searches for a moment at which all replicas are at one index. Followers of a quiet group
// learn of the last commit up to a second late.
const (
	contentsTries = 8
	contentsPause = 300 * time.Millisecond
)

// Contents hashes all replicas of a group on all nodes that the topology names. All hashes are from the same index if
// the group is quiet for a moment. Otherwise, the indexes differ from node to node. If a node does not respond, its
// replicas are listed with Err.
func (r *Router) Contents(ctx context.Context, g topology.GroupID) ([]multiraft.Content, error) {
	for try := 1; ; try++ {
		all := r.ContentsAt(ctx, g, 0)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if try == contentsTries || oneIndex(all) {
			return all, nil
		}
		pause := time.NewTimer(contentsPause)
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
		}
	}
}

func oneIndex(all []multiraft.Content) bool {
	var at uint64
	for _, c := range all {
		if c.Hash == nil {
			continue
		}
		if at != 0 && c.Applied != at {
			return false
		}
		at = c.Applied
	}
	return true
}

// ContentsAt hashes the replicas of a group at an index that the group reaches within seconds; 0: now. It asks each
// node once, all at the same time. Each Content contains the index at which it was taken: a node that does not
// reach the index in time returns what it has.
func (r *Router) ContentsAt(ctx context.Context, g topology.GroupID, at uint64) []multiraft.Content {
	t := r.cfg.Topology()
	type answer struct {
		node topology.NodeID
		all  []multiraft.Content
		err  error
	}
	nodes, _ := r.members(g)
	nodes = append(nodes, r.cfg.Self)
	answers := make(chan answer, len(nodes))
	for _, n := range nodes {
		go func() {
			all, err := r.contentsOf(ctx, n, g, at)
			answers <- answer{n, all, err}
		}()
	}
	byID := map[topology.ReplicaID]multiraft.Content{}
	failed := map[topology.NodeID]error{}
	for range nodes { // each response arrives before ctx ends, or fails with it
		a := <-answers
		if a.err != nil && !errs.Is(a.err, errs.NotFound) {
			failed[a.node] = a.err
		}
		for _, c := range a.all {
			// Only a replica's own node knows its state, but if it has stopped, only the others know that it is a member.
			other, ok := byID[c.ID]
			if ok && other.State != multiraft.ReplicaAway {
				c, other = other, c
			}
			c.Member, c.Voter = c.Member || other.Member, c.Voter || other.Voter
			byID[c.ID] = c
		}
	}
	for _, rep := range t.Groups[g].Replicas {
		c, ok := byID[rep.ID]
		if ok && c.State != multiraft.ReplicaAway {
			continue
		}
		if !ok {
			c = multiraft.Content{ID: rep.ID, Member: true, Voter: rep.Voter, State: multiraft.ReplicaAway}
		}
		c.Drive = rep.Drive
		if n, ok := nodeOf(t, r.cfg.Resolve, g, rep.ID); ok {
			c.Err = failed[n]
		}
		byID[rep.ID] = c
	}
	var out []multiraft.Content
	for _, c := range byID {
		out = append(out, c)
	}
	slices.SortFunc(out, func(a, b multiraft.Content) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return out
}

// contentsTimeout lets a node read a full range at 0.5 MB/s. A call ends much earlier if the node or its drive fails.
const contentsTimeout = 6 * time.Hour

func (r *Router) contentsOf(ctx context.Context, node topology.NodeID, g topology.GroupID, at uint64) ([]multiraft.Content, error) {
	if node == r.cfg.Self {
		return r.cfg.Host.ContentsAt(ctx, g, at)
	}
	m, err := r.at(node)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, contentsTimeout)
	defer cancel()
	ans, err := m.Contents(limited, &nodepb.ContentsRequest{Group: uint64(g), At: at})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, errs.Newf(errs.Timeout, "metarpc.contents", string(node), "the node has not read group %d within %v", g, contentsTimeout)
	}
	if err != nil {
		return nil, err
	}
	var out []multiraft.Content
	for _, pb := range ans.Replicas {
		out = append(out, multiraft.Content{ReplicaStatus: replicaFromPB(pb), Hash: pb.Hash})
	}
	return out, nil
}
