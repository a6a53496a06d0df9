package sysstate

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	nodesMax       = 1024 // of a store
	tokensMax      = 1024 // recorded at once
	addressesMax   = 16   // of a node
	tokenBytesMin  = 16
	tokenBytesMax  = 64
	sealedBytesMax = 1 << 20
	incarnationLen = 16
	tokenLivesMax  = 30 * 24 * 3600 * 1000 // ms
)

// runNodes executes the commands about nodes and their replicas.
func (t *tx) runNodes() error {
	switch op := t.cmd.Op.(type) {
	case *metapb.SysCommand_AddNode:
		return t.addNode(op.AddNode)
	case *metapb.SysCommand_NodeStarted:
		return t.nodeStarted(op.NodeStarted)
	case *metapb.SysCommand_NodesDown:
		return t.nodesDown(op.NodesDown.GetNodes())
	case *metapb.SysCommand_ExcludeNodes:
		return t.excludeNodes(op.ExcludeNodes)
	case *metapb.SysCommand_LeaveNode:
		return t.leaveNode(op.LeaveNode)
	case *metapb.SysCommand_RemoveNode:
		return t.removeNode(op.RemoveNode)
	case *metapb.SysCommand_PutToken:
		return t.putToken(op.PutToken)
	case *metapb.SysCommand_PutCa:
		return t.putCA(op.PutCa)
	case *metapb.SysCommand_SetReplicas:
		return t.setReplicas(op.SetReplicas)
	case *metapb.SysCommand_ReplicaLost:
		return t.replicaLost(op.ReplicaLost)
	}
	return refuse(errs.InvalidRequest, "the command names no operation")
}

func newNode() *metapb.SysNode { return &metapb.SysNode{} }

func checkAddresses(node string, addrs []string) error {
	if len(addrs) > addressesMax || slices.ContainsFunc(addrs, func(a string) bool { return a == "" || len(a) > nameBytesMax }) {
		return refuse(errs.InvalidArgument, "node %q: at most %d addresses of at most %d bytes", node, addressesMax, nameBytesMax)
	}
	return nil
}

func checkNode(n *metapb.SysNode) error {
	if n.GetId() == "" || n.Zone == "" || len(n.Id) > nameBytesMax || len(n.Zone) > nameBytesMax || len(n.Version) > nameBytesMax || len(n.JoinKey) > nameBytesMax {
		return refuse(errs.InvalidArgument, "a node needs a name and a zone of at most %d bytes", nameBytesMax)
	}
	if len(n.Incarnation) != 0 && len(n.Incarnation) != incarnationLen {
		return refuse(errs.InvalidArgument, "an incarnation has %d bytes", incarnationLen)
	}
	return checkAddresses(n.Id, n.Addresses)
}

func checkBirthNodes(op *metapb.InitStoreOp) error {
	if len(op.Nodes) > nodesMax || len(op.SealedCa) > sealedBytesMax {
		return refuse(errs.InvalidArgument, "too many nodes, or the certificate authority is too large")
	}
	for _, n := range op.Nodes {
		if err := checkNode(n); err != nil {
			return err
		}
	}
	return nil
}

// birthNodes writes the rows of a new store's first nodes, and its certificate authority.
func (t *tx) birthNodes(op *metapb.InitStoreOp) error {
	for _, n := range op.Nodes {
		n = proto.CloneOf(n)
		n.State, n.DownSinceMs, n.JoinedMs, n.Leaving = uint32(topology.NodeActive), 0, t.now, false
		if err := put(t.b, nodeKey(n.Id), n); err != nil {
			return err
		}
	}
	if len(op.SealedCa) == 0 {
		return nil
	}
	return put(t.b, key(kindCA), &metapb.SysCA{Format: 1, Sealed: op.SealedCa})
}

// node returns a node's row, or nil if there is none.
func (t *tx) node(id string) (*metapb.SysNode, error) {
	n := &metapb.SysNode{}
	if ok, err := get(t.b, nodeKey(id), n); err != nil || !ok {
		return nil, err
	}
	return n, nil
}

// member is node, but rejects unknown and removed nodes.
func (t *tx) member(id string) (*metapb.SysNode, error) {
	n, err := t.node(id)
	switch {
	case err != nil:
		return nil, err
	case n == nil:
		return nil, refuse(errs.NotFound, "node %q is not of this cluster: let it join with a token", id)
	case n.State == uint32(topology.NodeRemoved):
		return nil, refuse(errs.Foreign, "node %q was removed from this cluster: empty its data folder and let it join anew", id)
	}
	return n, nil
}

