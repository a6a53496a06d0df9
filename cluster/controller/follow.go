package controller

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/errs"
)

func (c *Controller) noteErr(subject, line string) { c.note(subject, slog.LevelError, line) }

// catchUp completes t and err, the result of reading this node's own copy of the system group. The copy may not exist
// or may be outdated. If it remains outdated for more than a moment, the leader is asked.
func (c *Controller) catchUp(ctx context.Context, t *cluster.Topology, err error) (*cluster.Topology, error) {
	c.mu.Lock()
	l := c.mu.lease
	c.mu.Unlock()
	if err != nil {
		t = c.Topology()
	}
	if l.want <= t.Version {
		return t, nil
	}
	if err == nil && c.isReady() && time.Since(l.wantAt) < 300*time.Millisecond {
		// The local copy will have it in a moment.
		time.AfterFunc(300*time.Millisecond, func() { poke(c.poked) })
		return t, nil
	}
	next, err := c.askTopology(ctx, c.systemLeader())
	if err != nil {
		return t, nil // the next call asks again
	}
	if next.Version > t.Version {
		t = next
	}
	return t, nil
}

// mayGrow reports whether this node should create placement groups for drives that joined. It must lead the system
// group, and no further drives may have joined for some time, so that they are planned together.
func (c *Controller) mayGrow(drives []cluster.Drive) bool {
	var set strings.Builder
	for _, d := range drives {
		set.WriteString(d.ID.String())
	}
	if set.String() != c.cl.drives {
		c.cl.drives, c.cl.grown = set.String(), time.Now()
	}
	_, leads := c.leadsSystem()
	return leads && time.Since(c.cl.grown) >= c.cfg.Cluster.GrowAfter
}

// notReadyNode implements NotReady for a node of a cluster.
func (c *Controller) notReadyNode() string {
	c.mu.Lock()
	refusal := c.mu.lease.refusal
	c.mu.Unlock()
	switch {
	case refusal != "":
		return refusal
	case !c.connected():
		return "no contact with the leader of the system group: it has no quorum, or is unreachable"
	case !c.isReady():
		return "the topology is not known yet"
	}
	for _, g := range c.cfg.Groups.Status() {
		if g.Leader == "" {
			if _, ok := c.Topology().Groups[g.Group]; ok && c.votesHere(g.Group) {
				return fmt.Sprintf("group %d of the metadata has no leader: too few of its copies can be reached", g.Group)
			}
		}
	}
	return ""
}

// votesHere reports whether a drive of this node contains a recorded replica of the group.
func (c *Controller) votesHere(g cluster.GroupID) bool {
	t := c.Topology()
	for _, r := range t.Groups[g].Replicas {
		if t.Drives[r.Drive].Node == c.cfg.Node {
			return true
		}
	}
	return false
}

// putCA records the certificate authority of a new store.
func (c *Controller) putCA(ctx context.Context) error {
	if len(c.cfg.Cluster.SealedCA) == 0 {
		return nil
	}
	return c.ReplaceCA(ctx, c.cfg.Cluster.SealedCA, nil)
}

// ReplaceCA records the cluster's certificate authority if the recorded one is old (nil: none). It returns Conflict if
// another one is recorded.
func (c *Controller) ReplaceCA(ctx context.Context, sealed, old []byte) error {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutCa{PutCa: &metapb.PutCAOp{Sealed: sealed, IfSealed: old}}})
	return err
}

// CA returns the sealed certificate authority of the cluster from this node's copy of the system group. It returns
// NotFound if there is none, and Unavailable if this node has no copy, in which case another node can be asked.
func (c *Controller) CA() (sealed []byte, err error) {
	err = c.cfg.Groups.ReadLocal(cluster.SystemGroup, func(r pebble.Reader) (err error) {
		sealed, err = sysstate.CA(r)
		return err
	})
	return sealed, err
}

// NewToken records a join token under its ID (16 to 64 bytes, a hash of the secret that the joining node will present).
// It admits one node within its lifetime, which is at most 30 days.
func (c *Controller) NewToken(ctx context.Context, id []byte, life time.Duration) error {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutToken{PutToken: &metapb.PutTokenOp{Id: id, LivesMs: life.Milliseconds()}}})
	return err
}

// Joining describes a node that requests to join the cluster.
type Joining struct {
	Token     []byte // the token's ID
	Key       []byte // identifies the key that the node will use, so that a repetition is recognized: a hash, at most 255 bytes
	Node      cluster.NodeID
	Zone      cluster.Zone // empty: the cluster's only zone
	Addresses []string
	Version   string
}

// Admit adds a node to the cluster, once for each token. A repetition by the same node with the same key succeeds. It
// returns all members. Errors are AccessDenied (the token), Conflict (the name), InvalidArgument and Unavailable.
func (c *Controller) Admit(ctx context.Context, j Joining) ([]cluster.Node, error) {
	if strings.ContainsAny(string(j.Node), "/\\ \t\r\n") || strings.ContainsAny(string(j.Zone), "/\\ \t\r\n") {
		return nil, errs.Newf(errs.InvalidArgument, "join", string(j.Node), "names of nodes and zones have no spaces and slashes")
	}
	zone, err := c.zoneOfJoining(ctx, j)
	if err != nil {
		return nil, err
	}
	_, err = c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_AddNode{AddNode: &metapb.AddNodeOp{Token: j.Token, Node: &metapb.SysNode{
		Id: string(j.Node), Zone: string(zone), Addresses: j.Addresses, Version: j.Version, JoinKey: j.Key,
	}}}})
	if err != nil {
		return nil, err
	}
	t, err := c.readTopology(ctx)
	if err != nil {
		return nil, err
	}
	nodes := t.SortedNodes()
	for i := range nodes {
		nodes[i].Addresses = c.Addresses(nodes[i].ID)
	}
	return nodes, nil
}

// Leave requests that a node leaves the cluster, or cancels this. Its data is moved to other nodes as far as they have
// space. Then the node is removed, which Topology.Nodes shows.
func (c *Controller) Leave(ctx context.Context, node cluster.NodeID, leaving bool) error {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_LeaveNode{LeaveNode: &metapb.LeaveNodeOp{Node: string(node), Leaving: leaving}}})
	return err
}
