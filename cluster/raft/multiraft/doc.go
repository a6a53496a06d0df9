// Package multiraft hosts the Raft replicas of one process: many groups, each with replicas on
// several drives, here or (through a Transport) on other nodes.
//
// # Replicas and drives
//
// A replica's log and state are together on one drive. The log is in the drive's raftlog store and
// is synced. The state is in the drive's state store, a Pebble without a WAL that all groups of the
// drive share. Every batch of applied commands is one batch there and contains the group's applied
// index. So after a crash, the state is an exact prefix, and Raft replays the rest. The log is
// truncated only up to a marker that was flushed together with the state at that point.
//
// A replica ID (topology.ReplicaID) belongs to one drive incarnation. A replica that lost any of its
// term, vote, log or state never acts again. It is reported as lost (Status) until the group
// replaces it under a new ID. To detect that, log and state each have a record of the replica, a
// random ID and a start counter connect the drive's two stores, and the applied index must match
// the log.
//
// # Rows in the state store
//
// The first byte 0x01 belongs to this package, and 0x10 to 0x7f to the state machines:
//
//	0x01 group 'R'   the replica record (JSON)
//	0x01 group 'A'   applied index and term: format 1, 8 and 8 bytes, big endian
//	0x01 group 'C'   the group's configuration and the index of its entry (JSON)
//	0x01 group 'M'   the snapshot marker: index, term, configuration (JSON)
//	0x01 group 'I'   an installation in progress: the location of the spool, and what it replaces (JSON)
//	0x01 group 'X'   another group has taken over the rows, so the replica must be destroyed (see merge.go)
//	0x01 0     'P'   the pairing of this store with the log (JSON)
//
// group is 8 bytes, big endian. An entry in the Raft log is [format][leader's time, unix ms, 8
// bytes big endian][command]. The format is 1, or 2 for a command that may create a group (see
// birth.go).
//
// # Snapshots
//
// A local snapshot is a flush and a marker. A follower that is empty or too far behind gets the
// rows from a Pebble snapshot, as a stream of blocks ([length 4][CRC32C 4][payload], little
// endian). The receiver spools and syncs the stream before raft knows of it. Then it writes a
// marker and flushes, replaces the rows, flushes, truncates the log and clears the marker. After a
// crash in between, the next start repeats the installation from the spool: a half-replaced state
// is never used.
//
// # Leases and clocks
//
// If there are voters in other processes, a leader reads under a lease. lease.go proves that this
// is correct. A node whose wall clock contradicts most others stamps commands with their time, and
// leads only groups that no other node can lead (NoteClock). clock.go explains the stamps.
//
// # Failure of a drive
//
// The first error of a drive stops its replicas here, and nothing else. They are isolated first: none of their
// messages, responses, reads or acknowledgements gets out any more. Then raft is shut down. What hangs in the failed
// drive (a few goroutines and the memory of two Pebbles) stays until the process ends. If the drive had a leader, a
// remaining local voter immediately starts an election.
//
// # Time
//
// A leader stamps commands with the median of all nodes' clocks, including remembered ones of nodes
// that are down. If two clocks contradict each other, the later one loses. A clock that is more
// than a day ahead of everything that the store has seen, and that no other node confirms, counts
// only once a client has signed a request with the same time. After a year without power, the first
// request does that. Until then, the store's time continues from its last value.
//
// If a clock was ahead and has been believed, the group's time cannot go back. It continues at half
// pace until the clocks have caught up, so that outcomes still expire.
//
// # Why not VerifyLeader
//
// hashicorp/raft can verify a leader before a read. But its VerifyLeader also counts acknowledgements that were sent
// before the question, so it does not prove that no other replica led when the read began. The lease is checked before
// the value is read: a change that comes later cannot make the value older.
package multiraft
