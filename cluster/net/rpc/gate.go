package rpc

import (
	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// Gate returns why a member may only exchange announcements with this node, or nil. It is called for every call,
// so it must be quick. A nil Gate restricts no node.
type Gate func(topology.NodeID) error

// check applies to calls in both directions.
func (g Gate) check(node topology.NodeID, method string) error {
	if g == nil || method == methodPing || method == methodRenew || method == nodepb.Member_Announce_FullMethodName ||
		method == nodepb.Member_Generation_FullMethodName {
		return nil
	}
	return g(node)
}

// checkCaller also lets the node ask what is here, which a recovery or restore over there must know.
func (g Gate) checkCaller(node topology.NodeID, method string) error {
	if method == nodepb.Meta_GroupStatus_FullMethodName {
		return nil
	}
	return g.check(node, method)
}

// checkedStream ends a stream that is older than the gate's refusal of its caller.
type checkedStream struct {
	grpc.ServerStream
	check func() error
}

func (s checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.check()
}
