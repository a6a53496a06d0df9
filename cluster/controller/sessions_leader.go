package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/grpc"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/net/links"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// sessionTable is the leader's record of the nodes that are up. It is only in memory: a new leader first waits for all
// nodes to call (LeaderGrace), and assumes that each was granted a lease just before.
type sessionTable struct {
	mu    sync.Mutex
	term  uint64    // that what follows belongs to
	since time.Time // when this node began to lead; zero: it does not
	nodes map[topology.NodeID]*session
	acked map[topology.NodeID]uint64 // the oldest configuration that a node can still use

	awaited  uint64                        // the newest configuration that awaitConfig has waited for
	calledAt map[topology.NodeID]time.Time // the last request for a session, granted or not
	links    *links.Table
	format   formatUpgrade
}

type session struct {
	incarnation      []byte
	renewedAt        time.Time // last renewal
	leaseRequestedAt time.Time // when the last lease was asked for; every lease of the node ends ConfigLease after this, or before
	formats          formatSupport
}

// beginTerm resets the sessions for a new term. The caller has verified that this node leads.
func (s *sessionTable) beginTerm(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != term || s.since.IsZero() {
		s.term, s.since = term, time.Now()
		s.nodes, s.acked = map[topology.NodeID]*session{}, map[topology.NodeID]uint64{}
		s.awaited, s.calledAt, s.links = 0, map[topology.NodeID]time.Time{}, links.NewTable()
		s.format = formatUpgrade{blocker: "the node that leads the system group does not know the versions of the other nodes yet"}
	}
}

func (s *sessionTable) resign() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
}

// shift makes up for a time in which this process did not run.
func (s *sessionTable) shift(by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = s.since.Add(by)
	for _, n := range s.nodes {
		n.renewedAt = n.renewedAt.Add(by)
	}
	for id, at := range s.calledAt {
		s.calledAt[id] = at.Add(by)
	}
}

// grantLocked records a session that is granted now, with a lease that was requested earlier. A slow call may finish
// after later ones, so it never shortens a lease.
func (s *sessionTable) grantLocked(id topology.NodeID, incarnation []byte, asked time.Time) {
	next := &session{incarnation: incarnation, renewedAt: time.Now(), leaseRequestedAt: asked}
	if old := s.nodes[id]; old != nil {
		if old.renewedAt.After(next.renewedAt) {
			next.renewedAt = old.renewedAt
		}
		if old.leaseRequestedAt.After(asked) {
			next.leaseRequestedAt = old.leaseRequestedAt
		}
	}
	s.nodes[id] = next
}

