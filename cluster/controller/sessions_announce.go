package controller

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

func (ss *sessions) hello() *nodepb.Hello {
	return ss.addFormatSupport(&nodepb.Hello{
		StoreId: ss.drives.StoreID(), Node: string(ss.cfg.Node), Zone: string(ss.view.Zone()),
		Incarnation: ss.incarnation, Addresses: ss.cfg.Cluster.Advertise, Version: ss.cfg.Cluster.Version,
	})
}

// localReplicas returns the replicas on the drives of this node.
func (ss *sessions) localReplicas() (out []*nodepb.HelloReplica) {
	for _, st := range ss.cfg.Groups.Status() {
		for _, r := range st.Replicas {
			if !r.Drive.IsZero() {
				out = append(out, &nodepb.HelloReplica{Group: uint64(st.Group), Id: string(r.ID)})
			}
		}
	}
	return out
}

// announce sends the addresses and replicas of this node to all reachable nodes, and receives theirs.
func (ss *sessions) announce(ctx context.Context) {
	ss.announceToAll(ctx, ss.view.OtherNodes(), callTimeout)
}

func (ss *sessions) announceToAll(ctx context.Context, nodes []topology.NodeID, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h, hello, replicas := ss.histories, ss.hello(), ss.localReplicas()
	era, bans, summary := uint64(h.ownEra()), convertAll[string](h.nodeBans()), h.summary()
	var wg sync.WaitGroup
	for _, id := range nodes {
		wg.Go(func() {
			req := &nodepb.AnnounceRequest{Hello: hello, Era: era, Replicas: replicas, Generation: summary, NodeBans: bans}
			req.Quarantined, req.JoinedMs = h.tellsGivenUp(id), ss.view.joinedMS.Load()
			if conn, err := ss.cfg.Cluster.Conn(id); err == nil {
				ss.announceTo(ctx, conn, req, id)
			}
		})
	}
	wg.Wait() // every call ends with ctx
}

func (ss *sessions) announceTo(ctx context.Context, conn grpc.ClientConnInterface, req *nodepb.AnnounceRequest, to topology.NodeID) {
	resp, err := nodepb.NewMemberClient(conn).Announce(ctx, req)
	if err != nil {
		if ctx.Err() == nil && refused(err) {
			ss.logErrorOnce("announce "+string(to), "another node refuses this one: "+err.Error())
		}
		return
	}
	h := resp.Hello
	if h.GetStoreId() != ss.drives.StoreID() || h.GetNode() != string(to) {
		return
	}
	if why := resp.Rejected; why != "" {
		ss.call <- struct{}{}
		defer func() { <-ss.call }()
		ss.handleRejection(why)
		return
	}
	ss.logOnce("announce "+string(to), slog.LevelInfo, "")
	if resp.InSession && !ss.lease.connected() && parseSummary(resp).ID == ss.drives.generations.Generation().ID {
		ss.mu.Lock()
		ss.excluder.outsideAt = time.Now()
		ss.mu.Unlock()
	}
	ss.view.peers.addDirect(h, resp.Replicas)
	if ss.histories.meet(resp); ss.histories.CheckGeneration(to) == nil {
		ss.view.peers.addIndirect(resp.Known, resp.SystemLeader)
	}
}

// AnnounceGeneration tells all reachable nodes the generation of this one, and learns theirs.
func (ss *sessions) AnnounceGeneration(ctx context.Context) {
	if ss.cfg.Cluster != nil {
		ss.announce(ctx)
	}
}
