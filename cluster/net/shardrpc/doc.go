// Package shardrpc provides access to the drives of other nodes. Client turns a remote drive into a
// storage.ShardStore, and Server answers for the drives of this node.
//
// # Two transports
//
// Payloads use lanes (rpc.Lane), which are separate connections, if the other node supports them. A
// lane protects them, and sends and receives them without copies. Until a lane is open, payloads
// use gRPC, where they are copied and have an additional checksum. The same applies to nodes of a
// version without lanes and to stores of a format without them. Everything else is a gRPC call.
// Limits, deadlines and outcomes are the same for both.
//
// # Appends
//
// All appends from one node to another share two streams, one for small payloads and one for large
// ones. So a small write neither needs a stream of its own nor waits for a large one. All waiting
// appends are sent as one frame. Responses arrive in any order, many in one message. A frame is
//
//	4 bytes  length of the head, little endian
//	4 bytes  CRC32C of the head
//	head     nodepb.ShardAppendBatch
//	         the payloads, one behind the other, in the order of the head
//
// Large payloads are passed to the transport by reference. They are lent until it has written them
// or the response has arrived. The transport does not always report that: not if a connection
// breaks in the middle, nor for a message that was sent just as the first response of its stream
// arrives. These payloads are taken back takeBack after the end of the stream. Should the transport
// still read one then, the checksum fails at the other end, and nothing is stored.
//
// # Reads
//
// On a lane, many reads are in progress, and their responses arrive in any order: a head with the
// number of the read, and then the bytes. Each node has two lanes for reads and two for appends,
// for small and for large payloads. A large read has a lane of its own, on which one request
// returns the shards of many stripes (ReadRun). With gRPC, each read is a call. The response is a
// frame with a nodepb.ShardReadHead and the bytes, which are copied once, from the transport's
// buffers to their destination, and verified on the way. The drive has verified them against its
// own checksums before.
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
// counts as failed. The stream ends, and all calls on it are Unavailable, with an unknown outcome.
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
// request. docs/security.md says what the network learns.
package shardrpc