// grantSession grants a node its session and configuration lease, if the system group is led here.
func (ss *sessions) grantSession(ctx context.Context, req *nodepb.SessionRequest) (*nodepb.SessionResponse, error) {
	h := req.Hello
	elsewhere := &nodepb.SessionResponse{}
	term, leads := ss.view.leadsSystem()
	if !leads {
		if l := ss.view.systemLeader(); l != ss.cfg.Node {
			elsewhere.SystemLeader = string(l)
		}
		return elsewhere, nil
	}
	ss.table.beginTerm(term)
	asked := time.Now() // before the configuration is read: no lease granted on it lasts longer
	row, st, err := ss.nodeRow(ctx, h.Node)
	if errs.Is(err, errs.NotLeader) {
		return elsewhere, nil
	}
	if err != nil {
		return nil, err
	}
	id := topology.NodeID(h.Node)
	ss.table.mu.Lock()
	ss.table.calledAt[id] = time.Now()
	ss.table.mu.Unlock()
	if req.Goodbye {
		return elsewhere, ss.recordNodesDown(ctx, []*metapb.NodeRef{{Node: h.Node, Incarnation: h.Incarnation}})
	}
	if newest := formatSupportOf(h).newest; uint32(newest) < st.StoreFormat {
		return nil, errs.Newf(errs.Conflict, "session", h.Node, "the store has format %d, and the version on node %s only supports formats up to %d: upgrade that node", st.StoreFormat, h.Node, newest)
	}
	if why := formerMachineRejection(ss.view.Topology(), req, row); why != "" {
		return &nodepb.SessionResponse{Rejected: why}, nil
	}
	if err := ss.checkSession(ctx, row, h); err != nil {
		return nil, err
	}
	advice := ss.table.exchangeFindings(row, req)
	returns := row.State != uint32(topology.NodeActive) && len(row.ExcludedFor) == 0
	if returns || !bytes.Equal(row.Incarnation, h.Incarnation) || !slices.Equal(row.Addresses, h.Addresses) || row.Version != h.Version {
		ss.table.mu.Lock()
		ss.table.links.Started(time.Now(), id)
		ss.table.mu.Unlock()
		_, err := ss.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_NodeStarted{NodeStarted: &metapb.NodeStartedOp{
			Node: h.Node, Zone: row.Zone, Incarnation: h.Incarnation, Addresses: h.Addresses, Version: h.Version, IfIncarnation: row.Incarnation,
		}}})
		if err != nil {
			return nil, err
		}
		if len(row.ExcludedFor) == 0 {
			ss.log.Info("node is up", "node", h.Node, "zone", row.Zone, "addresses", h.Addresses)
		}
		if row, st, err = ss.nodeRow(ctx, h.Node); err != nil {
			return nil, err
		}
	}
	if e := sysstate.NodeFromRow(row).Exclusion; e != nil {
		return &nodepb.SessionResponse{Excluded: exclusionText(e), Topology: st.Version, Suspects: advice.Suspects, BusyZones: advice.Busy}, nil
	}
	ss.table.mu.Lock()
	defer ss.table.mu.Unlock()
	if ss.table.term != term || ss.table.since.IsZero() {
		return elsewhere, nil
	}
	ss.table.grantLocked(id, h.Incarnation, asked)
	ss.table.acked[id] = max(ss.table.acked[id], req.Config)
	resp := &nodepb.SessionResponse{Granted: true, Config: st.Config, Topology: st.Version, LeaseMs: ss.cfg.Cluster.ConfigLease.Milliseconds(), ClocksMs: ss.knownClocks(), JoinedMs: row.JoinedMs}
	resp.Config = max(resp.Config, ss.table.awaited) // awaitConfig may have passed this node since st was read
	resp.Suspects, resp.BusyZones, resp.Unreachable = advice.Suspects, advice.Busy, advice.Unreachable
	ss.view.exchangeUsage(term, req, resp)
	return ss.table.grantFormat(req, resp), nil
}

// nodeRow reads a node's row and the store's, linearizably.
func (ss *sessions) nodeRow(ctx context.Context, node string) (row *metapb.SysNode, st *metapb.SysStore, err error) {
	err = ss.view.readAsLeader(ctx, func(r pebble.Reader) (err error) {
		if st, err = sysstate.Store(r); err == nil {
			row, err = sysstate.Node(r, topology.NodeID(node))
		}
		return err
	})
	return row, st, err
}

// checkSession refuses a node that must not act: one that left, or a second process under the name of one that lives.
func (ss *sessions) checkSession(ctx context.Context, row *metapb.SysNode, h *nodepb.Hello) error {
	switch {
	case row.State == uint32(topology.NodeRemoved):
		return removedNodeError("session", h.Node)
	case len(row.Incarnation) == 0 || bytes.Equal(row.Incarnation, h.Incarnation) || row.State != uint32(topology.NodeActive):
		return nil
	}
	ss.table.mu.Lock()
	s := ss.table.nodes[topology.NodeID(h.Node)]
	lives := s != nil && bytes.Equal(s.incarnation, row.Incarnation) && time.Since(s.renewedAt) < ss.cfg.Cluster.SessionTimeout
	awaited := s == nil && time.Since(ss.table.since) < ss.cfg.Cluster.LeaderGrace
	ss.table.mu.Unlock()
	if awaited && !slices.Equal(row.Addresses, h.Addresses) { // otherwise, a clone could win the race to a new leader
		return errs.Newf(errs.Unavailable, "session", h.Node, "node %s may still run at %v; waiting for it to show up", h.Node, row.Addresses)
	}
	if !lives {
		return nil
	}
	// Its predecessor renewed its session a moment ago. It was either restarted, or two processes use the name.
	running := errs.Newf(errs.Conflict, "session", h.Node, "node %s is running already, at %v: give this one another name, or stop that one (just stopped, it counts for %s more)", h.Node, row.Addresses, ss.cfg.Cluster.SessionTimeout)
	if !slices.Equal(row.Addresses, h.Addresses) {
		return running // at one address there cannot be two
	}
	switch responds := ss.incarnationAt(ctx, topology.NodeID(h.Node)); {
	case bytes.Equal(responds, row.Incarnation):
		return running
	case responds != nil && bytes.Equal(responds, h.Incarnation):
		return nil
	}
	return errs.Newf(errs.Unavailable, "session", h.Node, "the process that acted as node %s before may still run; waiting until its session is over", h.Node)
}

