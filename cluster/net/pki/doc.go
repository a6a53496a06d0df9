// Package pki is a store's own certificate authority: its key, the nodes' certificates, and the
// tokens with which nodes join.
//
// The CA is created with the store. Its key is stored only in encrypted form (AES-256-GCM) in the
// system group's state. So every member can sign certificates, and a stolen drive reveals nothing.
// The seal key is next to each node's own key, in the file described at Identity.Encode.
//
// A node's certificate names the store and the node in one URI, cairn://<store id>/node/<name>, and
// is used for both ends of a connection. It is valid for 90 days and renewed when a third of that
// is left. The list of members in the system group decides who can take part, not a certificate
// alone: a removed node still has one.
//
// # Replacing the CA
//
// A CA is replaced by one that it vouches for. The handover is the new CA's certificate, signed by
// the old one. The key that encrypts the CA changes with it. The system group records the state:
// nodes are changing over, or all available nodes have changed and the old CA only lets the others
// renew, or the old CA has ended.
//
// After a power failure of all nodes, the nodes may know older records than other nodes' files
// follow, and they learn the newest record only by talking to each other. So a node's file contains
// everything that is recorded about its CA, and is valid while the record that the node knows is
// older. The table shows which certificates a node accepts, by the CA in its own file and by the
// record that it knows:
//
//	file  record        a certificate of the old CA      a certificate of the new CA
//	old   older         yes                              if the handover is shown
//	old   changing      yes                              yes
//	old   only renews   yes                              yes
//	new   older         yes                              yes
//	new   changing      of nodes that wait               yes
//	new   only renews   of those, to renew it            yes
//	new   ended         no                               yes
//
// A node with the old file gets a new one as soon as it knows of the new CA, from the record or
// from such a certificate. A node with the new file shows the handover until the old CA has ended,
// which happens only when all members have new files. So two nodes in any lines that can occur at
// the same time accept each other, except for one that must renew its certificate first and needs
// no other node for that. Identity.Trusts gives the same answers for open connections.
//
// If the metadata was permanently reset to an older state, it gets the new CA from a node's file
// again (Identity.Ahead).
package pki
