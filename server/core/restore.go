package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/cluster/controller"
	"cairn/cluster/metarpc"
	"cairn/cluster/multiraft"
	"cairn/cluster/pki"
	"cairn/cluster/rpc"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/storage/errs"
	"cairn/storage/retry"
)

// othersWait is how long the other nodes of a cluster have to report which metadata they have.
const othersWait = 10 * time.Second

// RestoreMetadata recreates the metadata of a store from a backup, see controller.Restore. The server of these
// directories must not run. The other nodes of a cluster must run, except those that wish names as lost.
func RestoreMetadata(ctx context.Context, cfg config.Config, env Env, from *backup.Backup, wish backup.Wish, progress func(backup.Progress)) (out backup.Restored, err error) {
	env.SetDefaults()
	c := &Core{cfg: cfg, env: env}
	tune, err := c.tuning()
	if err != nil {
		return backup.Restored{}, err
	}
	if env.Tune != nil {
		env.Tune(&tune)
	}
	tune.Controller.Drive = c.openDrives(&tune)
	o := controller.RestoreOptions{Raft: tune.Raft, Replace: wish.Replace}
	switch {
	case cfg.InCluster():
		tune.Controller.Node = cluster.NodeID(cfg.Node)
		tune.Controller.Cluster = &controller.Cluster{Zone: c.startZone()}
		o.Raft.Node = tune.Controller.Node
		o.Others = func(ctx context.Context, t *cluster.Topology) (controller.Others, error) {
			return c.askOthers(ctx, t, wish)
		}
	case len(wish.Lost) > 0:
		return out, errs.New(errs.InvalidArgument, "restore", "", "a single-node store has no other nodes that could be lost: leave out --lost")
	}
	if progress != nil {
		o.Progress = func(bytes int64) { progress(backup.Progress{Bytes: bytes, Of: from.Manifest.Bytes}) }
	}
	done, err := controller.Restore(ctx, tune.Controller, source{from}, o)
	return backup.Restored(done), err
}

// askOthers implements controller.RestoreOptions.Others. Errors: Conflict (with the solution), InvalidArgument (this
// node has no certificate).
func (c *Core) askOthers(ctx context.Context, t *cluster.Topology, wish backup.Wish) (others controller.Others, err error) {
	host, err := multiraft.New(multiraft.Config{Node: cluster.NodeID(c.cfg.Node), Now: c.env.Now, NewStateMachine: controller.NewStateMachine}) // has nothing: what is here is judged by controller.Restore
	if err != nil {
		return others, err
	}
	defer func() { err = errors.Join(err, host.Close()) }()
	client, id, err := c.stranger(t)
	if err != nil {
		return others, err
	}
	defer client.Close()
	others.Authority = func() (*metapb.SysCA, error) { return c.authorityOfDrives(id) }
	router := metarpc.NewRouter(metarpc.Config{Self: cluster.NodeID(c.cfg.Node), Host: host, Conn: client.ConnOf(rpc.Meta), Topology: func() *cluster.Topology { return t }})
	var nodes []cluster.NodeID
	for _, n := range t.SortedNodes() {
		if string(n.ID) != c.cfg.Node && n.State != cluster.NodeRemoved {
			nodes = append(nodes, n.ID)
		}
	}
	r := recovery{t: t, memory: &others.Memory}
	for end := time.Now().Add(othersWait); ; { // a node that was started a moment ago may not listen yet
		r.nodes = router.Standings(ctx, nodes, standingWait)
		if len(r.silent(wish.Lost)) == 0 || time.Now().After(end) || !retry.Sleep(ctx, 200*time.Millisecond) {
			break
		}
	}
	r.remember()
	if others.Gone, err = r.left(wish); err != nil {
		return others, err
	}
	for _, n := range t.SortedNodes() {
		if n.Zone == "" && r.nodes[n.ID].Err == nil {
			if n.Zone, n.Version, err = c.zoneOf(ctx, client, t, n.ID); err != nil {
				return others, err
			}
			others.Joined = append(others.Joined, n)
		}
	}
	return others, nil
}

// zoneOf asks a node for its zone and its software version.
func (c *Core) zoneOf(ctx context.Context, client *rpc.Client, t *cluster.Topology, id cluster.NodeID) (cluster.Zone, string, error) {
	ctx, cancel := context.WithTimeout(ctx, standingWait)
	defer cancel()
	conn, err := client.Conn(id, rpc.Meta)
	if err != nil {
		return "", "", err
	}
	advertise, err := c.cfg.Advertise()
	if err != nil {
		return "", "", err
	}
	hello := &nodepb.Hello{StoreId: t.StoreID, Node: c.cfg.Node, Zone: string(c.startZone()), Addresses: []string{advertise}, Version: c.env.Version}
	answer, err := nodepb.NewMemberClient(conn).Announce(ctx, &nodepb.AnnounceRequest{Hello: hello})
	if err != nil {
		return "", "", errs.Newf(errs.Unavailable, "restore", "", "node %s does not report its zone: run the command again (%v)", id, err)
	}
	return cluster.Zone(answer.Hello.GetZone()), answer.Hello.GetVersion(), nil
}

