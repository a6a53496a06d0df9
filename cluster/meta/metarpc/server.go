package metarpc

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/grpc"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Host runs the replicas of this node: *multiraft.Host.
type Host interface {
	Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error)
	Read(ctx context.Context, g topology.GroupID, fn func(pebble.Reader) error) error
	ReadSnapshot(ctx context.Context, g topology.GroupID, fn func(r pebble.Reader, cut <-chan struct{}) error) error
	LeaderOf(g topology.GroupID) (topology.ReplicaID, bool)
	Status() []multiraft.GroupStatus
	ContentsAt(ctx context.Context, g topology.GroupID, at uint64) ([]multiraft.Content, error)
	CreateReplica(g topology.GroupID, r topology.Replica) error
	AddReplica(ctx context.Context, g topology.GroupID, r topology.Replica) error
	RemoveReplica(ctx context.Context, g topology.GroupID, r topology.ReplicaID) error
	TransferLeader(ctx context.Context, g topology.GroupID, to topology.ReplicaID) error
	Ends() map[topology.ReplicaID]multiraft.End
	Recover(ctx context.Context, g topology.GroupID, id topology.ReplicaID, out []topology.ReplicaID, commands ...[]byte) error
	PreviewState(id topology.ReplicaID, matters func(command []byte) bool, fn func(pebble.Reader) error) error
	Suspended() bool
	PutOut(g topology.GroupID, ids []topology.ReplicaID)
}

// ServerConfig configures a Server. Host, Topology and Caller are required.
type ServerConfig struct {
	Self     topology.NodeID
	Host     Host
	Topology func() *topology.Topology // never nil
	// Caller returns the authenticated node that made a call.
	Caller func(ctx context.Context) (topology.NodeID, error)
	// Resolve finds the node of a replica that the topology does not name (yet). nil: such replicas are not found.
	Resolve func(topology.GroupID, topology.ReplicaID) (topology.NodeID, bool)
	// Memory returns what this node remembers of the store. nil: nothing.
	Memory func() topology.Memory
	// Served is called for each query about a key that this node serves. It must be cheap, and may be nil.
	Served func(topology.GroupID, topology.Pos)
	// Forwarded is called with the caller of each such query, and of each committed command. It may be nil.
	Forwarded func(topology.GroupID, topology.NodeID)

	CallsMax       int           // concurrent proposals and queries; 0 is 4096
	StreamsMax     int           // concurrent walks; 0 is 4
	StallTimeout   time.Duration // how long a walk may wait for its reader; 0 is 30 s
	AnswerBytesMax int           // of one response, unless a single row is larger; 0 is 4 MiB
}

// Server serves the calls of other nodes.
type Server struct {
	nodepb.UnsafeMetaServer
	cfg     ServerConfig
	views   *rangestate.Views
	calls   chan struct{}
	streams chan struct{}
}

var _ nodepb.MetaServer = (*Server)(nil)

// Register creates a Server and registers it.
func Register(s grpc.ServiceRegistrar, cfg ServerConfig) *Server {
	if cfg.CallsMax == 0 {
		cfg.CallsMax = 4096
	}
	if cfg.StreamsMax == 0 {
		cfg.StreamsMax = 4
	}
	if cfg.StallTimeout == 0 {
		cfg.StallTimeout = 30 * time.Second
	}
	if cfg.AnswerBytesMax == 0 {
		cfg.AnswerBytesMax = 4 << 20
	}
	srv := &Server{cfg: cfg, views: rangestate.NewViews(), calls: make(chan struct{}, cfg.CallsMax), streams: make(chan struct{}, cfg.StreamsMax)}
	nodepb.RegisterMetaServer(s, srv)
	return srv
}

// admit accepts a call from a node of the cluster if places has free capacity. The caller must call the returned
// function at the end.
func (s *Server) admit(ctx context.Context, places chan struct{}) (func(), error) {
	node, err := s.cfg.Caller(ctx)
	if err != nil {
		return nil, err
	}
	return s.admitNode(node, places)
}

// admitNode is admit for a caller that is authenticated.
func (s *Server) admitNode(node topology.NodeID, places chan struct{}) (func(), error) {
	if n, ok := s.cfg.Topology().Nodes[node]; ok && n.State == topology.NodeRemoved {
		return nil, errs.New(errs.AccessDenied, "metarpc", string(node), "the node was removed from the cluster: let it join again under a new name")
	}
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	default:
		return nil, errs.New(errs.Busy, "metarpc", string(s.cfg.Self), "too many concurrent calls")
	}
}

func (s *Server) noteCaller(ctx context.Context, g topology.GroupID) {
	if node, err := s.cfg.Caller(ctx); err == nil && s.cfg.Forwarded != nil {
		s.cfg.Forwarded(g, node)
	}
}

