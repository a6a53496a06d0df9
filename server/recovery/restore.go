package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/metarpc"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/recovery/backup"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// peersTimeout is how long the other nodes of a cluster have to report which metadata they have.
const peersTimeout = 10 * time.Second

// Restorer restores the metadata of a stopped node.
type Restorer struct {
	FS         vfsx.FS
	Settings   *config.Config
	Controller controller.Config
	Raft       multiraft.Config
	Zone       func() topology.Zone
	Connect    func(*topology.Topology) (*rpc.Client, *pki.Identity, error) // to the other nodes, as this node
	Version    string
	Now        func() time.Time
}

// Restore recreates the metadata of a store from a backup, see controller.Restore. The server of these
// directories must not run. The other nodes of a cluster must run, except those that opts names as lost.
func (rs *Restorer) Restore(
	ctx context.Context, from *backup.Backup, opts backup.RestoreOptions, progress func(backup.Progress),
) (out backup.Restored, err error) {
	ctl := rs.Controller
	o := controller.RestoreOptions{Raft: rs.Raft, Replace: opts.Replace}
	switch {
	case rs.Settings.InCluster():
		ctl.Node = topology.NodeID(rs.Settings.Node)
		ctl.Cluster = &controller.Cluster{Zone: rs.Zone()}
		o.Raft.Node = ctl.Node
		o.Others = func(ctx context.Context, t *topology.Topology) (controller.PeerState, error) {
			return rs.queryPeers(ctx, t, opts)
		}
	case len(opts.Lost) > 0:
		return out, errs.New(errs.InvalidArgument, "restore", "", "a single-node store has no other nodes that could be lost: leave out --lost")
	}
	if progress != nil {
		o.Progress = func(bytes int64) { progress(backup.Progress{Bytes: bytes, Of: from.Manifest.Bytes}) }
	}
	done, err := controller.Restore(ctx, ctl, backupSource{from}, o)
	return backup.Restored(done), err
}

// queryPeers implements controller.RestoreOptions.Others. Errors: Conflict (with the solution), InvalidArgument (this
// node has no certificate).
func (rs *Restorer) queryPeers(
	ctx context.Context, t *topology.Topology, opts backup.RestoreOptions,
) (others controller.PeerState, err error) {
	host, err := multiraft.New(
		multiraft.Config{Node: topology.NodeID(rs.Settings.Node), Now: rs.Now, NewStateMachine: controller.NewStateMachine},
	) // has nothing: what is here is judged by controller.Restore
	if err != nil {
		return others, err
	}
	defer func() { err = errors.Join(err, host.Close()) }()
	client, id, err := rs.Connect(t)
	if err != nil {
		return others, err
	}
	defer client.Close()
	others.Authority = func() (*metapb.SysCA, error) { return escrow.AuthorityOfDrives(rs.FS, rs.Settings, id) }
	router := metarpc.NewRouter(
		metarpc.Config{
			Self: topology.NodeID(rs.Settings.Node), Host: host, Conn: client.ConnOf(rpc.Meta), Topology: func() *topology.Topology { return t },
		},
	)
	var nodes []topology.NodeID
	for _, n := range t.SortedNodes() {
		if string(n.ID) != rs.Settings.Node && n.State != topology.NodeRemoved {
			nodes = append(nodes, n.ID)
		}
	}
	r := assessment{t: t, evidence: &others.Memory}
	for end := time.Now().Add(peersTimeout); ; { // a node that was started a moment ago may not listen yet
		r.nodes = router.Standings(ctx, nodes, replicaStateTimeout)
		if len(r.unreachableNodes(opts.Lost)) == 0 || time.Now().After(end) || !retry.Sleep(ctx, 200*time.Millisecond) {
			break
		}
	}
	if err := checkReleases(client, nodes); err != nil {
		return others, err
	}
	r.mergeEvidence()
	others.Copies = map[topology.NodeID]generation.Ancestor{}
	if others.Gone, err = r.checkRemainingReplicas(opts); err != nil {
		return others, err
	}
	for _, n := range t.SortedNodes() {
		if r.nodes[n.ID].Err != nil {
			others.Lost = append(others.Lost, n.ID)
			continue
		}
		if string(n.ID) == rs.Settings.Node {
			continue
		}
		resp, err := rs.announceTo(ctx, client, t, n.ID)
		if err != nil {
			return others, err
		}
		others.Heard = generation.Latest(others.Heard, controller.HeardBy(resp))
		others.Copies[n.ID] = generation.Discarded(copiesOn(ctx, client, n.ID))
		if n.Zone == "" {
			n.Zone, n.Version = topology.Zone(resp.Hello.GetZone()), resp.Hello.GetVersion()
			others.Joined = append(others.Joined, n)
		}
	}
	return others, nil
}

