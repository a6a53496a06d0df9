package metarpc

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/grpc"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Config configures a Router. Self, Host, Conn and Topology are required.
type Config struct {
	Self     topology.NodeID
	Host     Host
	Conn     func(topology.NodeID) (grpc.ClientConnInterface, error) // never blocks
	Topology func() *topology.Topology                               // never nil
	// Resolve finds the node of a replica that the topology does not name (yet). nil: such replicas are not found.
	Resolve func(topology.GroupID, topology.ReplicaID) (topology.NodeID, bool)
	// Lane opens a connection for many proposals. Use the method of rpc.Client. nil: each proposal is a separate call.
	Lane func(ctx context.Context, node topology.NodeID, service string, owes func() bool) (*rpc.Lane, error)
	Gate rpc.Gate // that of Conn, because an open lane has none

	// AnswerTimeout is how long a leader on another node may take for one call before others are asked whether it still
	// leads. It doubles while the same leader is slow. 0 is 1.5 s.
	AnswerTimeout time.Duration
	// ProbeTimeout is how long a search for a leader may take. 0 is 1 s.
	ProbeTimeout time.Duration
	// ProbePause is how long no new search starts after no leader was found. 0 is 20 ms.
	ProbePause time.Duration
}

// Router finds the leader of a group and sends requests to it. In a cluster, a metaclient.Client proposes and reads
// through a Router. It is safe for concurrent use.
type Router struct {
	cfg     Config
	ctx     context.Context // of lanes; ends with Close
	end     context.CancelFunc
	running sync.WaitGroup // goroutines of lanes
	mu      struct {
		sync.Mutex
		forwarders map[topology.NodeID]*forwarder
		groups     map[topology.GroupID]*leader
		suspects   map[topology.NodeID]time.Time // when it last did not respond to a call
	}
}

// leader is what is known about a group's leader.
type leader struct {
	node     topology.NodeID // another node; empty: not known
	slow     int             // consecutive calls to which slowNode did not respond in time
	slowNode topology.NodeID
	probe    *probe // the current search, or the last one
}

// probe is one search for a leader. All callers that need its result share it.
type probe struct {
	done   chan struct{}   // protected by the Router's mu; the fields below also by done
	over   bool            // guarded by the Router's mu, what follows by done too
	node   topology.NodeID // found; empty: none
	gaveUp bool            // the context of its caller ended first
	ended  time.Time
}

// Limits of one operation of a Router, which its callers repeat.
const (
	hopsMax     = 6               // calls to leaders, actual or supposed
	slowMax     = 3               // doublings of AnswerTimeout
	suspectTime = 2 * time.Second // how long a node that did not respond is not accepted as the leader because others name it
	heavyFactor = 8               // more time for queries that read a lot
)

// NewRouter returns a Router. If it has Config.Lane, it must be closed.
func NewRouter(cfg Config) *Router {
	if cfg.AnswerTimeout == 0 {
		cfg.AnswerTimeout = 1500 * time.Millisecond
	}
	if cfg.ProbeTimeout == 0 {
		cfg.ProbeTimeout = time.Second
	}
	if cfg.ProbePause == 0 {
		cfg.ProbePause = 20 * time.Millisecond
	}
	r := &Router{cfg: cfg}
	r.mu.groups = map[topology.GroupID]*leader{}
	r.mu.suspects = map[topology.NodeID]time.Time{}
	r.mu.forwarders = map[topology.NodeID]*forwarder{}
	r.ctx, r.end = context.WithCancel(context.Background())
	return r
}

// start runs f in a goroutine for which Close waits. It returns false after Close.
func (r *Router) start(f func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return false
	}
	r.running.Go(f)
	return true
}

// Close ends the lanes. Later proposals are separate calls.
func (r *Router) Close() {
	r.mu.Lock()
	r.end()
	r.mu.Unlock()
	r.running.Wait()
}

// Read calls fn with the group's state if the leader is on this node. Otherwise, it returns NotLeader.
func (r *Router) Read(ctx context.Context, g topology.GroupID, fn func(pebble.Reader) error) error {
	return r.cfg.Host.Read(ctx, g, fn)
}

// ReadSnapshot is Read for long reads; see multiraft.Host.
func (r *Router) ReadSnapshot(ctx context.Context, g topology.GroupID, fn func(r pebble.Reader, cut <-chan struct{}) error) error {
	return r.cfg.Host.ReadSnapshot(ctx, g, fn)
}