// hostable rejects a drive whose node is not a member of the cluster. A single-node store records no nodes.
func (t *tx) hostable(d *metapb.SysDrive, fresh bool) error {
	start, end := kindSpan(kindNode)
	any := false
	err := scan(t.b, start, end, func(_, _ []byte) (bool, error) {
		any = true
		return false, nil
	})
	if err != nil || !any {
		return err
	}
	n, err := t.member(d.Node)
	switch {
	case err != nil:
		return err
	case n.Zone != d.Zone:
		return refuse(errs.Conflict, "node %s stands in zone %s, and so do its drives, not in zone %s", n.Id, n.Zone, d.Zone)
	case fresh && n.Leaving:
		return refuse(errs.Conflict, "node %s is leaving: it gets no new drive", n.Id)
	}
	return nil
}

func (t *tx) addNode(op *metapb.AddNodeOp) error {
	n := op.GetNode()
	if err := checkNode(n); err != nil {
		return err
	}
	if n.Zone == "" || len(n.JoinKey) == 0 {
		return refuse(errs.InvalidArgument, "a joining node names its zone and its key")
	}
	cur, err := t.node(n.Id)
	if err != nil {
		return err
	}
	tok := &metapb.SysToken{}
	known, err := get(t.b, tokenKey(op.Token), tok)
	if err != nil {
		return err
	}
	repeat := cur != nil && cur.State != uint32(topology.NodeRemoved) && cur.Zone == n.Zone && bytes.Equal(cur.JoinKey, n.JoinKey)
	switch {
	case !known:
		return refuse(errs.AccessDenied, "the join token is not known here, has expired, or is older than the cluster's certificate authority: make a new one with 'cairn cluster token'")
	case tok.UsedBy == n.Id && repeat:
		return nil // the response was lost
	case tok.UsedBy != "":
		return refuse(errs.AccessDenied, "the join token was used by node %q before: make a new one, it lets in one node", tok.UsedBy)
	case tok.ExpiresMs <= t.now:
		return refuse(errs.AccessDenied, "the join token has expired: make a new one")
	case t.succeeds(n, cur):
		if err := t.forgetCertificate(n.Id); err != nil { // the successor gets one of the present authority
			return err
		}
	case cur != nil && cur.State != uint32(topology.NodeRemoved):
		return refuse(errs.Conflict, "there is a node %q already, in zone %s: choose another name; if it is this one, start it with the data folder it had", n.Id, cur.Zone)
	}
	if err := t.checkNodeLimit(n.Id); err != nil {
		return err
	}
	tok.UsedBy, tok.UsedMs = n.Id, t.now
	if err := put(t.b, tokenKey(op.Token), tok); err != nil {
		return err
	}
	n = proto.CloneOf(n)
	// The node counts as down until its process has started, so that nothing waits for it.
	n.State, n.DownSinceMs, n.JoinedMs, n.Leaving, n.Incarnation = uint32(topology.NodeDown), t.now, t.now, false, nil
	t.moved = true
	return put(t.b, nodeKey(n.Id), n)
}

// countsRemoved reports whether removed nodes and drives count toward the limits, as they do before format 5.
func (t *tx) countsRemoved() bool { return t.cmd.Version < uint32(topology.Format5) }

// checkNodeLimit rejects a joining node if the cluster is full.
func (t *tx) checkNodeLimit(id string) error {
	others := 0
	err := rows(t.b, kindNode, newNode, func(n *metapb.SysNode) error {
		if n.Id != id && (n.State != uint32(topology.NodeRemoved) || t.countsRemoved()) {
			others++
		}
		return nil
	})
	switch {
	case err != nil || others < nodesMax:
		return err
	case t.countsRemoved():
		return refuse(errs.InvalidArgument, "a cluster has at most %d nodes, removed ones included", nodesMax)
	}
	return refuse(errs.InvalidArgument, "a cluster can have at most %d nodes: first remove one with 'cairn cluster leave'", nodesMax)
}

func (t *tx) nodeStarted(op *metapb.NodeStartedOp) error {
	n, err := t.member(op.GetNode())
	if err != nil {
		return err
	}
	switch {
	case len(op.Incarnation) != incarnationLen || len(op.Version) > nameBytesMax:
		return refuse(errs.InvalidArgument, "a process needs an incarnation of %d bytes", incarnationLen)
	case n.Zone != op.Zone:
		return refuse(errs.Conflict, "node %s belongs to zone %s, where its data was placed, and is configured with zone %s: correct the zone, or let it join under another name with empty drives", n.Id, n.Zone, op.Zone)
	case !bytes.Equal(n.Incarnation, op.Incarnation) && !bytes.Equal(n.Incarnation, op.IfIncarnation):
		return refuse(errs.Conflict, "another process has begun to act as node %s", n.Id)
	}
	if err := checkAddresses(n.Id, op.Addresses); err != nil {
		return err
	}
	if n.State == uint32(topology.NodeActive) && bytes.Equal(n.Incarnation, op.Incarnation) && slices.Equal(n.Addresses, op.Addresses) &&
		n.Version == op.Version {
		return nil
	}
	if len(n.ExcludedFor) == 0 { // an excluded node stays down, but a new address may be what ends its exclusion
		n.State, n.DownSinceMs = uint32(topology.NodeActive), 0
	}
	n.Incarnation, n.Addresses, n.Version = op.Incarnation, op.Addresses, op.Version
	t.moved = true
	return put(t.b, nodeKey(n.Id), n)
}

