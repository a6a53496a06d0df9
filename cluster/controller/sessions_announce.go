package controller

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster"
	"cairn/proto/nodepb"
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

func (ss *sessions) announceToAll(ctx context.Context, nodes []cluster.NodeID, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	hello, era, replicas, copies := ss.hello(), ss.quarantine.ownEra(), ss.localReplicas(), copiesToWire(ss.cfg.Groups.Copies(ss.histories.serves()))
	var wg sync.WaitGroup
	for _, id := range nodes {
		wg.Go(func() {
			req := &nodepb.AnnounceRequest{Hello: hello, Era: era, Replicas: replicas, Quarantined: ss.quarantine.missedEra(id) != 0}
			req.JoinedMs = ss.view.joinedMS.Load()
			if !ss.quarantine.isForgotten(id) {
				req.Copies, req.NodeBans = copies, ss.histories.storedNodeBans()
			}
			if conn, err := ss.cfg.Cluster.Conn(id); err == nil {
				ss.announceTo(ctx, conn, req, id)
			}
		})
	}
	wg.Wait() // every call ends with ctx
}

func (ss *sessions) announceTo(ctx context.Context, conn grpc.ClientConnInterface, req *nodepb.AnnounceRequest, to cluster.NodeID) {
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
	// An earlier release sends no copies, and never yields to a second history.
	if formatSupportOf(h).newest < cluster.Format5 && !ss.drives.suspension.holdsForRecovery() {
		for _, r := range resp.Out {
			ss.cfg.Groups.PutOut(cluster.GroupID(r.Group), []cluster.ReplicaID{cluster.ReplicaID(r.Id)})
		}
		if ss.quarantine.missedEra(to) != 0 && ss.histories.serves() { // with a majority of its own, it would never ask
			for _, r := range ss.bannedAmong(resp.Replicas) {
				_, _ = nodepb.NewMetaClient(conn).Recover(ctx, &nodepb.RecoverRequest{Group: r.Group, Out: []string{r.Id}}) // the next announcement repeats it
			}
		}
	}
	if resp.InSession && !ss.lease.connected() {
		ss.mu.Lock()
		ss.excluder.outsideAt = time.Now()
		ss.mu.Unlock()
	}
	ss.view.peers.addDirect(h, resp.Replicas)
	// Both nodes must decide on the same facts, even if this one has become ready since.
	follows := ss.histories.meet(resp, slices.ContainsFunc(req.Copies, (*nodepb.MetadataCopy).GetServes), resp.Quarantined && resp.Yield == nil)
	ss.quarantine.noteEra(h.Node, resp.Era, follows)
	if len(resp.Copies) > 0 { // a node that is opening its drives knows nothing yet, and calls afterwards
		ss.histories.noteMet(to)
	}
	if follows && ss.quarantine.missedEra(to) == 0 {
		ss.quarantine.requestYield(resp.Yield)
		ss.view.peers.addIndirect(resp.Known, resp.SystemLeader)
	}
}

// bannedAmong returns the banned replicas among those of another node, for releases before 0.5.0.
func (ss *sessions) bannedAmong(replicas []*nodepb.HelloReplica) (out []*nodepb.HelloReplica) {
	for i, r := range replicas {
		if i < replicasMax && slices.Contains(ss.cfg.Groups.Out(cluster.GroupID(r.Group)), cluster.ReplicaID(r.Id)) {
			out = append(out, r)
		}
	}
	return out
}
