// Package raftrpc carries the Raft messages of package multiraft between nodes with gRPC. It is a
// multiraft.Transport, and the service (proto/nodepb/raft.proto) that passes incoming messages to
// the replicas here.
//
// Each node has one stream for appends, on which messages of different groups can overtake each
// other, and one for heartbeats. The heartbeats of all groups wait for the next tick
// (Config.BeatWindow) and are sent as one message. The receiver handles them at the same time and
// answers them together, except for slow ones. So an idle node costs its peers at most one small
// message per tick. Votes and similar messages are ordinary calls.
//
// Heartbeats and votes have a connection of their own (rpc.Raft), so that they never wait behind
// appends (rpc.Log) or snapshots (rpc.Bulk).
//
// A snapshot has a stream of its own. The receiver accepts only a few at a time, and reports when
// it is ready. It receives chunks with checksums as fast as its disk permits, and reports now and
// then that it is still working. Both sides give up when nothing moves for Config.StallTimeout.
//
// Appends wait while the peer or its replica is unreachable, and are then sent again, because raft
// would back off for too long. Everything else fails immediately or at its deadline, with
// errs.Unavailable.
//
// A receiver accepts messages of a replica only from the node to which the replica belongs, if it
// knows that node. The messages also compare the clocks of other nodes with this one's
// (Config.Clock).
//
// # Why heartbeats wait
//
// Waking a node costs more than handling a message. So the heartbeats of all groups wait for the
// next tick, at which the node is awake anyway (package pulse).
//
// hashicorp/raft lets a voter support a silent leader until its own timer expires. The transport
// knows better when it last heard from the leader. It lets the voter vote as soon as its promise to
// the leader has expired, so the first follower that notices the failure can win the election.
package raftrpc