func (t *tx) nodesDown(refs []*metapb.NodeRef) error {
	if len(refs) > nodesMax {
		return refuse(errs.InvalidArgument, "at most %d nodes at once", nodesMax)
	}
	down := map[string]bool{}
	for _, r := range refs {
		n, err := t.node(r.GetNode())
		if err != nil {
			return err
		}
		if n == nil || n.State != uint32(topology.NodeActive) || !bytes.Equal(n.Incarnation, r.Incarnation) {
			continue // another process has started since
		}
		n.State, n.DownSinceMs = uint32(topology.NodeDown), t.now
		if err := put(t.b, nodeKey(n.Id), n); err != nil {
			return err
		}
		down[n.Id] = true
	}
	if len(down) == 0 {
		return nil
	}
	t.moved = true
	var ds []*metapb.SysDrive
	err := rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(d *metapb.SysDrive) error {
		if down[d.Node] && d.State == uint32(topology.DriveActive) {
			ds = append(ds, d)
		}
		return nil
	})
	if err != nil || len(ds) == 0 {
		return err
	}
	return t.setDrives(ds, topology.DriveDown)
}

func (t *tx) leaveNode(op *metapb.LeaveNodeOp) error {
	n, err := t.member(op.GetNode())
	if err != nil || n.Leaving == op.Leaving {
		return err
	}
	n.Leaving = op.Leaving
	t.moved = true
	return put(t.b, nodeKey(n.Id), n)
}

