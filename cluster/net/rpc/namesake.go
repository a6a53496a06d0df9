package rpc

import (
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"sync"
	"time"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A first node that was emptied or rolled back can found a second cluster while the others are off. When they return,
// they call their node, and reach its namesake. The two have no CA in common, so neither end can verify the other.

const (
	namesakeOp       = "rpc.namesake"   // marks the refusal of a namesake; other releases read it
	namesakeLifetime = 30 * time.Second // a caller retries every few seconds
)

// namesakeError is the error of a connection to a namesake.
type namesakeError struct{ error }

func (e namesakeError) Unwrap() error { return e.error }

// namesakes records recent meetings with another cluster. Its keys are names in this node's own cluster, so strangers
// cannot make it grow.
type namesakes struct {
	mu   sync.Mutex
	seen map[topology.NodeID]namesake
}

type namesake struct {
	other string
	at    time.Time
}

func (n *namesakes) note(name topology.NodeID, other string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen == nil {
		n.seen = map[topology.NodeID]namesake{}
	}
	n.seen[name] = namesake{other, time.Now()}
}

// forgetNamesake is for an address at which the namesake has stopped.
func (n *namesakes) forgetNamesake(name topology.NodeID, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen[name].other == address {
		delete(n.seen, name)
	}
}

// Namesakes returns the node names that another cluster has recently claimed too. The value is the address that
// responded to a Client, or the node that called a Server. The claims are not verified.
func (n *namesakes) Namesakes() (all map[topology.NodeID]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.seen, func(_ topology.NodeID, s namesake) bool { return time.Since(s.at) > namesakeLifetime })
	for name, s := range n.seen {
		if all == nil {
			all = map[topology.NodeID]string{}
		}
		all[name] = s.other
	}
	return all
}

// markNamesake records a rejected caller that takes this node for a member of its own cluster, and marks the reason.
func (s *Server) markNamesake(g *nodepb.Greeting, conn net.Conn, id *pki.Identity, reason error) error {
	e, ok := errors.AsType[*errs.Error](reason)
	if !ok || e.Kind != errs.Foreign || g.Joining || g.WantNode != string(s.cfg.Self) || pki.CheckNodeName(topology.NodeID(g.Node)) != nil {
		return reason
	}
	if g.StoreId == s.cfg.StoreID() {
		// Two clusters can grow from one single-node store. But between members, another CA only means a missed rotation.
		if id == nil || s.cfg.Alone == nil || !s.cfg.Alone() {
			return reason
		}
		if _, err := id.Verify(conn.(*tls.Conn).ConnectionState().PeerCertificates, s.cfg.Now()); !errs.Is(err, errs.Foreign) {
			return reason
		}
	}
	s.note(s.cfg.Self, g.Node)
	return errs.New(errs.Foreign, namesakeOp, e.Subject, text(e))
}

// greetStranger tells an end whose certificate has failed with reason which node was called, if it has that name. It
// learns nothing else that this node's certificate has not shown. The result is reason, marked if it is a namesake.
func (c *caller) greetStranger(conn *tls.Conn, reason error) error {
	if _, name := pki.Claim(conn.ConnectionState().PeerCertificates); name == "" || name != c.want || !errs.Is(reason, errs.Foreign) {
		return reason
	}
	hello := &nodepb.Greeting{Version: Version, VersionMin: VersionMin, StoreId: c.storeID, Node: string(c.self), WantNode: string(c.want)}
	if writeGreeting(conn, hello) != nil {
		return reason
	}
	g, _ := readGreeting(conn) // a failure leaves no refusal
	return markedBy(g, reason)
}

// markedBy returns err as a namesakeError if a response is the refusal of a namesake.
func markedBy(g *nodepb.Greeting, err error) error {
	if g.GetRefusal().GetOp() == namesakeOp {
		return namesakeError{err}
	}
	return err
}
