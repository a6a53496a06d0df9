package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// sessions renews this node's session, and grants those of all nodes while it leads the system group. The nodes also
// agree on the store's format in their sessions.
type sessions struct {
	*env
	view     *clusterView
	lease    *lease
	drives   *localDrives
	links    *linkWatcher
	excluder *excluder

	table       sessionTable
	incarnation []byte        // 16 random bytes that identify this process
	foundDrives [][]byte      // IDs of the drives that the start has found
	rejected    chan error    // see Rejected
	call        chan struct{} // full during a call for a session (not a mutex, because fake time stops while one is awaited)
	ended       bool          // a goodbye was said; guarded by call
	histories   *histories
	usageSent   *placement.Spaces // that the present leader has received; guarded by call

	clones      map[topology.NodeID]sighting // guarded by mu
	cloneChecks sync.Map                     // topology.NodeID -> true, while impostorRejection asks that node
}

func newSessions(e *env, view *clusterView, l *lease, drives *localDrives, incarnation []byte) *sessions {
	ss := &sessions{
		env: e, view: view, lease: l, drives: drives, incarnation: incarnation,
		links:    &linkWatcher{env: e, view: view, peers: map[topology.NodeID]*watchedPeer{}},
		rejected: make(chan error, 1), call: make(chan struct{}, 1), clones: map[topology.NodeID]sighting{},
		histories: newHistories(e, view, l, drives),
	}
	ss.excluder = &excluder{env: e, view: view, lease: l, links: ss.links, grants: &ss.table, notify: ss.notifyAll}
	return ss
}

// Readers returns the nodes that may be reading objects that were found before the call: nodes that are up, and nodes
// whose session may not have expired although they are recorded as down or removed. Errors: Unavailable, ctx's.
func (ss *sessions) Readers(ctx context.Context) ([]topology.NodeID, error) {
	t, err := ss.view.readTopology(ctx)
	if err != nil {
		return nil, err
	}
	ss.drives.publish(t)
	var out []topology.NodeID
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, n := range t.Nodes {
		since, ok := ss.view.nodeDownSince[n.ID]
		if n.State == topology.NodeActive || !ok || time.Since(since) < ss.cfg.Cluster.SessionTimeout {
			out = append(out, n.ID)
		}
	}
	slices.Sort(out)
	return out, nil
}

// sessionLoop keeps this node's session with the system group's leader, wherever that is.
func (ss *sessions) sessionLoop(ctx context.Context) {
	announced := time.Time{}
	for pause := time.Duration(0); retry.Sleep(ctx, pause); worker.Report(ctx, nil) {
		if began := time.Now(); ss.renew(ctx) {
			// A lease runs from its request, so a slow response must not delay the next one.
			every := ss.cfg.Cluster.SessionEvery
			pause = pulse.Within(max(every-time.Since(began), every/10))
			continue
		}
		if !ss.lease.connected() && time.Since(announced) >= ss.cfg.Cluster.SessionEvery {
			ss.announce(ctx)
			announced = time.Now()
		}
		pause = min(ss.cfg.Cluster.SessionEvery, 250*time.Millisecond)
	}
}

