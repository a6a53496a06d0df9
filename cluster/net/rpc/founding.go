package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"time"

	"cairn/cluster/net/pki"
	"cairn/storage/topology"
)

// callerWait covers two attempts of a node to reach one that is down.
const callerWait = 3 * time.Second

// AwaitCaller listens for a moment, and returns a node that calls in the name of a store, or "". An empty storeID
// matches every store. That call is the only sign of its cluster for a machine that was emptied, or put back to a time
// before it had founded one. The claim cannot be verified, and the caller learns nothing. AwaitCaller closes l.
func AwaitCaller(ctx context.Context, l net.Listener, storeID string, plaintext bool, now time.Time) (topology.NodeID, error) {
	defer l.Close()
	ca, err := pki.NewCA("unknown", now) // any certificate lets the caller show its own
	if err != nil {
		return "", err
	}
	id, err := ca.NewNode("unknown", pki.NewSealKey(), now)
	if err != nil {
		return "", err
	}
	claim := func(conn net.Conn) (string, topology.NodeID) {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(callerWait / 3))
		if plaintext {
			g, _ := readGreeting(conn)
			return g.GetStoreId(), topology.NodeID(g.GetNode())
		}
		tc := tls.Server(conn, id.ServerTLS())
		_ = tc.Handshake() // a failure leaves no certificate
		return pki.Claim(tc.ConnectionState().PeerCertificates)
	}
	wait, cancel := context.WithTimeout(ctx, callerWait)
	defer cancel()
	defer context.AfterFunc(wait, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if wait.Err() != nil && err != nil {
			return "", ctx.Err()
		}
		if err != nil {
			return "", err
		}
		if store, node := claim(conn); store != "" && store == cmp.Or(storeID, store) && pki.CheckNodeName(node) == nil {
			return node, nil
		}
	}
}
