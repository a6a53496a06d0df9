// Package plan decides where data and metadata belong: to which drive a shard moves, which placement groups are
// rewritten or closed, what prevents a node or drive from being removed, and which metadata replicas a group gets or
// loses. Package controller carries these decisions out. For package balancer, it decides how ranges follow their load.
//
// A decision depends only on a topology and a few other arguments. The package uses no clock, no network and no Raft,
// so its tests need no cluster. test/layering checks that.
//
// # Positions
//
// The state of position i of a placement group has three parts (topology.PG):
//
//   - Drives[i] stores shard i of every chunk.
//   - DirtySince[i] is the epoch since which this drive has lacked shards. 0 means that it has all of them.
//   - Previous[i] is the drive from which shards are also read until the new one has all of them.
//
// Drives can be lost in every state. positions.go decides how the position gets all its shards again, and never gives
// up the last source of any data.
package plan
