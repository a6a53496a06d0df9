package controller

import (
	"context"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// membership carries out requests that change which nodes and drives belong to the store, and whom they trust.
type membership struct {
	*env
	view     *clusterView
	drives   *localDrives
	sessions *sessions

	successors map[topology.NodeID]successor // by recorded node; guarded by mu
}

// NewToken records a join token under its ID (16 to 64 bytes, a hash of the secret that the joining node will present).
// It admits one node within its lifetime, which is at most 30 days.
func (ms *membership) NewToken(ctx context.Context, id []byte, life time.Duration) error {
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutToken{PutToken: &metapb.PutTokenOp{Id: id, LivesMs: life.Milliseconds()}}})
	return err
}

// JoinRequest describes a node that requests to join the cluster.
type JoinRequest struct {
	Token     []byte // the token's ID
	Key       []byte // identifies the key that the node will use, so that a repetition is recognized: a hash, at most 255 bytes
	Node      topology.NodeID
	Zone      topology.Zone // empty: the cluster's only zone
	Addresses []string
	Version   string
	Drives    []storage.DriveID // of that node, which the machine still has

	succeeds int64 // DownSinceMS of the node whose place it takes, or 0
}

// Admit adds a node to the cluster, once for each token. A repetition by the same node with the same key succeeds. It
// returns all members. Errors are AccessDenied (the token), Conflict (the name), InvalidArgument and Unavailable.
func (ms *membership) Admit(ctx context.Context, j JoinRequest) ([]topology.Node, error) {
	if strings.ContainsAny(string(j.Node), "/\\ \t\r\n") || strings.ContainsAny(string(j.Zone), "/\\ \t\r\n") {
		return nil, errs.Newf(errs.InvalidArgument, "join", string(j.Node), "names of nodes and zones have no spaces and slashes")
	}
	if err := ms.checkKeptDrives(ctx, &j); err != nil {
		return nil, err
	}
	zone, err := ms.zoneOfJoining(ctx, j)
	if err != nil {
		return nil, err
	}
	_, err = ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_AddNode{AddNode: &metapb.AddNodeOp{Token: j.Token, Node: &metapb.SysNode{
		Id: string(j.Node), Zone: string(zone), Addresses: j.Addresses, Version: j.Version, JoinKey: j.Key, DownSinceMs: j.succeeds,
	}}}})
	if err != nil {
		return nil, err
	}
	t, err := ms.view.readTopology(ctx)
	if err != nil {
		return nil, err
	}
	nodes := t.SortedNodes()
	for i := range nodes {
		nodes[i].Addresses = ms.view.Addresses(nodes[i].ID)
	}
	return nodes, nil
}

// Leave requests that a node leaves the cluster, or cancels this. Its data is moved to other nodes as far as they have
// space. Then the node is removed, which Topology.Nodes shows.
func (ms *membership) Leave(ctx context.Context, node topology.NodeID, leaving bool) error {
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_LeaveNode{LeaveNode: &metapb.LeaveNodeOp{Node: string(node), Leaving: leaving}}})
	return err
}

// zoneOfJoining returns the zone that a node joins.
func (ms *membership) zoneOfJoining(ctx context.Context, j JoinRequest) (topology.Zone, error) {
	if j.Zone != "" {
		return j.Zone, nil
	}
	t, err := ms.view.readTopology(ctx)
	if err != nil {
		return "", err
	}
	var zones []topology.Zone
	for _, n := range t.SortedNodes() {
		if n.ID == j.Node { // a repetition, or a name that the system group rejects
			return n.Zone, nil
		}
		zones = append(zones, n.Zone)
	}
	if zones = slices.Compact(zones); len(zones) == 1 {
		return zones[0], nil
	}
	// The token is not checked yet, so the error does not name the zones.
	return "", errs.Newf(errs.InvalidArgument, "join", string(j.Node), "the cluster has several zones, so node %s needs one: add --zone NAME. 'cairn status --all' on a member lists the zones", j.Node)
}

// SetZone changes the zone of a node, or of a drive of a single-node store, if the topology still has the given
// version. Errors: Conflict (it has not), NotFound, Unavailable.
func (ms *membership) SetZone(ctx context.Context, node topology.NodeID, id storage.DriveID, zone topology.Zone, version uint64) error {
	op := &metapb.SetZoneOp{Node: string(node), Zone: string(zone), IfVersion: version}
	if !id.IsZero() {
		op.Drive = id[:]
	}
	if _, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetZone{SetZone: op}}); err != nil {
		return err
	}
	ms.drives.refresh(ctx)
	poke(ms.poked)
	return nil
}

// RetireDrive starts or cancels the removal of a drive. Its data moves to other drives, then the drive is removed, and
// its node releases the directory. Errors: NotFound, Unavailable.
func (ms *membership) RetireDrive(ctx context.Context, id storage.DriveID, leaving bool) error {
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_LeaveDrive{LeaveDrive: &metapb.LeaveDriveOp{Drive: id[:], Leaving: leaving}}})
	return err
}

// ReplaceDrive creates a new, empty drive in the directory of a slot, in place of the lost drive that is recorded
// there. Existing files move to a subdirectory. It returns a description of the change. node "" is this node; path is
// the directory, or the recorded path.
//
// Errors: NotFound (no such node or slot), Conflict (the drive there works; or, without force, something would or may
// be lost: the text says what), Unavailable.
func (ms *membership) ReplaceDrive(ctx context.Context, node topology.NodeID, path string, force bool) (string, error) {
	return ms.replaceDrive(ctx, node, path, replaceRequest{force: force})
}

// PlanReplace describes the effect of ReplaceDrive and any obstacles. It changes nothing. It returns the errors of
// ReplaceDrive that force cannot override.
func (ms *membership) PlanReplace(ctx context.Context, node topology.NodeID, path string) (string, error) {
	return ms.replaceDrive(ctx, node, path, replaceRequest{dryRun: true})
}

func (ms *membership) replaceDrive(ctx context.Context, node topology.NodeID, path string, r replaceRequest) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, replaceWait)
	defer cancel()
	if node != "" && node != ms.cfg.Node {
		if n, ok := ms.view.Topology().Nodes[node]; !ok || n.State == topology.NodeRemoved || ms.cfg.Cluster == nil {
			return "", errs.Newf(errs.NotFound, "replace", "", "there is no node %q", node)
		}
		conn, err := ms.cfg.Cluster.Conn(node)
		if err != nil {
			return "", err
		}
		resp, err := nodepb.NewMemberClient(conn).ReplaceDrive(ctx, &nodepb.ReplaceDriveRequest{Hello: ms.sessions.hello(), Path: path, Force: r.force, Plan: r.dryRun})
		if kind := errs.KindOf(err); resp == nil && (kind == errs.Timeout || kind == errs.Unavailable) && !ms.view.isNodeUp(node) {
			return "", errs.Newf(errs.Unavailable, "replace", "", "node %s is unreachable, and only it can create a drive there: start it first. If the node is permanently lost, run 'cairn cluster leave %s'", node, node)
		}
		return resp.GetTold(), err
	}
	return ms.drives.replaceAt(ctx, path, r)
}
