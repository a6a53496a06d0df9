// Package raftlog stores the Raft logs, terms and votes of all replicas on one drive in a single
// Pebble. Its WAL is synced before any call returns.
//
// # On disk
//
// The directory is a Pebble with these keys:
//
//	'L' len(id) id index   an entry of the replica's log; index is 8 bytes, big endian
//	'S' len(id) id name    a value of the replica's stable store
//	'M' name               a row of the store's owner (replica records, the drive's pairing)
//
// An entry is: format (1 byte, 1), type (1 byte), term (uvarint), the leader's append time (unix
// ns, varint), length of the extensions (uvarint), extensions, data.
//
// # Two copies
//
// With Duplicate, a store survives the loss of any one sector without another drive. Each WAL has
// its records twice in one file (walcopies.go). Each table has a copy, to which reads fall back
// (tablecopies.go), and from which it is repaired (tablekeeper.go). The manifest always has a mirror.
//
// # Failure
//
// Nothing here ever makes the process panic, and nothing is acknowledged before it is synced. After
// each synced commit, the owner's Check runs before any caller gets a response, because an fsync on
// a deleted file succeeds. The first error fails the entire store: OnFail is called. The owner must
// isolate the drive's replicas, so that none of their messages gets out any more, and then Cut
// their views. Until then, calls whose errors would make raft panic block. Afterwards, they return
// invented values, which only serve to shut raft down. StoreLogs and DeleteRange return an error
// immediately, and raft steps down.
package raftlog
