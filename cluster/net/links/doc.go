// Package links decides which nodes to exclude, so that a node with faulty links does no more harm than a dead one.
// It has no clock and no input or output. Package controller runs it, and package rpc measures.
//
// Each node has a Monitor for each peer. It watches the real traffic, and asks for probes only on suspicion. Nodes send
// their findings with the renewals of their sessions. The leader of the system group collects them in a Table, lets
// all nodes probe the ends of suspicious links, and commits the result of Decide.
//
// An excluded node is recorded as down, and gets no session. Write quorums, epochs, leases and garbage collection
// therefore need no rules of their own: each lease was requested before the record, so it ends as that of a dead node
// does. The node's replicas keep their votes, but it hands over the groups that it leads. So does a node that
// cannot be excluded: see Unreachable.
//
// # Slow is not broken
//
// A probe counts lost packets, not its duration, so a busy process or a thin link passes. A full link loses packets
// too. So while two zones exchange a megabit each second, or packets wait in a queue, only a link that carries no probe
// at all has a fault.
package links
