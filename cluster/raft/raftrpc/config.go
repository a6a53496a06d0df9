package raftrpc

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Config configures a Transport. Self, Conn and Resolve are required.
type Config struct {
	Self topology.NodeID
	// Conn returns a connection to a node. It never blocks.
	Conn func(node topology.NodeID, class rpc.Class) (grpc.ClientConnInterface, error)
	// Resolve returns the node of a replica, if it is known.
	Resolve func(topology.GroupID, topology.ReplicaID) (topology.NodeID, bool)
	// Caller returns the node that made a call. After an error, the call is rejected. nil: all callers are trusted; only
	// for tests.
	Caller func(ctx context.Context) (topology.NodeID, error)
	// Clock is called with the time by which another node's wall clock is ahead of this one's (multiraft's
	// Host.NoteClock). nil: no callback.
	Clock func(node topology.NodeID, offset time.Duration)
	// Space returns how much free space the drive of a local replica has left. NoteSpace is called with the same
	// information about replicas on other nodes (multiraft's Host.SpaceOf and NoteSpace). nil: no information is sent, no
	// callback.
	Space     func(topology.ReplicaID) multiraft.Space
	NoteSpace func(topology.ReplicaID, multiraft.Space)
	Now       func() time.Time // the wall clock; default time.Now
	Logger    *slog.Logger     // default: discard

	// BeatWindow is the length of a tick, aligned to the wall clock. Heartbeats wait for the next tick. So those of all
	// groups are sent together. A node is woken only once for the heartbeats of several leaders, at a time when it is
	// awake for its own work anyway (package pulse). A third of raft's HeartbeatTimeout is best: raft pauses for up to a
	// fifth of it between two heartbeats, so there is one in each tick. Default 200 ms.
	BeatWindow time.Duration
	// BeatTimeout is how long a heartbeat waits for its response. Default 3 s.
	BeatTimeout time.Duration
	// AppendTimeout is how long an append may take here after it has arrived. Its transfer has no deadline, because
	// package rpc closes a connection that makes no progress. Default 10 s.
	AppendTimeout time.Duration
	// StallTimeout is how long a snapshot may make no progress. Default 30 s.
	StallTimeout time.Duration
	// RetryMax is the longest pause before an append is sent again. Default 1 s.
	RetryMax time.Duration
	// InstallsMax is how many snapshots are received at a time. Default 2.
	InstallsMax int
	// AppendBytesMax limits the total size of one peer's appends that are being handled here. Default 32 MiB.
	AppendBytesMax int64
}

func (c *Config) setDefaults() error {
	if c.Self == "" || c.Conn == nil || c.Resolve == nil {
		return errs.New(errs.InvalidArgument, "raftrpc.new", "", "Self, Conn or Resolve is missing")
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Clock == nil {
		c.Clock = func(topology.NodeID, time.Duration) {}
	}
	if c.Space == nil {
		c.Space = func(topology.ReplicaID) multiraft.Space { return multiraft.SpaceEnough }
	}
	if c.NoteSpace == nil {
		c.NoteSpace = func(topology.ReplicaID, multiraft.Space) {}
	}
	def(&c.Logger, slog.New(slog.DiscardHandler))
	def(&c.BeatWindow, 200*time.Millisecond)
	def(&c.BeatTimeout, 3*time.Second)
	def(&c.AppendTimeout, 10*time.Second)
	def(&c.StallTimeout, 30*time.Second)
	def(&c.RetryMax, time.Second)
	def(&c.InstallsMax, 2)
	def(&c.AppendBytesMax, 32<<20)
	return nil
}

func def[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}