// awaitConfig waits until no node acts on a configuration before config, which is committed. NotLeader if the system
// group is not led here.
func (ss *sessions) awaitConfig(ctx context.Context, config uint64) error {
	var version uint64
	err := ss.view.readAsLeader(ctx, func(r pebble.Reader) error {
		st, err := sysstate.Store(r)
		version = st.GetVersion()
		return err
	})
	if err != nil {
		return err
	}
	term, leads := ss.view.leadsSystem()
	if !leads {
		return errs.New(errs.NotLeader, "configuration", "", "")
	}
	// Until its copy has the change, a notified node sends every read of the configuration here.
	ss.cfg.Groups.AnnounceCommit(topology.SystemGroup)
	ss.table.beginTerm(term)
	nodes, err := ss.readNodes()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	failed := make([]error, len(nodes))
	for i, n := range nodes {
		if n.State == uint32(topology.NodeRemoved) {
			continue
		}
		id := topology.NodeID(n.Id)
		ss.table.mu.Lock()
		// Leases granted from now on name config or a later one.
		ss.table.awaited = max(ss.table.awaited, config)
		end := ss.table.since
		if s := ss.table.nodes[id]; s != nil && s.leaseRequestedAt.After(end) {
			end = s.leaseRequestedAt
		}
		acked := ss.table.acked[id] >= config
		ss.table.mu.Unlock()
		if !acked {
			wg.Go(func() { failed[i] = ss.notifyNode(ctx, id, config, version, end.Add(ss.cfg.Cluster.SessionTimeout)) })
		}
	}
	wg.Wait() // each ends with ctx or at the end of a lease
	for _, err := range failed {
		if err != nil {
			return err
		}
	}
	return nil
}

// notifyNode sends a configuration to a node until the node has responded or its lease has expired.
func (ss *sessions) notifyNode(ctx context.Context, id topology.NodeID, config, version uint64, until time.Time) error {
	req := &nodepb.NotifyRequest{Config: config, Topology: version}
	if id == ss.cfg.Node {
		ss.lease.handleNotify(req)
		return nil
	}
	for time.Now().Before(until) {
		err := ctx.Err()
		if err != nil {
			return err
		}
		var conn grpc.ClientConnInterface
		if conn, err = ss.cfg.Cluster.Conn(id); err == nil {
			try, cancel := context.WithTimeout(ctx, callTimeout)
			_, err = nodepb.NewMemberClient(conn).Notify(try, req)
			cancel()
		}
		if err == nil {
			ss.table.mu.Lock()
			if ss.table.acked != nil {
				ss.table.acked[id] = max(ss.table.acked[id], config)
			}
			ss.table.mu.Unlock()
			return nil
		}
		wait := time.NewTimer(min(50*time.Millisecond, time.Until(until)))
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return ctx.Err()
		}
	}
	return nil
}

func (ss *sessions) readNodes() (nodes []*metapb.SysNode, err error) {
	err = ss.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) (err error) {
		nodes, err = sysstate.Nodes(r)
		return err
	})
	return nodes, err
}

