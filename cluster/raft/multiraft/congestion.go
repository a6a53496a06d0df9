package multiraft

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// On a saturated link, heartbeats wait in the queues of routers, and some must be retransmitted. raft would take that
// for a failure at both ends. The two rules here only delay that conclusion. Neither extends a lease or a promise, and
// neither delays the election after a leader's node has fallen silent.

// congestionTimeouts is for how many HeartbeatTimeouts late heartbeats are tolerated.
const congestionTimeouts = 4

func (h *Host) congestionGrace() time.Duration { return congestionTimeouts * h.cfg.HeartbeatTimeout }

// heartbeat sends a heartbeat to another process. If the response is late, raft gets a refusal in its place. That
// counts as contact and as nothing else, so the leader does not step down, and sends the next heartbeat on time.
func (t *trans) heartbeat(ctx context.Context, id raft.ServerID, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	r, f := t.r, t.r.follower(topology.ReplicaID(id))
	var a *raft.AppendEntriesResponse
	done := make(chan error, 1)
	r.spawn(func() { // if the replica stops instead, ctx ends
		var err error
		if a, err = t.send(ctx, id, req); err != nil {
			f.idle.Store(nil)
		}
		done <- err
	})
	late := time.NewTimer(r.h.cfg.HeartbeatTimeout / 2)
	defer late.Stop()
	for {
		select {
		case err := <-done:
			return a, err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-late.C:
			if f.answeredWithin(r.h.congestionGrace() - r.h.cfg.LeaderLease) { // raft waits for the rest
				return &raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term}, nil
			}
		}
	}
}

// awaitLateHeartbeats returns an error if the replica should not campaign, because the heartbeats of its leader may
// only be late. While other data from the leader's node arrives, it waits for one round trip through the same queues.
func (t *trans) awaitLateHeartbeats(ctx context.Context) error {
	r, cfg := t.r, &t.r.h.cfg
	last := r.lastBeat.Load()
	if last == nil || cfg.Heard == nil || time.Since(last.at) >= r.h.congestionGrace() || !cfg.Heard(r.g.id, last.from, cfg.HeartbeatTimeout/2) {
		return nil
	}
	if to, e := t.route(raft.ServerID(last.from)); to != nil {
		_, _ = to.ConfirmTerm(ctx, e) // an error ends the round trip, too
	}
	if ctx.Err() != nil || r.lastBeat.Load() != last {
		return errs.New(errs.Unavailable, "multiraft.prevote", string(r.id), "the link to the leader is congested")
	}
	return nil
}

// receivedBeat is a heartbeat that a follower has received.
type receivedBeat struct {
	from topology.ReplicaID
	at   time.Time
}
