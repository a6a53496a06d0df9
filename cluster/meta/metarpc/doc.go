// Package metarpc carries the metadata plane over the network. A Server answers for the groups that
// this node leads. A Router finds the leader of a group, here or elsewhere, and sends its requests
// there.
//
// Nothing is forwarded twice: a node that does not lead returns NotLeader with the leader if it
// knows it, and the caller goes there. Requests are typed, and every response is linearizable and
// bounded. Only Walk and Counters, which have no bound, are streams, each from one snapshot at the
// leader.
//
// A read of an object's metadata therefore takes one round trip. A leader that does not respond
// within AnswerTimeout is abandoned, and all other members are asked who leads. A node that has
// become silent is not taken for the leader only because others still name it. A proposal whose
// response was lost is sent again under its ID, to the leader of that moment.
//
// A gRPC call costs more than a small command. So a node with several proposals in progress to
// another one opens a lane (pipe.go), on which they share writes. Each keeps its own deadline and
// result, and none waits for another. Without a lane, as to an earlier release, they stay calls.
package metarpc