func (t *tx) removeNode(op *metapb.RemoveNodeOp) error {
	id := op.GetNode()
	n, err := t.node(id)
	switch {
	case err != nil:
		return err
	case n == nil:
		return refuse(errs.NotFound, "node %q is not of this cluster", id)
	case n.State == uint32(topology.NodeRemoved):
		return nil
	case !n.Leaving:
		return refuse(errs.Conflict, "node %s has not been asked to leave", id)
	}
	if op.Lost {
		if err := t.stillLost(&metapb.LostOne{Node: id}); err != nil {
			return err
		}
	}
	mine := map[string]*metapb.SysDrive{}
	err = rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(d *metapb.SysDrive) error {
		if d.Node == id && d.State != uint32(topology.DriveRemoved) {
			mine[string(d.Id)] = d
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := t.removeDrives(mine, op.IdlePgs, "node "+id); err != nil {
		return err
	}
	if err := t.forgetCertificate(id); err != nil {
		return err
	}
	n.State, n.DownSinceMs, n.Addresses, n.Incarnation, n.JoinKey = uint32(topology.NodeRemoved), 0, nil, nil, nil
	n.ExcludedFor = nil
	t.moved = true
	return put(t.b, nodeKey(id), n)
}

// vacate marks the positions that removed drives leave behind in empty placement groups: a drive that takes such a
// position must get everything from the others.
func (t *tx) vacate(removed map[string]*metapb.SysDrive) error {
	return t.eachPG(func(pg *metapb.SysPG) bool {
		hit := false
		for i := range pg.Drives {
			if removed[string(pg.Previous[i])] != nil {
				pg.Previous[i], hit = nil, true
			}
			if removed[string(pg.Drives[i])] != nil {
				pg.DirtySince[i], hit = 1, true
			}
		}
		if hit {
			pg.Epoch++
		}
		return hit
	})
}

// putToken records a token and removes expired ones. Used tokens are kept until they would have expired.
func (t *tx) putToken(op *metapb.PutTokenOp) error {
	if len(op.GetId()) < tokenBytesMin || len(op.Id) > tokenBytesMax || op.LivesMs <= 0 || op.LivesMs > tokenLivesMax {
		return refuse(errs.InvalidArgument, "a token needs an id of %d to %d bytes and a life of at most 30 days", tokenBytesMin, tokenBytesMax)
	}
	start, end := kindSpan(kindToken)
	var over [][]byte
	live, again := 0, false
	err := scan(t.b, start, end, func(k, v []byte) (bool, error) {
		tok := &metapb.SysToken{}
		if err := tok.UnmarshalVT(v); err != nil {
			return false, corrupt(k, err)
		}
		if tok.ExpiresMs <= t.now {
			over = append(over, slices.Clone(k))
			return true, nil
		}
		live++
		again = again || bytes.Equal(tok.Id, op.Id)
		return true, nil
	})
	switch {
	case err != nil:
		return err
	case again:
		return refuse(errs.Conflict, "the token is known already")
	case live >= tokensMax:
		return refuse(errs.Busy, "there are %d join tokens: wait until some expire", live)
	}
	for _, k := range over {
		if err := t.b.Delete(k, nil); err != nil {
			return err
		}
	}
	return put(t.b, tokenKey(op.Id), &metapb.SysToken{Id: op.Id, ExpiresMs: t.now + op.LivesMs})
}

func (t *tx) putCA(op *metapb.PutCAOp) error {
	if len(op.GetSealed()) == 0 || len(op.Sealed) > sealedBytesMax {
		return refuse(errs.InvalidArgument, "a certificate authority has 1 to %d bytes", sealedBytesMax)
	}
	cur := &metapb.SysCA{}
	if _, err := get(t.b, key(kindCA), cur); err != nil {
		return err
	}
	if bytes.Equal(cur.Sealed, op.Sealed) {
		return nil
	}
	if !bytes.Equal(cur.Sealed, op.IfSealed) {
		return refuse(errs.Conflict, "the cluster's certificate authority is another one")
	}
	return put(t.b, key(kindCA), &metapb.SysCA{Format: 1, Sealed: op.Sealed})
}

// group reads a group's row.
func (t *tx) group(id uint64) (*metapb.SysGroup, error) {
	g := &metapb.SysGroup{}
	ok, err := get(t.b, groupKey(id), g)
	if err == nil && !ok {
		err = refuse(errs.NotFound, "group %d is not recorded", id)
	}
	return g, err
}

func (t *tx) setReplicas(op *metapb.SetReplicasOp) error {
	g, err := t.group(op.GetGroup())
	if err != nil {
		return err
	}
	was := g.Members
	next := proto.CloneOf(g)
	next.Replicas = op.Replicas
	recovered := putOut(next, op.Out) || op.Recovered
	known := func(id storage.DriveID) error {
		d, err := t.drive(id[:])
		if err == nil && d == nil {
			err = refuse(errs.NotFound, "drive %s is not of this store", id)
		}
		return err
	}
	if err := t.checkGroup(next, known); err != nil {
		return err
	}
	if proto.Equal(next, g) && !op.Recovered {
		return nil
	}
	if op.Recovered {
		if err := t.leap(topology.Era(op.Era)); err != nil {
			return err
		}
		if err := t.markRecovered(); err != nil {
			return err
		}
	} else if was != op.IfMembers {
		return refuse(errs.Conflict, "the replicas of group %d were changed since", g.Id)
	}
	if recovered && t.cmd.Version >= uint32(topology.Format3) {
		t.keepUnnamed()
	}
	next.Members++
	t.moved = true
	return put(t.b, groupKey(g.Id), next)
}

func (t *tx) replicaLost(op *metapb.ReplicaLostOp) error {
	g, err := t.group(op.GetGroup())
	if err != nil {
		return err
	}
	for _, r := range g.Replicas {
		if r.Id == op.Replica && !r.Lost {
			r.Lost = true
			g.Members++
			t.moved = true
			return put(t.b, groupKey(g.Id), g)
		}
	}
	return nil
}

// NodeFromRow decodes a node.
func NodeFromRow(n *metapb.SysNode) topology.Node {
	return topology.Node{
		ID: topology.NodeID(n.Id), Zone: topology.Zone(n.Zone), Addresses: n.Addresses,
		State: topology.NodeState(n.State), DownSinceMS: n.DownSinceMs, Version: n.Version, Leaving: n.Leaving,
		Incarnation: string(n.Incarnation), Exclusion: exclusionFromRow(n), JoinedMS: n.JoinedMs,
	}
}

// Nodes returns the rows of all nodes, sorted by name, including removed ones.
func Nodes(r pebble.Reader) (out []*metapb.SysNode, err error) {
	err = rows(r, kindNode, newNode, func(n *metapb.SysNode) error {
		out = append(out, n)
		return nil
	})
	return out, err
}

// Node returns a node's row, or NotFound if there is none.
func Node(r pebble.Reader, id topology.NodeID) (*metapb.SysNode, error) {
	n := &metapb.SysNode{}
	ok, err := get(r, nodeKey(string(id)), n)
	if err == nil && !ok {
		err = errs.Newf(errs.NotFound, "sysstate", "node "+string(id), "not of this cluster")
	}
	return n, err
}

// CA returns the cluster's certificate authority as it was stored, sealed and opaque, or NotFound if there is none.
func CA(r pebble.Reader) ([]byte, error) {
	c, err := CARow(r)
	return c.Sealed, err
}