// livenessLoop decides which nodes are up, while this node leads the system group. It waits for nothing else, because
// any wait here delays the detection of unreachable nodes.
func (ss *sessions) livenessLoop(ctx context.Context) {
	every := ss.cfg.Cluster.SessionTimeout / 12
	ticker := pulse.NewTicker(every)
	defer ticker.Stop()
	last := time.Now()
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if gap := time.Since(last) - every; gap > every {
			// This process did not run: that says nothing about the others.
			ss.table.shift(gap)
		}
		if term, leads := ss.view.leadsSystem(); leads {
			ss.table.beginTerm(term)
			ss.expireSessions(ctx)
		} else {
			ss.table.resign()
			ss.view.sessionOverdue.Store(false)
		}
		if ss.excluder.isOutside() || ss.view.isUnreachable(ss.cfg.Node) {
			ss.excluder.handOverAll(ctx)
		}
		last = time.Now() // the wait above does not count as such a gap
	}
}

// expireSessions records nodes that have not renewed their sessions as down, unless this node is the cause.
func (ss *sessions) expireSessions(ctx context.Context) {
	nodes, err := ss.readNodes()
	if err != nil {
		return
	}
	var silent []*metapb.NodeRef
	overdue := false
	ss.table.mu.Lock()
	if !ss.table.since.IsZero() {
		for _, n := range nodes {
			if n.State != uint32(topology.NodeActive) || n.Id == string(ss.cfg.Node) {
				continue
			}
			s := ss.table.nodes[topology.NodeID(n.Id)]
			overdue = overdue || (s != nil && time.Since(s.renewedAt) > ss.cfg.Cluster.SessionTimeout/2)
			switch {
			case s != nil && time.Since(s.renewedAt) < ss.cfg.Cluster.SessionTimeout:
			case s == nil && time.Since(ss.table.since) < ss.cfg.Cluster.LeaderGrace:
			default:
				silent = append(silent, &metapb.NodeRef{Node: n.Id, Incarnation: n.Incarnation})
			}
		}
	}
	ss.table.mu.Unlock()
	ss.view.sessionOverdue.Store(overdue)
	unreachable := len(silent) > 0 && ss.excluder.isUnreachableLeader()
	silent, lossy := ss.excluder.spareForLoss(silent)
	if ss.excluder.reviewLinks(ctx, silent) || unreachable || lossy {
		ss.excluder.handOverAll(ctx)
	}
	if len(silent) == 0 || unreachable {
		return
	}
	if err := ss.recordNodesDown(ctx, silent); err != nil && ctx.Err() == nil {
		ss.logOnce("silent", slog.LevelWarn, fmt.Sprintf("cannot record silent nodes as down: %v", err))
	}
}

// recordNodesDown records nodes as down and notifies the others immediately.
func (ss *sessions) recordNodesDown(ctx context.Context, refs []*metapb.NodeRef) error {
	ctx, cancel := context.WithTimeout(ctx, ss.cfg.Cluster.SessionTimeout)
	defer cancel()
	res, err := ss.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_NodesDown{NodesDown: &metapb.NodesDownOp{Nodes: refs}}})
	if err != nil {
		return err
	}
	names := make([]string, len(refs))
	for i, r := range refs {
		names[i] = r.Node
	}
	ss.log.Warn("nodes are down", "nodes", names)
	ss.notifyAll(ctx, res.Version, names)
	return nil
}

// notifyAll sends a topology to the nodes that are up. A node that misses it gets it a moment later.
func (ss *sessions) notifyAll(ctx context.Context, version uint64, but []string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/2)
	defer cancel()
	var wg sync.WaitGroup
	for _, n := range ss.view.Topology().SortedNodes() {
		if n.ID == ss.cfg.Node || n.State != topology.NodeActive || slices.Contains(but, string(n.ID)) {
			continue
		}
		wg.Go(func() {
			if conn, err := ss.cfg.Cluster.Conn(n.ID); err == nil {
				_, _ = nodepb.NewMemberClient(conn).Notify(ctx, &nodepb.NotifyRequest{Topology: version})
			}
		})
	}
	wg.Wait() // every call ends with ctx
}
