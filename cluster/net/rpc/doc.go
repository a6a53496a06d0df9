// Package rpc connects nodes: gRPC over mutual TLS, with the errors of package errs carried across,
// and without copies of large values.
//
// # Connections
//
// A Client has one connection for each peer and class (Raft, Log, Meta, Bulk), so that data delays
// no heartbeat. A connection begins with TLS and certificates of the store's own CA (package pki). Then
// both sides send a nodepb.Greeting with their name, their store and the protocol versions that
// they support. A side that disagrees sends the reason as text before it disconnects. HTTP/2 begins
// only after that. Certificates are verified after the TLS handshake for the same reason: an alert
// explains nothing. In plaintext, the greetings alone identify the nodes.
//
// A caller without a certificate may call Join and nothing else, and one with an expired
// certificate may call Renew and nothing else (design rule 23). A certificate does not make a node
// a member: ServerConfig.Admit decides, for every connection and every call.
//
// # Failures
//
// A peer that refuses or resets a connection is noticed immediately. A silent one is detected like
// this: while the peer owes a response, the raw connection is checked every half second. After a
// second without a single byte, all connections to the peer are pinged. Each that returns nothing
// within another second and a half is closed, which ends its calls. Keepalive of gRPC is too slow
// for that (at least 10 s). An idle connection costs nothing, except that the server checks every
// 20 s whether the caller still exists, to end the calls of failed ones. While a large
// message is arriving, the server sends signs of life by itself (receipts.go).
//
// If the last attempt to reach a peer failed, calls to it fail immediately. Attempts continue once
// a second, to all addresses that are then known.
//
// # Errors
//
// The caller gets the handler's error as an errs.Error of the same kind, operation and subject,
// with the text of its causes. All other errors are Unavailable (Timeout if a deadline passed on
// the way), and IsTransport: the call may have been carried out, unless NotSent. If the caller's
// own ctx has ended, its error is returned unchanged.
//
// # Lanes
//
// Payloads between nodes have connections of their own, called lanes. With gRPC, each 16 KiB of a
// shard would be an HTTP/2 frame, a TLS record and a system call at both ends, would be copied
// twice on arrival, and would need another checksum. A lane begins with TLS and greetings like
// every connection. Then both ends replace HTTP/2 and the TLS records with their own pieces of 64
// KiB, which are encrypted from the place where they are and decrypted into the place where they
// belong. Kernel TLS would save one more copy, but few containers may use it.
//
// A lane must notice by itself that its peer has failed. Other connections cannot tell: a node that
// returned at another address has new ones, while the lane leads nowhere. So while a response is
// due and nothing has arrived for a second, the caller sends an empty message. The reader at the
// other end answers it immediately, however long a drive takes. Without an answer, the lane ends
// after another 1.5 s.
package rpc