// copiesOn returns the metadata on a node. One that does not report it waits for an operator after the restore.
func copiesOn(ctx context.Context, client *rpc.Client, id topology.NodeID) (held generation.Holding) {
	conn, err := client.Conn(id, rpc.Meta)
	if err != nil {
		return held
	}
	report, _ := controller.CallGenerationAt(ctx, conn, controller.GenerationCall{Drives: true})
	for _, d := range report.Drives {
		if !d.Closed {
			held.Generation, held.Replicas = d.Generation, append(held.Replicas, d.Replicas...)
		}
	}
	return held
}

// announceTo asks a node for its zone, its software version and its generation.
func (rs *Restorer) announceTo(
	ctx context.Context, client *rpc.Client, t *topology.Topology, id topology.NodeID,
) (*nodepb.AnnounceResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, replicaStateTimeout)
	defer cancel()
	conn, err := client.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	advertise, err := rs.Settings.Advertise()
	if err != nil {
		return nil, err
	}
	hello := &nodepb.Hello{StoreId: t.StoreID, Node: rs.Settings.Node, Zone: string(rs.Zone()), Addresses: []string{advertise}, Version: rs.Version}
	resp, err := nodepb.NewMemberClient(conn).Announce(ctx, &nodepb.AnnounceRequest{Hello: hello, Generation: controller.NoGeneration()})
	if err != nil {
		return nil, errs.Newf(errs.Unavailable, "restore", "", "node %s does not report its zone and its metadata: run the command again (%v)", id, err)
	}
	return resp, nil
}

// unreachableNodes returns the nodes that are unreachable and not named as lost.
func (r *assessment) unreachableNodes(lost []string) (names []string) {
	for id, n := range r.nodes {
		if n.Err != nil && !slices.Contains(lost, string(id)) {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

// checkRemainingReplicas checks what the other nodes have of the metadata that is to be restored, and returns all
// previous replicas.
func (r *assessment) checkRemainingReplicas(opts backup.RestoreOptions) (map[topology.GroupID][]topology.ReplicaID, error) {
	var why []string
	if names := r.unreachableNodes(opts.Lost); len(names) > 0 {
		why = append(why, fmt.Sprintf("%s: unreachable, so it may still have the metadata. Start cairn there and leave it running, although it cannot serve clients yet. Name nodes that are permanently lost, or were removed after the backup, with --lost %s",
			strings.Join(names, ", "), strings.Join(append(slices.Clone(opts.Lost), names...), ",")))
	}
	for _, name := range opts.Lost {
		if n, ok := r.nodes[topology.NodeID(name)]; !ok {
			why = append(why, fmt.Sprintf("the backup knows no other node %q: leave it out of --lost", name))
		} else if n.Err == nil || n.Denies {
			why = append(why, fmt.Sprintf("%s responds, so it is not lost: leave it out of --lost", name))
		}
	}
	gone := map[topology.GroupID][]topology.ReplicaID{}
	for _, id := range r.groups() {
		left, voters, available, led := r.examineGroup(id)
		if led || available > len(voters)/2 {
			return nil, errs.Newf(errs.Conflict, "restore", "", "the cluster still has its metadata: the other nodes have a majority of the copies of group %d. Nothing is to be restored: start this node again", id)
		}
		switch {
		case len(left) == 0 || opts.Replace:
		case r.nodes[r.nodeOf(left[0].ID)].Suspended:
			why = append(why, fmt.Sprintf("node %s has a copy of group %d that has missed a recovery, but may have writes that the backup lacks. "+
				"Add --replace only if the backup is newer than its last write. Otherwise, run 'cairn recover' there", r.nodeOf(left[0].ID), id))
		default:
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

// backupSource provides a backup to the controller.
type backupSource struct{ b *backup.Backup }

func (s backupSource) Store() string { return s.b.Manifest.Store }
func (s backupSource) Groups() int   { return len(s.b.Manifest.Groups) }
func (s backupSource) Bytes() int64  { return s.b.Manifest.Bytes }
func (s backupSource) Rows(ctx context.Context, group int, fn func(key, value []byte) error) error {
	return s.b.Rows(ctx, group, fn)
}
