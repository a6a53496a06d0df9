package controller

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/grpc"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// memberServer serves the Member service.
type memberServer struct {
	nodepb.UnimplementedMemberServer
	*env
	view     *clusterView
	lease    *lease
	drives   *localDrives
	sessions *sessions
}

// Register offers the controller to the other nodes.
func Register(s grpc.ServiceRegistrar, c *Controller) {
	nodepb.RegisterMemberServer(s, memberServer{env: c.env, view: c.clusterView, lease: c.lease, drives: c.localDrives, sessions: c.sessions})
}

// authenticate checks that a hello is the caller's, and of this store.
func (s memberServer) authenticate(ctx context.Context, h *nodepb.Hello) error {
	who, err := s.cfg.Cluster.Caller(ctx)
	switch {
	case err != nil:
		return err
	case h.GetNode() == "" || string(who) != h.Node:
		return errs.Newf(errs.AccessDenied, "member", h.GetNode(), "the certificate belongs to node %q", who)
	case h.StoreId != s.drives.StoreID():
		return errs.Newf(errs.Foreign, "member", h.Node, "it belongs to store %s, this is store %s: the address of another cluster is configured", h.StoreId, s.drives.StoreID())
	case s.drives.StoreID() == "":
		return errs.New(errs.Unavailable, "member", "", "this node is starting")
	}
	return nil
}

func (s memberServer) Announce(ctx context.Context, req *nodepb.AnnounceRequest) (*nodepb.AnnounceResponse, error) {
	if err := s.authenticate(ctx, req.Hello); err != nil {
		return nil, err
	}
	if req.Hello.Node == string(s.cfg.Node) {
		// It asks itself, or whether its name is in use.
		return &nodepb.AnnounceResponse{Hello: s.sessions.hello()}, nil
	}
	if why := s.sessions.impostorRejection(ctx, req); why != "" {
		return &nodepb.AnnounceResponse{Hello: s.sessions.hello(), Rejected: why}, nil
	}
	s.view.peers.addDirect(req.Hello, req.Replicas)
	resp := &nodepb.AnnounceResponse{Hello: s.sessions.hello(), Replicas: s.sessions.localReplicas(), SystemLeader: string(s.view.systemLeader())}
	resp.InSession = s.lease.isEstablished()
	h := s.sessions.histories
	h.meet(req)
	resp.Generation, resp.Era, resp.NodeBans = h.summary(), uint64(h.ownEra()), convertAll[string](h.nodeBans())
	resp.Quarantined = h.tellsGivenUp(topology.NodeID(req.Hello.Node))
	for _, id := range s.view.OtherNodes() {
		resp.Known = append(resp.Known, &nodepb.Hello{Node: string(id), Addresses: s.view.Addresses(id)})
	}
	return resp, nil
}

func (s memberServer) Session(ctx context.Context, req *nodepb.SessionRequest) (*nodepb.SessionResponse, error) {
	if err := s.authenticate(ctx, req.Hello); err != nil {
		return nil, err
	}
	return s.sessions.grantSession(ctx, req)
}

func (s memberServer) Topology(ctx context.Context, req *nodepb.TopologyRequest) (resp *nodepb.TopologyResponse, err error) {
	resp = &nodepb.TopologyResponse{}
	encode := func(r pebble.Reader) error {
		u, err := sysstate.ReadUpdate(r, req.Since)
		if err == nil {
			resp.Partial, resp.Tag = u.Partial, u.Tag
			resp.Topology, err = u.Rows.MarshalVT()
		}
		return err
	}
	if req.Local {
		err = s.cfg.Groups.ReadLocal(topology.SystemGroup, encode)
	} else {
		err = s.view.readAsLeader(ctx, encode)
	}
	return resp, err
}

func (s memberServer) AwaitConfig(ctx context.Context, req *nodepb.AwaitConfigRequest) (*nodepb.AwaitConfigResponse, error) {
	return &nodepb.AwaitConfigResponse{}, s.sessions.awaitConfig(ctx, req.Config)
}

func (s memberServer) Notify(_ context.Context, req *nodepb.NotifyRequest) (*nodepb.NotifyResponse, error) {
	s.lease.handleNotify(req)
	return &nodepb.NotifyResponse{}, nil
}

func (s memberServer) ReplaceDrive(ctx context.Context, req *nodepb.ReplaceDriveRequest) (*nodepb.ReplaceDriveResponse, error) {
	if err := s.authenticate(ctx, req.Hello); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, replaceWait)
	defer cancel()
	message, err := s.drives.replaceAt(ctx, req.Path, replaceRequest{force: req.Force, dryRun: req.Plan})
	return &nodepb.ReplaceDriveResponse{Told: message}, err
}
