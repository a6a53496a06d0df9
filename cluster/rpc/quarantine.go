package rpc

import (
	"google.golang.org/grpc"

	"cairn/cluster"
	"cairn/proto/nodepb"
)

// Quarantine returns why a member may only exchange announcements with this node, or nil. It is called for every call,
// so it must be quick. A nil Quarantine restricts no node.
type Quarantine func(cluster.NodeID) error

// check applies to calls in both directions.
func (q Quarantine) check(node cluster.NodeID, method string) error {
	if q == nil || method == methodPing || method == methodRenew || method == nodepb.Member_Announce_FullMethodName {
		return nil
	}
	return q(node)
}

// checkCallee also lets this node pass on its bans, which releases before 0.5.0 do not take from an announcement.
func (q Quarantine) checkCallee(node cluster.NodeID, method string) error {
	if method == nodepb.Meta_Recover_FullMethodName {
		return nil
	}
	return q.check(node, method)
}

// checkCaller also lets the node ask what is here, which a recovery or restore over there must know.
func (q Quarantine) checkCaller(node cluster.NodeID, method string) error {
	if method == nodepb.Meta_GroupStatus_FullMethodName {
		return nil
	}
	return q.check(node, method)
}

// checkedStream ends a stream that is older than the quarantine of its caller.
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
