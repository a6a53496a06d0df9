package multiraft

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/topology"
)

// nudged wraps a configuration change so that, while the change takes long, barriers are written after it, one at a
// time. When an entry makes a replica a voter, raft 1.8.0 wakes the senders of the entry before it counts the replica
// as a voter. If the replica acknowledges the entry in between, that vote is dropped, and only the acknowledgement of a
// later entry counts. If the vote is needed and nothing else is written, the change would wait forever.
func (r *replica) nudged(start func() raft.Future) func() raft.Future {
	return func() raft.Future { return nudgedFuture{start(), r} }
}

type nudgedFuture struct {
	raft.Future
	r *replica
}

// Error waits for the outcome of the change, even if its caller no longer does, because the change blocks the next one.
func (f nudgedFuture) Error() error {
	settled := make(chan struct{})
	defer close(settled)
	go f.r.nudge(settled)
	return f.Future.Error()
}

// nudge writes barriers until settled is closed or the replica is cut.
func (r *replica) nudge(settled <-chan struct{}) {
	timer := time.NewTimer(r.h.cfg.HeartbeatTimeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-settled:
			return
		case <-r.cutCh:
			return
		}
		// A barrier before the change does not help; one after it is enough. Errors do not matter, because the loop ends with
		// the change.
		_ = r.ask(r.ctx, "multiraft.barrier", func() raft.Future { return r.raft.Barrier(0) })
		timer.Reset(r.h.cfg.HeartbeatTimeout)
	}
}

// copyStall is how long the creation of a replica may continue without any new data reaching it.
const copyStall = 30 * time.Second

// counted counts the bytes that a Transport reads of a snapshot.
type counted struct {
	io.Reader
	to    *follower
	state atomic.Int32 // 1: read to its end, or to an error; 2: the response has arrived
}

func (s *counted) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	s.to.sentBytes.Add(uint64(n))
	if err != nil && s.state.CompareAndSwap(0, 1) {
		s.to.installing.Add(1)
	}
	return n, err
}

// sendCounted calls send and counts what it reads of data. send must send a snapshot to a peer and wait for the
// response.
func (r *replica) sendCounted(id topology.ReplicaID, data io.Reader, send func(io.Reader) error) error {
	s := &counted{Reader: data, to: r.follower(id)}
	err := send(s)
	if s.state.Swap(2) == 1 {
		s.to.installing.Add(-1)
	}
	return err
}

// watchCopy returns a context that ends when, for copyStall, a peer has received nothing that it did not have yet. stop
// must be called, and reports whether this happened. The time that a peer needs to install a snapshot does not count:
// if its drive hangs during the install, the drive fails on its own.
func (r *replica) watchCopy(ctx context.Context, id topology.ReplicaID) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	var stalled atomic.Bool
	f := r.follower(id)
	far := func() uint64 { return f.sentBytes.Load() + f.match.Load() }
	go func() { // ends with ctx
		tick := time.NewTicker(copyStall / 10)
		defer tick.Stop()
		last, moved := far(), time.Now()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			if now := far(); now != last || f.installing.Load() > 0 {
				last, moved = now, time.Now()
			} else if time.Since(moved) >= copyStall {
				stalled.Store(true)
				cancel()
				return
			}
		}
	}()
	return ctx, func() bool {
		cancel()
		return stalled.Load()
	}
}