// renew asks for one more session, at up to two nodes: the leader as known, and the one that this one names.
func (ss *sessions) renew(ctx context.Context) bool {
	ss.call <- struct{}{}
	defer func() { <-ss.call }()
	if ss.ended {
		return true // a goodbye is not taken back
	}
	if why := ss.histories.stopReason(); why != "" {
		ss.handleRejection(why)
		return true
	}
	to := ss.view.systemLeader()
	for range 2 {
		if to == "" || ctx.Err() != nil {
			worker.Fail(ctx, errors.New("the leader of the system group is unknown"))
			return false
		}
		sent, usage := time.Now(), ss.view.Spaces()
		req := ss.addUsageToRequest(usage, &nodepb.SessionRequest{Hello: ss.hello(), Topology: ss.view.Topology().Version, Config: ss.lease.configToReport(), JoinedMs: ss.view.joinedMS.Load()})
		if req.JoinedMs == 0 {
			req.DriveIds = ss.foundDrives
		}
		req.Links, ss.usageSent = ss.links.findings(), nil
		resp, err := ss.requestSession(ctx, to, req)
		if err != nil {
			worker.Fail(ctx, err)
			ss.sessionFailed(ctx, to, err)
			return false
		}
		if resp.Granted || resp.Excluded != "" {
			ss.view.peers.setLeader(to) // the replicas here forget a leader that cannot call them
			ss.links.takeAdvice(resp)
		}
		if resp.Excluded != "" {
			ss.excluder.sessionWithheld(resp)
			return true
		}
		if resp.Granted {
			if sameTerm(req.Spaces, resp.Spaces) {
				ss.usageSent = usage
			}
			ss.sessionGranted(sent, resp)
			return true
		}
		if resp.Rejected != "" {
			ss.handleRejection(resp.Rejected)
			return true
		}
		next := topology.NodeID(resp.SystemLeader)
		ss.view.peers.setLeader(next)
		if next == to {
			return false
		}
		to = next
	}
	return false
}

func (ss *sessions) requestSession(ctx context.Context, to topology.NodeID, req *nodepb.SessionRequest) (*nodepb.SessionResponse, error) {
	ctx, cancel := ss.withRenewalDeadline(ctx, to)
	defer cancel()
	if to == ss.cfg.Node {
		return ss.grantSession(ctx, req)
	}
	conn, err := ss.cfg.Cluster.Conn(to)
	if err != nil {
		return nil, err
	}
	sent, wall := time.Now(), ss.cfg.Now()
	resp, err := nodepb.NewMemberClient(conn).Session(ctx, req)
	if err == nil {
		ss.compareClocks(wall, time.Since(sent), resp.ClocksMs)
	}
	return resp, err
}

// withRenewalDeadline limits a call for a session. After callTimeout, another node is worth asking, unless the local
// replicas still follow this one. Then the link is only slow, and a response is useful until its session would be over.
func (ss *sessions) withRenewalDeadline(ctx context.Context, to topology.NodeID) (context.Context, func()) {
	ctx, cancel := context.WithTimeout(ctx, max(callTimeout, ss.cfg.Cluster.SessionTimeout))
	ctx, stop := retry.WithProgress(ctx, callTimeout, func() time.Duration {
		if _, followed := ss.cfg.Groups.LeaderOf(topology.SystemGroup); followed && ss.view.systemLeader() == to {
			return callTimeout / 10
		}
		return 0
	})
	return ctx, func() { stop(); cancel() }
}

// clockRoundTripMax is the longest call whose response is precise enough to compare clocks.
const clockRoundTripMax = 2 * time.Second

// compareClocks passes on the clock readings that the system group's leader reports, its own and other nodes'. A node
// that leads nothing has no other source for them.
func (ss *sessions) compareClocks(asked time.Time, took time.Duration, clocks map[string]int64) {
	if took > clockRoundTripMax {
		return
	}
	for id, ms := range clocks {
		if id != string(ss.cfg.Node) {
			ss.cfg.Groups.NoteClock(topology.NodeID(id), time.UnixMilli(ms).Sub(asked.Round(0).Add(took/2)))
		}
	}
}

// clocksMax is the number of other nodes' clocks in one session. With all of them, the leader's traffic would grow with
// the square of the nodes. Each session has a random sample, and nodes remember earlier ones.
const clocksMax = 32

// knownClocks returns this node's clock, and up to clocksMax readings that it has received.
func (ss *sessions) knownClocks() map[string]int64 {
	clocks := map[string]int64{}
	for id, t := range ss.cfg.Groups.Clocks() {
		if len(clocks) == clocksMax {
			break
		}
		clocks[string(id)] = t.UnixMilli()
	}
	clocks[string(ss.cfg.Node)] = ss.cfg.Now().UnixMilli()
	return clocks
}

func (ss *sessions) sessionGranted(sent time.Time, resp *nodepb.SessionResponse) {
	ss.lease.extend(sent, resp)
	ss.excluder.sessionResumed()
	ss.view.joinedMS.CompareAndSwap(0, resp.JoinedMs)
	ss.drives.sealFormat(topology.Format(resp.Seal))
	ss.logOnce("session", slog.LevelInfo, "")
	ss.view.observeVersion(resp.Topology)
	ss.storePeerUsage(resp)
	ss.lease.markReady()
}

