package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/retry"
)

// peerTimeout limits one request to a peer.
const peerTimeout = 10 * time.Second

// peerLogRounds is the number of rounds after which a waiting node logs its reason again.
const peerLogRounds = 8

// stoppedWaiting ends a start that is stopped while it waits for its peers. That is no failure of the server.
type stoppedWaiting struct{}

func (stoppedWaiting) Error() string { return "stopped while waiting for peers" }

// findCluster asks the configured peers until one provides a join token, or until this node must create the cluster.
// With mayNotCreate, it also keeps the peers from creating one.
func (s *Server) findCluster(ctx context.Context, startup *admin.StartupHandler, mayNotCreate error) (string, bool, error) {
	peers := slices.Sorted(slices.Values(s.cfg.Peers))
	self := admin.NewNode{Name: s.cfg.Node, Process: rand.Text(), Peers: fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(peers, ","))))}
	if mayNotCreate == nil {
		startup.SetNewNode(&self)
	}
	defer startup.SetNewNode(nil) // before the node joins or creates anything
	defer startup.SetWaitReason("")
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	for round := 0; ; round++ {
		s.root = s.rootForPeers()
		responses := make([]error, len(peers))
		var asking sync.WaitGroup
		for i, addr := range peers {
			asking.Go(func() { responses[i] = s.peerClient(addr).Ready(ctx) })
		}
		asking.Wait()
		for i, addr := range peers {
			if responses[i] != nil {
				continue
			}
			out, err := admin.CreateJoinToken.Call(ctx, s.peerClient(addr), admin.TokenValidDefault)
			if err == nil {
				return out.Token, false, nil
			}
			if refused, ok := errors.AsType[*admin.RefusedError](err); ok && refused.Status == http.StatusUnauthorized {
				return "", false, fmt.Errorf("the peer %s rejected the root credentials: give all nodes the same ones", addr)
			}
			responses[i] = fmt.Errorf("it provided no join token: %v", err) // not wrapped: this peer had a cluster
		}
		why := cmp.Or(mayNotCreate, mayCreateCluster(self, peers, responses))
		if why == nil {
			s.env.Logger.Info("no peer has a cluster, creating one", "peers", len(peers))
			return "", true, nil
		}
		startup.SetWaitReason("this node belongs to no cluster yet: " + why.Error())
		if round%peerLogRounds == 0 {
			s.env.Logger.Info("waiting for peers", "reason", why)
		}
		if !backoff.Wait(ctx) {
			return "", false, stoppedWaiting{}
		}
	}
}

// peerClient returns a client with the root credentials. Its signature proves to the peer that this node knows them,
// and the sealed response proves the same of the peer. It uses no proxy, and new connections follow changes in DNS.
func (s *Server) peerClient(addr string) *admin.Client {
	host, _, _ := net.SplitHostPort(addr) // the configuration is valid
	transport := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: headerBytesMax, TLSClientConfig: admin.ClientTLS(cmp.Or(host, "localhost"), s.cfg.AdminCA, s.cfg.TLSCert)}
	return &admin.Client{
		Base: config.AdminURL(addr, s.cfg.AdminTLS), AccessKey: s.root.AccessKey, SecretKey: s.root.SecretKey,
		HTTP: &http.Client{Timeout: peerTimeout, Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
	}
}

// mayCreateCluster returns nil if self must create the cluster, and otherwise the reason to wait. responses contains
// the result of each peer's readiness check.
//
// Every peer must say that it has no cluster. Silence is not enough: self may have lost its data while the others are
// down. Nodes count by their names, because an outdated DNS record may lead to another node.
func mayCreateCluster(self admin.NewNode, peers []string, responses []error) error {
	addresses := map[string]string{} // by the name of the node
	listed := false
	for i, addr := range peers {
		refused, ok := errors.AsType[*admin.RefusedError](responses[i])
		if !ok || refused.NewNode == nil {
			return fmt.Errorf("the peer %s may have a cluster (%v); start all nodes of --peers", addr, responses[i])
		}
		node := *refused.NewNode
		if node.Peers != self.Peers {
			return fmt.Errorf("the peer %s has another list of peers; restart all nodes with the same --peers", addr)
		}
		if other, ok := addresses[node.Name]; ok {
			return fmt.Errorf("node %q responds at both %s and %s; give each node its own name, and list it once", node.Name, other, addr)
		}
		addresses[node.Name] = addr
		listed = listed || node == self
	}
	if first := slices.Min(slices.Collect(maps.Keys(addresses))); !listed || first != self.Name {
		return fmt.Errorf("node %q at %s is about to create the cluster", first, addresses[first])
	}
	return nil
}