// authorityOfDrives returns the CA that signed this node's certificate, for metadata that does not contain it. If that
// CA replaced another one, the node's own file contains it. Otherwise, the drives have a copy.
func (c *Core) authorityOfDrives(id *pki.Identity) (*metapb.SysCA, error) {
	if id == nil {
		return nil, nil // the nodes communicate without TLS
	}
	if r, _ := id.Ahead(); len(r.Sealed) > 0 {
		return &metapb.SysCA{Format: 1, Sealed: r.Sealed, Certificate: r.Certificate}, nil
	}
	own, err := c.cfg.SealKeys()
	if err != nil {
		return nil, err
	}
	drives, err := driveList(c.env.FS, c.cfg)
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	for _, o := range openCopies(readShares(c.env.FS, dirs), nil, secretsIn(c.env.FS, c.cfg.DataDir), own) {
		for _, sealed := range o.saved.Keys[authorityName] {
			if ca, err := pki.Unseal(sealed, id.Seal); err == nil && ca.Pin() == id.Pin() {
				return &metapb.SysCA{Format: 1, Sealed: sealed}, nil
			}
		}
	}
	return nil, errs.New(errs.InvalidArgument, "restore", "", "the backup is from before the store became a cluster, and the drives of this node have no copy of the cluster's certificate authority: take a backup from after that, or mount all drives of the node; nothing has changed")
}

// stranger returns a client for the other nodes, for a process that has the identity of a node of the cluster but does
// not run as one.
func (c *Core) stranger(t *cluster.Topology) (*rpc.Client, *pki.Identity, error) {
	n := &node{c: c, self: cluster.NodeID(c.cfg.Node), storeID: t.StoreID}
	if err := n.loadIdentity(); err != nil {
		return nil, nil, err
	}
	var identity func() *pki.Identity
	if !c.cfg.ClusterPlaintext {
		identity = n.identity.Load
	}
	client := rpc.NewClient(rpc.ClientConfig{
		Self: n.self, StoreID: func() string { return t.StoreID }, Format: func() cluster.Format { return t.Format }, Identity: identity,
		Dial: c.env.Dial, Software: c.env.Version, Logger: c.env.Logger, Now: c.env.Now,
		Addresses: func(id cluster.NodeID) []string { return mergeAddresses(t.Nodes[id].Addresses, c.cfg.Join) },
	})
	return client, n.identity.Load(), nil
}

// silent returns the nodes that are unreachable and not named as lost.
func (r *recovery) silent(lost []string) (names []string) {
	for id, n := range r.nodes {
		if n.Err != nil && !slices.Contains(lost, string(id)) {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

// left checks what the other nodes have of the metadata that is to be restored, and returns all previous replicas.
func (r *recovery) left(wish backup.Wish) (map[cluster.GroupID][]cluster.ReplicaID, error) {
	var why []string
	if names := r.silent(wish.Lost); len(names) > 0 {
		why = append(why, fmt.Sprintf("%s: unreachable, so it may still have the metadata. Start cairn there and leave it running, although it cannot serve clients yet. Name nodes that are permanently lost, or were removed after the backup, with --lost %s",
			strings.Join(names, ", "), strings.Join(append(slices.Clone(wish.Lost), names...), ",")))
	}
	for _, name := range wish.Lost {
		if n, ok := r.nodes[cluster.NodeID(name)]; !ok {
			why = append(why, fmt.Sprintf("the backup knows no other node %q: leave it out of --lost", name))
		} else if n.Err == nil || n.Denies {
			why = append(why, fmt.Sprintf("%s responds, so it is not lost: leave it out of --lost", name))
		}
	}
	gone := map[cluster.GroupID][]cluster.ReplicaID{}
	for _, id := range r.groups() {
		left, voters, there, led := r.of(id)
		if led || there > len(voters)/2 {
			return nil, errs.Newf(errs.Conflict, "restore", "", "the cluster still has its metadata: the other nodes have a majority of the copies of group %d. Nothing is to be restored: start this node again", id)
		}
		if len(left) > 0 && !wish.Replace {
			d := r.t.Drives[left[0].Drive]
			why = append(why, fmt.Sprintf("node %s still has a copy of group %d of the metadata: start this node again, and 'cairn recover' continues with that copy, which loses less. To restore the backup anyway and discard all later changes, add --replace", d.Node, id))
		}
		all := slices.Clone(voters)
		for _, s := range left {
			all = append(all, s.ID)
		}
		for _, rep := range r.t.Groups[id].Replicas {
			all = append(all, rep.ID)
		}
		slices.Sort(all)
		gone[id] = slices.Compact(all)
	}
	if len(why) > 0 {
		return nil, errs.New(errs.Conflict, "restore", "", strings.Join(why, "\n"))
	}
	return gone, nil
}

// source provides a backup to the controller.
type source struct{ b *backup.Backup }

func (s source) Store() string { return s.b.Manifest.Store }
func (s source) Groups() int   { return len(s.b.Manifest.Groups) }
func (s source) Bytes() int64  { return s.b.Manifest.Bytes }
func (s source) Rows(ctx context.Context, group int, fn func(key, value []byte) error) error {
	return s.b.Rows(ctx, group, fn)
}