func (ss *sessions) sessionFailed(ctx context.Context, to topology.NodeID, err error) {
	if ctx.Err() != nil {
		return
	}
	ss.view.peers.mu.Lock()
	if ss.view.peers.leader == to {
		ss.view.peers.leader = ""
	}
	ss.view.peers.mu.Unlock()
	if refused(err) || errs.Is(err, errs.AccessDenied) {
		ss.mu.Lock()
		ss.lease.refusal = err.Error()
		ss.mu.Unlock()
		ss.logErrorOnce("session", "the cluster does not take this node: "+err.Error())
		return
	}
	if !ss.lease.connected() {
		ss.logOnce("session", slog.LevelWarn, fmt.Sprintf("no session with the system group's leader (node %s)", to))
	}
}

// sendGoodbye records this node as down before it stops, so that other nodes do not call it in vain.
func (ss *sessions) sendGoodbye() {
	ss.call <- struct{}{} // no renewal is in progress now, which could arrive after the goodbye
	defer func() { <-ss.call }()
	ss.ended = true
	if !ss.lease.connected() || len(ss.view.OtherNodes()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err := ss.requestSession(ctx, ss.view.systemLeader(), &nodepb.SessionRequest{Hello: ss.hello(), Goodbye: true})
	if err != nil {
		ss.log.Info("stopping without a goodbye", "err", err)
	}
}

// AwaitConfig returns once no gateway uses a configuration before config. Only then may a change be acknowledged. It
// may be repeated. Errors: Unavailable, Timeout, ctx's.
func (ss *sessions) AwaitConfig(ctx context.Context, config uint64) error {
	if ss.cfg.Cluster == nil || config == 0 {
		return nil
	}
	for {
		err := ss.awaitConfigAt(ctx, ss.view.systemLeader(), config)
		if err == nil {
			return nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return errs.Wrap(errs.Unavailable, "configuration", "", err)
		}
	}
}

func (ss *sessions) awaitConfigAt(ctx context.Context, to topology.NodeID, config uint64) error {
	if to == ss.cfg.Node {
		return ss.awaitConfig(ctx, config)
	}
	if to == "" {
		return errs.New(errs.Unavailable, "configuration", "", "the system group has no leader now")
	}
	conn, err := ss.cfg.Cluster.Conn(to)
	if err != nil {
		return err
	}
	// More than the longest wait there, less than for ever.
	ctx, cancel := context.WithTimeout(ctx, ss.cfg.Cluster.SessionTimeout+2*callTimeout)
	defer cancel()
	_, err = nodepb.NewMemberClient(conn).AwaitConfig(ctx, &nodepb.AwaitConfigRequest{Config: config})
	return err
}

// addUsageToRequest adds the usage of the local drives to a session request, unless the leader has it.
func (ss *sessions) addUsageToRequest(shown *placement.Spaces, req *nodepb.SessionRequest) *nodepb.SessionRequest {
	if shown != nil && shown != ss.usageSent {
		for id := range *ss.drives.stores.Load() {
			if s, ok := (*shown)[id]; ok {
				req.Drives = append(req.Drives, spaceRow(id, s))
			}
		}
	}
	ss.view.spaces.mu.Lock()
	req.Spaces = ss.view.spaces.seen
	ss.view.spaces.mu.Unlock()
	return req
}

// storePeerUsage stores the usage of other nodes' drives from the leader's response.
func (ss *sessions) storePeerUsage(resp *nodepb.SessionResponse) {
	if len(resp.Drives) == 0 {
		return
	}
	news := spacesOf(resp.Drives)
	for id := range *ss.drives.stores.Load() {
		delete(news, id) // this node has more recent values for its own drives
	}
	ss.view.spaces.update(news)
	ss.view.spaces.mu.Lock()
	ss.view.spaces.seen = resp.Spaces
	ss.view.spaces.mu.Unlock()
}
