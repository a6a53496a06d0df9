// Package shardrpc provides access to the drives of other nodes. Client turns a remote drive into a
// storage.ShardStore, and Server answers for the drives of this node.
//
// # Lanes
//
// Payloads use lanes (rpc.Lane), which are separate connections. A lane protects them, and sends and
// receives them without copies. Everything else is a gRPC call. The first append or read opens a
// lane and waits for it, within its own deadline. If the lane cannot be opened, all calls that wait
// for it fail, and the next call tries again. A lane that is not used for a while is closed.
//
// # Appends
//
// All appends from one node to another share two lanes, one for small payloads and one for large
// ones. So a small write neither needs a lane of its own nor waits for a large one. Under load, a
// link with a long round trip gets more lanes for large payloads. So does a short and fast link if
// this node has eight or more cores. All waiting appends of a lane are sent as one message:
// a nodepb.ShardAppendBatch, followed by the payloads in its order. Responses arrive in any order,
// many in one message. The caller owns a payload again when its append has a result.
//
// # Reads
//
// On a lane, many reads are in progress, and their responses arrive in any order: a head with the
// number of the read, and then the bytes. Each node has two lanes for reads, for small and for
// large payloads. If a lane ends, its reads are repeated once on a new one. A large read has a lane
// of its own, on which one request returns the shards of many stripes (ReadRun).
//
// # Limits
//
// The client limits the calls and bytes in progress for each drive and node. At the limit,
// AppendAsync returns Busy, and other calls wait for their turn until their deadline. The server
// limits bytes and calls for each drive and in total, and returns Busy. It drops a payload for
// which it has no memory as it arrives, and a read counts until the transport has written its
// response. So a drive that hangs, or a peer that reads nothing, uses only its own share of the
// memory.
//
// # Slow links
//
// The receiver of a payload measures how fast it arrives, and reports that to the sender of
// appends. On a slow link, each drive has a window: its share of what the link carries in
// windowTime. Other transfers wait here, where they fill no router's queue and can be canceled.
// There are no runs, because many connections on a full link starve each other. A single
// shard can be longer than the window, and small transfers do not wait for it, so each connection
// also limits the bytes in the network.
//
// # Peers that do not respond
//
// Every call has a deadline. For appends and reads, it moves while their payload or earlier
// payload arrives. The server knows how long an append may take then, and returns Timeout for
// a drive that is too slow. If nothing at all arrives in that time and a while longer, the peer
// counts as failed. The lane ends, and all calls on it are Unavailable, with an unknown outcome.
//
// # Why runs
//
// A large read requests the same shard of many stripes with one request (ReadRun). The node sends
// them one after the other on a lane that only this read uses, so a shard costs no request, no
// goroutine and no wake-up. The connection's own window limits the sender. If the read stops
// accepting data, the node holds one shard in memory and closes the lane after five seconds. If a
// run fails or is late, its shard is requested separately.
//
// Shards that the reader authenticates and that are ciphertext (storage.Encrypted) go from their
// files to the socket, without the lane's cipher. Their heads stay protected, and repeat the
// request. docs/reference/security.md says what the network learns.
package shardrpc