// Range returns a reader of a range whose leader is on another node. ctx limits every query except Walk and Counters,
// which end with long.
func (r *Router) Range(ctx, long context.Context, g topology.GroupID, notLeader error) rangestate.Reader {
	r.hint(g, notLeader)
	return &rangeReader{ctx: ctx, long: long, r: r, g: g}
}

// System returns a reader of the system group, if its leader is on another node.
func (r *Router) System(ctx context.Context, notLeader error) sysstate.Reader {
	r.hint(topology.SystemGroup, notLeader)
	return &sysReader{ctx: ctx, r: r}
}

// Propose commits a command in a group, wherever its leader is. Errors as in multiraft.Host. OutcomeUnknown is also
// returned after a transport failure, unless it is certain that nothing was sent. Propose tries another node only if
// the command was certainly not accepted. Package metaclient alone repeats commands that may have been applied.
func (r *Router) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	res, err := r.cfg.Host.Propose(ctx, g, data)
	if !errs.Is(err, errs.NotLeader) {
		return res, err
	}
	r.hint(g, err)
	unknown := false
	err = r.atLeaderUntil(ctx, g, 1, func() bool { return unknown }, func(ctx context.Context, n topology.NodeID, m nodepb.MetaClient) error {
		result, err := r.forwarderTo(n).propose(ctx, m, &nodepb.ProposeRequest{Group: uint64(g), Data: data})
		if err == nil {
			res = result
		} else if errs.Is(err, errs.OutcomeUnknown) || !answered(err) && !rpc.NotSent(err) {
			unknown = true
		}
		return err
	})
	switch {
	case err == nil:
		return res, nil
	case unknown && !errs.Is(err, errs.OutcomeUnknown):
		return nil, errs.Wrap(errs.OutcomeUnknown, "metarpc.propose", "", err)
	}
	return nil, err
}

// answered reports whether err is a response of a peer, and not the lack of one. Too many calls in progress to the peer
// (Busy) also count as a response, because they do not indicate a failure.
func answered(err error) bool {
	var e *errs.Error
	return errors.As(err, &e) && (e.Kind == errs.Busy || e.Kind != errs.Timeout && !rpc.IsTransport(err))
}

// refused reports whether a peer, or the way to it, rejects this node. That is a problem of the cluster, and must not
// look like a response about the namespace.
func refused(err error) bool {
	return errs.Is(err, errs.AccessDenied) || errs.Is(err, errs.Foreign) || rpc.IsTransport(err) && errs.Is(err, errs.Other)
}

// atLeader calls fn with the group's leader on another node. If that node does not lead or does not respond, it calls
// fn again with another one. Each call gets a context that ends after factor times AnswerTimeout, or only with ctx if
// factor is 0. The error is that of the last call.
func (r *Router) atLeader(ctx context.Context, g topology.GroupID, factor int, fn func(context.Context, nodepb.MetaClient) error) error {
	call := func(ctx context.Context, _ topology.NodeID, m nodepb.MetaClient) error { return fn(ctx, m) }
	return r.atLeaderUntil(ctx, g, factor, func() bool { return false }, call)
}

// atLeaderUntil is atLeader, but calls no further node once stop returns true.
func (r *Router) atLeaderUntil(
	ctx context.Context, g topology.GroupID, factor int, stop func() bool, fn func(context.Context, topology.NodeID, nodepb.MetaClient) error,
) error {
	var err error
	for hop := 0; hop < hopsMax && !stop(); hop++ {
		node, slow := r.leaderOf(ctx, g)
		if node == "" {
			if err == nil {
				err = errs.Newf(errs.NotLeader, "metarpc", "", "group %d has no leader now", g)
			}
			return retriable(err)
		}
		var cc grpc.ClientConnInterface
		if cc, err = r.cfg.Conn(node); err != nil {
			r.lost(g, node, false)
			continue
		}
		timeout := r.cfg.AnswerTimeout * time.Duration(factor) << min(slow, slowMax)
		call, cancel := ctx, context.CancelFunc(func() {})
		if timeout > 0 {
			call, cancel = context.WithTimeout(ctx, timeout)
		}
		err = fn(call, node, nodepb.NewMetaClient(cc))
		cancel()
		switch {
		case err == nil:
			r.leads(g, node)
			return nil
		case ctx.Err() != nil:
			return &errs.Error{Kind: errs.Unavailable, Op: "metarpc", Subject: string(node), Err: err}
		case errs.Is(err, errs.NotLeader):
			r.notLeader(g, node, err)
		case refused(err):
			r.lost(g, node, false)
			err = errs.Wrap(errs.Unavailable, "metarpc", string(node), err)
		case !answered(err):
			r.lost(g, node, true)
			if call.Err() != nil {
				err = errs.Newf(errs.Timeout, "metarpc", string(node), "no response within %v", timeout)
			}
		case errs.Is(err, errs.Closed), errs.Is(err, errs.Unavailable):
			r.lost(g, node, false) // it is stopping, or has lost its quorum: another node may lead by now
		default:
			r.leads(g, node)
			return err
		}
	}
	return retriable(err)
}

