// Package netsim simulates a bad network: latency, jitter, loss, limited bandwidth, and
// interruptions between zones or nodes. Its rules are data and can change at any time. Every server
// contains this package, but uses it only if it is configured to simulate a network.
//
// It works at the dialer: a Sim wraps the connections that its process dials, in both directions.
// Every connection between two nodes is dialed by one of them, so the rules apply to all traffic if
// every node uses them. Sim.Dialer wraps the real dialer for a real network. Tests that run many
// nodes in one process use test/testkit/memnet, which builds a network in memory from Pipes.
//
// Streams lose no bytes. The problems of packets appear as delays:
//
//   - loss: a lost packet delays everything after it by a retransmission timeout (LossStall and a
//     round trip), by twice that if the retransmission is lost as well, and so on
//   - black hole: data arrives when the black hole is gone. Until then, the sender notices nothing,
//     and a dial waits for its ctx
//   - firewall: a black hole for the connections that one side dials
//   - MTU: a black hole that begins with the first large write of each connection
//   - partition: a dial is refused and open connections are reset, as if by a router.
//
// A Sim starts no goroutine, except two for each wrapped real connection, which end with it, and
// those of Watch.
package netsim