// Propose commits a command.
func (s *Server) Propose(ctx context.Context, req *nodepb.ProposeRequest) (*nodepb.ProposeAnswer, error) {
	from, err := s.cfg.Caller(ctx)
	if err != nil {
		return nil, err
	}
	done, err := s.admitNode(from, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	res, err := s.propose(ctx, from, req)
	if err != nil {
		return nil, err
	}
	return &nodepb.ProposeAnswer{Result: res}, nil
}

// propose commits a command that was admitted.
func (s *Server) propose(ctx context.Context, from topology.NodeID, req *nodepb.ProposeRequest) ([]byte, error) {
	// Every replica must be able to apply what is committed, including those of this node.
	if v := metapb.CommandVersion(req.Data); v > uint64(topology.FormatNewest) {
		return nil, errs.Newf(errs.NotImplemented, "metarpc.propose", string(s.cfg.Self),
			"a command of format %d, and this node knows formats up to %d: run the newer release here", v, topology.FormatNewest)
	}
	res, err := s.cfg.Host.Propose(ctx, topology.GroupID(req.Group), req.Data)
	if err == nil && s.cfg.Forwarded != nil {
		s.cfg.Forwarded(topology.GroupID(req.Group), from)
	}
	return res, err
}

// Leader returns the leader of a group.
func (s *Server) Leader(ctx context.Context, req *nodepb.LeaderRequest) (*nodepb.LeaderAnswer, error) {
	done, err := s.admit(ctx, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	g := topology.GroupID(req.Group)
	id, ok := s.cfg.Host.LeaderOf(g)
	if !ok {
		return &nodepb.LeaderAnswer{}, nil
	}
	ans := &nodepb.LeaderAnswer{Replica: string(id)}
	if s.here(g, id) {
		ans.Node, ans.Here = string(s.cfg.Self), true
	} else if n, ok := nodeOf(s.cfg.Topology(), s.cfg.Resolve, g, id); ok {
		ans.Node = string(n)
	}
	return ans, nil
}

// here reports whether a replica is on this node. The topology may not know it yet.
func (s *Server) here(g topology.GroupID, id topology.ReplicaID) bool {
	for _, st := range s.cfg.Host.Status() {
		if st.Group == g {
			return slices.ContainsFunc(st.Replicas, func(r multiraft.ReplicaStatus) bool { return r.ID == id && r.State != multiraft.ReplicaAway })
		}
	}
	return false
}

// nodeOf finds the node of a replica.
func nodeOf(
	t *topology.Topology, resolve func(topology.GroupID, topology.ReplicaID) (topology.NodeID, bool), g topology.GroupID,
	id topology.ReplicaID,
) (topology.NodeID, bool) {
	for _, r := range t.Groups[g].Replicas {
		if r.ID == id {
			if d, ok := t.Drives[r.Drive]; ok && d.Node != "" {
				return d.Node, true
			}
		}
	}
	if resolve != nil {
		return resolve(g, id)
	}
	return "", false
}

// ChangeMember changes the members of a group whose leader is on this node.
func (s *Server) ChangeMember(ctx context.Context, req *nodepb.ChangeMemberRequest) (*nodepb.ChangeMemberAnswer, error) {
	done, err := s.admit(ctx, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	g, id := topology.GroupID(req.Group), topology.ReplicaID(req.Replica)
	switch req.Change {
	case nodepb.ChangeMemberRequest_ADD:
		drive, derr := driveOf(req.Drive)
		if derr != nil {
			return nil, derr
		}
		err = s.cfg.Host.AddReplica(ctx, g, topology.Replica{ID: id, Drive: drive, Voter: req.Voter})
	case nodepb.ChangeMemberRequest_REMOVE:
		err = s.cfg.Host.RemoveReplica(ctx, g, id)
	case nodepb.ChangeMemberRequest_TRANSFER:
		err = s.cfg.Host.TransferLeader(ctx, g, id)
	default:
		err = unknown("change of members")
	}
	return &nodepb.ChangeMemberAnswer{}, err
}

func unknown(what string) error {
	return errs.New(errs.NotImplemented, "metarpc", "", "an unknown "+what+": the caller runs a newer release")
}

func driveOf(b []byte) (id storage.DriveID, err error) {
	if len(b) != len(id) {
		return id, errs.New(errs.InvalidArgument, "metarpc", "", "not a drive id")
	}
	copy(id[:], b)
	return id, nil
}

// CreateReplica creates an empty replica on this node.
func (s *Server) CreateReplica(ctx context.Context, req *nodepb.ReplicaRequest) (*nodepb.ReplicaAnswer, error) {
	done, err := s.admit(ctx, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	drive, err := driveOf(req.Drive)
	if err != nil {
		return nil, err
	}
	r := topology.Replica{ID: topology.ReplicaID(req.Replica), Drive: drive, Voter: req.Voter}
	return &nodepb.ReplicaAnswer{}, s.cfg.Host.CreateReplica(topology.GroupID(req.Group), r)
}

// Contents hashes the local replicas of a group.
func (s *Server) Contents(ctx context.Context, req *nodepb.ContentsRequest) (*nodepb.ContentsAnswer, error) {
	done, err := s.admit(ctx, s.streams) // it reads as much as a walk
	if err != nil {
		return nil, err
	}
	defer done()
	contents, err := s.cfg.Host.ContentsAt(ctx, topology.GroupID(req.Group), req.At)
	if err != nil {
		return nil, err
	}
	ans := &nodepb.ContentsAnswer{}
	for i := range contents {
		r := replicaToPB(&contents[i].ReplicaStatus)
		r.Hash = contents[i].Hash
		ans.Replicas = append(ans.Replicas, r)
	}
	return ans, nil
}

// GroupStatus returns the status of the groups with replicas on this node.
func (s *Server) GroupStatus(ctx context.Context, req *nodepb.GroupStatusRequest) (*nodepb.GroupStatusAnswer, error) {
	done, err := s.admit(ctx, s.calls)
	if err != nil {
		return nil, err
	}
	defer done()
	ans := &nodepb.GroupStatusAnswer{}
	for _, g := range s.cfg.Host.Status() {
		if req.Group == 0 || req.Group == uint64(g.Group) {
			ans.Groups = append(ans.Groups, groupToPB(&g))
		}
	}
	if req.Ends {
		addEnds(ans, s.cfg.Host)
		if s.cfg.Memory != nil {
			m := s.cfg.Memory()
			ans.Era, ans.BornMs = uint64(m.Era), m.BornMS
		}
	}
	return ans, nil
}