// retriable converts errors of the transport to kinds that metaclient retries.
func retriable(err error) error {
	switch errs.KindOf(err) {
	case errs.NotLeader, errs.Unavailable, errs.OutcomeUnknown:
		return err
	}
	return errs.Wrap(errs.Unavailable, "metarpc", "", err)
}

// leaderOf returns the node that is assumed to lead, and for how many consecutive calls it was too slow. Empty: no
// leader is known.
func (r *Router) leaderOf(ctx context.Context, g topology.GroupID) (topology.NodeID, int) {
	for ctx.Err() == nil {
		r.mu.Lock()
		l := r.groupLocked(g)
		if l.node != "" {
			defer r.mu.Unlock()
			return l.node, l.slowFor(l.node)
		}
		p := l.probe
		mine := p == nil || p.over && (p.node != "" || time.Since(p.ended) >= r.cfg.ProbePause)
		if mine {
			p = &probe{done: make(chan struct{})}
			l.probe = p
		}
		r.mu.Unlock()
		if mine {
			r.search(ctx, g, l, p)
		}
		select {
		case <-p.done:
			if p.node != "" {
				r.mu.Lock()
				defer r.mu.Unlock()
				return p.node, l.slowFor(p.node)
			}
			if !p.gaveUp {
				return "", 0
			}
		case <-ctx.Done():
		}
	}
	return "", 0
}

func (l *leader) slowFor(node topology.NodeID) int {
	if l.slowNode == node {
		return l.slow
	}
	return 0
}

func (r *Router) groupLocked(g topology.GroupID) *leader {
	l := r.mu.groups[g]
	if l == nil {
		l = &leader{}
		r.mu.groups[g] = l
	}
	return l
}

// hint uses what a local replica knows about the leader, unless something better is known or that leader did not
// respond to recent calls.
func (r *Router) hint(g topology.GroupID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.groupLocked(g)
	if l.node != "" {
		return
	}
	if id, ok := multiraft.LeaderHint(err); ok {
		if node, ok := nodeOf(r.cfg.Topology(), r.cfg.Resolve, g, id); ok && node != r.cfg.Self && !r.suspectLocked(node) {
			l.node = node
		}
	}
}

// leads records that a node has responded as the leader.
func (r *Router) leads(g topology.GroupID, node topology.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.suspects, node)
	l := r.groupLocked(g)
	l.node, l.slowNode = node, ""
}

// notLeader records that a node does not lead, and which leader it named.
func (r *Router) notLeader(g topology.GroupID, node topology.NodeID, err error) {
	id, named := multiraft.LeaderHint(err)
	var next topology.NodeID
	if named {
		next, _ = nodeOf(r.cfg.Topology(), r.cfg.Resolve, g, id)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.suspects, node)
	l := r.groupLocked(g)
	if l.node != node && l.node != "" {
		return // another caller learned of another leader in the meantime
	}
	l.node = ""
	if next != node && next != r.cfg.Self && !r.suspectLocked(next) {
		l.node = next
	}
}

// lost records that a node could not be asked or, if silent is set, did not respond. The others are then asked for the
// leader.
func (r *Router) lost(g topology.GroupID, node topology.NodeID, silent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.suspects[node] = time.Now()
	l := r.groupLocked(g)
	if l.node != node {
		return
	}
	l.node = ""
	if silent {
		if l.slowNode != node {
			l.slowNode, l.slow = node, 0
		}
		l.slow++
	}
}

func (r *Router) suspectLocked(node topology.NodeID) bool {
	at, ok := r.mu.suspects[node]
	if ok && time.Since(at) > suspectTime {
		delete(r.mu.suspects, node)
		ok = false
	}
	return ok
}
