package controller

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// Table returns the data recorded by the system group, with a linearizable read. It is for callers that give something
// up on the basis of this data. All others use Topology.
func (cv *clusterView) Table(ctx context.Context) (*topology.Topology, error) {
	return cv.readTopology(ctx)
}

// readTopology reads the topology from the system group, linearizably.
func (cv *clusterView) readTopology(ctx context.Context) (t *topology.Topology, err error) {
	if cv.cfg.Cluster != nil {
		return cv.fetchTopology(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	err = metaclient.SysRead(ctx, cv.meta, func(r pebble.Reader) error {
		t, err = cv.leaderCache.Read(r)
		return err
	})
	return t, err
}

// sharedRead is one read of the topology for all who asked before it began.
type sharedRead struct {
	done     chan struct{} // closed when t and err are set
	t        *topology.Topology
	err      error
	canceled bool // the caller that read for all was canceled, so the others must read again
}

// sharedTopology is readTopology for many concurrent callers. A topology is large compared with the data that a rebuilt
// drive gets of a small group.
func (cv *clusterView) sharedTopology(ctx context.Context) (*topology.Topology, error) {
	cv.mu.Lock()
	r := cv.nextRead
	first := r == nil
	if first {
		r = &sharedRead{done: make(chan struct{})}
		cv.nextRead = r
	}
	cv.mu.Unlock()
	if first {
		select {
		case cv.reading <- struct{}{}: // the read before is over
			cv.mu.Lock()
			cv.nextRead = nil // who comes from now on needs a later one
			cv.mu.Unlock()
			r.t, r.err = cv.readTopology(ctx)
			<-cv.reading
		case <-ctx.Done():
			cv.mu.Lock()
			cv.nextRead = nil
			cv.mu.Unlock()
			r.err = errs.Wrap(errs.Unavailable, "topology", "", ctx.Err())
		}
		r.canceled = r.err != nil && ctx.Err() != nil
		close(r.done)
	}
	select {
	case <-r.done:
		if r.canceled && ctx.Err() == nil {
			return cv.sharedTopology(ctx)
		}
		return r.t, r.err
	case <-ctx.Done():
		return nil, errs.Wrap(errs.Unavailable, "topology", "", ctx.Err())
	}
}

// catchUp completes t and err, the result of reading this node's own copy of the system group. The copy may not exist
// or may be outdated. If it remains outdated for more than a moment, or the node is not ready, the leader is asked.
func (cv *clusterView) catchUp(ctx context.Context, t *topology.Topology, err error, ready bool) (*topology.Topology, error) {
	cv.mu.Lock()
	want, wantAt := cv.knownVersion, cv.knownVersionAt
	cv.mu.Unlock()
	if err != nil {
		t = cv.Topology()
	}
	if want <= t.Version {
		return t, nil
	}
	if err == nil && ready && time.Since(wantAt) < 300*time.Millisecond {
		// The local copy will have it in a moment.
		time.AfterFunc(300*time.Millisecond, func() { poke(cv.poked) })
		return t, nil
	}
	next, err := cv.requestTopology(ctx, cv.systemLeader())
	if err != nil {
		return t, nil // the next call asks again
	}
	if next.Version > t.Version {
		t = next
	}
	return t, nil
}

// readAsLeader reads the system group linearizably if its leader is on this node. Otherwise, it returns NotLeader.
func (cv *clusterView) readAsLeader(ctx context.Context, fn func(r pebble.Reader) error) error {
	return cv.cfg.Groups.Read(ctx, topology.SystemGroup, func(r pebble.Reader) error {
		view := multiraft.Snapshot(r)
		defer view.Close()
		return fn(view)
	})
}

// fetchTopology asks the system group's leader for the topology as it is now. Errors: Unavailable, Timeout.
func (cv *clusterView) fetchTopology(ctx context.Context) (t *topology.Topology, err error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for {
		to := cv.systemLeader()
		if to == cv.cfg.Node {
			err = cv.readAsLeader(ctx, func(r pebble.Reader) (err error) {
				t, err = cv.leaderCache.Read(r)
				return err
			})
		} else {
			t, err = cv.requestTopology(ctx, to)
		}
		if err == nil {
			return t, nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return nil, errs.Wrap(errs.Unavailable, "topology", "", err)
		}
	}
}

func (cv *clusterView) requestTopology(ctx context.Context, to topology.NodeID) (*topology.Topology, error) {
	if to == "" {
		return nil, errs.New(errs.Unavailable, "topology", "", "the system group has no leader now")
	}
	conn, err := cv.cfg.Cluster.Conn(to)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return cv.leaderCache.Fetch(func(since []byte) (sysstate.Update, error) {
		resp, err := nodepb.NewMemberClient(conn).Topology(ctx, &nodepb.TopologyRequest{Since: since})
		if err != nil {
			return sysstate.Update{}, err
		}
		u := sysstate.Update{Rows: &metapb.SysTopology{}, Partial: resp.Partial, Tag: resp.Tag}
		if err := u.Rows.UnmarshalVT(resp.Topology); err != nil {
			return u, errs.Wrap(errs.Corrupt, "topology", string(to), err)
		}
		return u, nil
	})
}

// LoggedTopology is Topology, with the changes that the system group cannot apply because it has no leader. After a
// power cut, these can be long committed, and name the drives that an operator must know.
func (cv *clusterView) LoggedTopology() *topology.Topology {
	t := cv.Topology()
	if _, led := cv.cfg.Groups.LeaderOf(topology.SystemGroup); led {
		return t
	}
	if logged, err := readLoggedTopology(cv.cfg.Groups); err == nil && logged.Version > t.Version {
		return logged
	}
	return t
}

// readLoggedTopology reads the topology as the newest local log of the system group has it.
func readLoggedTopology(groups Groups) (t *topology.Topology, err error) {
	read := func(r pebble.Reader) (err error) {
		t, err = sysstate.Topology(r)
		return err
	}
	members, _ := groups.Members(topology.SystemGroup) // none after an error
	ends, newest := groups.Ends(), topology.ReplicaID("")
	for _, m := range members {
		if ends[newest].Before(ends[m.ID]) {
			newest = m.ID
		}
	}
	if groups.PreviewState(newest, func([]byte) bool { return true }, read) == nil {
		return t, nil
	}
	err = groups.ReadLocal(topology.SystemGroup, read) // another replica may still be of use
	return t, err
}
