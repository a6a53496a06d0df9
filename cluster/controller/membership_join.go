package controller

import (
	"cmp"
	"context"
	"crypto/sha256"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// joinSkewMax is the maximum clock skew of a joining node. With more, its certificate and its commands would be
// rejected with confusing errors.
const joinSkewMax = 30 * time.Second

// joinServer serves the Join service.
type joinServer struct {
	nodepb.UnimplementedJoinServer
	*membership
	identity func() *pki.Identity
	root     func() *nodepb.RootKeys
	tokenIDs TokenIDs
}

// TokenIDs returns at least one ID under which the join token with a secret may be recorded, the likeliest first.
// Errors are AccessDenied (the token has ended) and Unavailable.
type TokenIDs func(ctx context.Context, secret []byte) ([][]byte, error)

// RegisterJoin offers to let nodes join and to renew their certificates. identity is
// this node's own; nil means a cluster without TLS. root has the credentials that a new node gets, unless there is no
// TLS.
func RegisterJoin(s grpc.ServiceRegistrar, c *Controller, identity func() *pki.Identity, root func() *nodepb.RootKeys, ids TokenIDs) {
	nodepb.RegisterJoinServer(s, joinServer{membership: c.membership, identity: identity, root: root, tokenIDs: ids})
}

// authority is the cluster's certificate authority, which every node with a copy of
// the system group can open. nil in a cluster without TLS. Unavailable: ask another node.
func (s joinServer) authority() (*pki.Signer, error) {
	if s.identity == nil {
		return nil, nil
	}
	id := s.identity()
	if id == nil {
		return nil, errs.New(errs.Unavailable, "join", "", "this node has no certificate yet")
	}
	row, err := s.Authority()
	if err != nil {
		row = nil // the node's file may have it
	}
	ca, oerr := id.Open(RecordOf(row))
	if oerr != nil && err != nil {
		oerr = &errs.Error{Kind: errs.Unavailable, Op: "join", Detail: "this node has no copy of the certificate authority: ask another one", Err: err}
	}
	return ca, oerr
}

func (s joinServer) Join(ctx context.Context, req *nodepb.JoinRequest) (*nodepb.JoinResponse, error) {
	n, now := req.Node, s.cfg.Now()
	node := topology.NodeID(n.GetNode())
	if err := pki.CheckNodeName(node); err != nil {
		return nil, err
	}
	if off := time.UnixMilli(req.TimeMs).Sub(now).Abs(); off > joinSkewMax {
		return nil, errs.Newf(errs.InvalidArgument, "join", string(node), "the clocks of node %s and of this one are %s apart, at most %s is allowed: correct the time, preferably with NTP", node, off.Round(time.Second), joinSkewMax)
	}
	// All that may fail comes before the token is spent.
	ca, err := s.authority()
	if err != nil {
		return nil, err
	}
	resp := &nodepb.JoinResponse{StoreId: s.drives.StoreID()}
	key := sha256.Sum256(append([]byte(node+"\x00"), req.Csr...))
	if ca != nil {
		is, err := ca.Sign(req.Csr, node, s.cfg.Groups.Now(), s.cfg.Groups.Time())
		if err != nil {
			return nil, err
		}
		resp.Certificate, resp.Ca, resp.SealKey, resp.Authority = is.Certificate, is.CA, is.Seal[:], rpc.AuthorityRecord(is.Record)
		resp.Root = s.root()
	}
	j := JoinRequest{Key: key[:], Node: node, Zone: topology.Zone(n.GetZone()), Addresses: n.GetAddresses(), Version: n.GetSoftware()}
	for _, id := range req.DriveIds {
		if len(id) != len(storage.DriveID{}) {
			return nil, errs.New(errs.InvalidArgument, "join", string(node), "the request has an invalid drive ID")
		}
		j.Drives = append(j.Drives, storage.DriveID(id))
	}
	nodes, err := s.admitBySecret(ctx, req.Secret, j)
	if err != nil {
		return nil, err
	}
	for _, o := range nodes {
		resp.Nodes = append(resp.Nodes, &nodepb.NodeInfo{Node: string(o.ID), Zone: string(o.Zone), Addresses: o.Addresses, Software: o.Version})
	}
	return resp, nil
}

// admitBySecret is Admit for each ID that a token may have.
func (s joinServer) admitBySecret(ctx context.Context, secret []byte, j JoinRequest) ([]topology.Node, error) {
	ids, refusal := s.tokenIDs(ctx, secret)
	for _, j.Token = range ids {
		nodes, err := s.Admit(ctx, j)
		if errs.Is(err, errs.Conflict) {
			return s.admitSuccessor(ctx, j, err)
		}
		if !errs.Is(err, errs.AccessDenied) {
			return nodes, err
		}
		refusal = cmp.Or(refusal, err)
	}
	return nil, refusal
}

func (s joinServer) Renew(ctx context.Context, req *nodepb.RenewRequest) (*nodepb.RenewResponse, error) {
	who, err := s.cfg.Cluster.Caller(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.Member(who); err != nil {
		return nil, err
	}
	ca, err := s.authority()
	if err != nil {
		return nil, err
	}
	if ca == nil {
		return nil, errs.New(errs.InvalidArgument, "renew", string(who), "this cluster has no certificates")
	}
	is, err := ca.Sign(req.Csr, who, s.cfg.Groups.Now(), s.cfg.Groups.Time())
	if err != nil {
		return nil, err
	}
	return &nodepb.RenewResponse{Certificate: is.Certificate, Ca: is.CA, SealKey: is.Seal[:], Authority: rpc.AuthorityRecord(is.Record)}, nil
}

// Member returns Foreign if a node is not, or no longer, a member of this cluster. A node that does not know the others
// yet accepts every node with a valid certificate.
func (ms *membership) Member(id topology.NodeID) error {
	t := ms.view.Topology()
	if t.Version == 0 {
		return nil
	}
	// One that this node does not know yet may have joined a moment ago.
	if n, ok := t.Nodes[id]; ok && n.State == topology.NodeRemoved {
		return removedNodeError("member", string(id))
	}
	return nil
}
